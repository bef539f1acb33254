import type { ContainerSpec } from "../../runtime/engine.ts";
import type { Break } from "../../state/data/lineage.ts";
import { contains, type Content, type Place } from "./data-content.ts";
import type { DataDisk } from "./data-disk.ts";
import type { LineageLedger } from "./lineage-ledger.ts";
import { VOLUMES } from "./store-job.ts";
import { Violation } from "./violation.ts";

/** How long a calm cluster may take to notice a break, and to stop its tasks. */
const NOTICE_MS = 20_000;

/** A provider's snapshot of a disk. */
interface Image {
  readonly place: Place;
  readonly content: Content;
  readonly mark: number;
}

/** Data that orch can tell from the known data. */
interface Damage {
  readonly kind: Break;
  readonly disk: DataDisk;
  readonly place: Place;
  readonly atMs: number;
  /** Whether the node's saved watch shows it, so that no task may start at all. */
  readonly isPlain: boolean;
  readonly branchMs: number | undefined;
  readonly undo: (() => void) | null;
}

/** Damages volumes, and checks that orch tells exactly this damage (decision 0131). */
export class VolumeFaults {
  /** The volumes that have had a fault since all was well. */
  readonly touched: Set<string> = new Set();
  /** The volumes whose present data a user has asked to accept. */
  readonly accepted: Set<string> = new Set();
  readonly #ledger: LineageLedger;
  readonly #images: Map<string, Image> = new Map();
  readonly #damages: Map<string, Damage> = new Map();

  constructor(ledger: LineageLedger) {
    this.#ledger = ledger;
  }

  get hasDamage(): boolean {
    return this.#damages.size > 0;
  }

  takeImage(volume: string): void {
    const disk = this.#ledger.ownerOf(volume);
    const [place, mark] = [disk?.live.get(volume), disk?.marks.get(volume)];
    if (place && mark !== undefined && !this.#damages.has(volume))
      this.#images.set(volume, { place, content: place.content, mark });
  }

  /** Call this while no container uses the volume. `remade` gives it another folder with files. */
  damage(volume: string, kind: Break | "remade"): void {
    const [ledger, part] = [this.#ledger, `${volume}.1`];
    const [disk, image] = [ledger.ownerOf(volume), this.#images.get(volume)];
    const [old, mark] = [disk?.live.get(volume), disk?.marks.get(volume)];
    const lineage = ledger.state.volumes.get(part)?.lineage;
    // orch can know nothing before it has seen the folder.
    if (!disk || !old || lineage?.parts[part]?.folder !== old.folder) return;
    if (this.#damages.has(volume) || (kind === "older" && image?.place !== old)) return;
    ledger.world.say(`${volume} on ${disk.host.id} is ${kind}`);
    ledger.world.count(`${kind} volume`);
    this.touched.add(volume);
    this.#images.delete(volume);
    if (kind === "remade")
      return void disk.live.set(volume, ledger.newPlace({ before: { before: null } }));
    const saved = disk.watcher.watches.find(({ parts }) => parts[0]?.id === part)?.expected.parts[
      part
    ];
    const common = { kind, disk, atMs: ledger.world.queue.nowMs, branchMs: lineage.branchMs };
    if (kind === "older" && image) {
      const lost = [...(ledger.recorded.get(part) ?? [])].filter(
        (each) => contains(old.content, each) && !contains(image.content, each),
      );
      old.content = image.content;
      disk.marks.set(volume, image.mark);
      const isPlain = saved?.folder === old.folder && (saved.mark ?? 0) > image.mark;
      // A disk that goes back is noticed only if a capture was taken in between.
      if (lost.length > 0)
        this.#damages.set(volume, { ...common, place: old, isPlain, undo: null });
      return;
    }
    const place = {
      ...ledger.newPlace(),
      ...(kind === "unmounted" && { isUnmounted: true as const }),
    };
    disk.live.set(volume, place);
    if (kind === "unmounted") disk.marks.delete(volume);
    const undo = (): void => {
      disk.live.set(volume, old);
      if (mark !== undefined) disk.marks.set(volume, mark);
    };
    this.#damages.set(volume, { ...common, place, isPlain: saved?.folder === old.folder, undo });
  }

  /** Brings the folder back, unless a task has begun with the empty one. */
  undo(volume: string): void {
    const damage = this.#damages.get(volume);
    if (!damage?.undo || damage.place.content.before !== null || this.accepted.has(volume)) return;
    if (damage.disk.live.get(volume) !== damage.place) return;
    this.#ledger.world.say(`${volume} is back`);
    this.#ledger.world.count("volume that returns");
    damage.undo();
    this.#damages.delete(volume);
  }

  checkWriter(place: Place, { task }: ContainerSpec): void {
    const { world, calmAtMs } = this.#ledger;
    for (const [volume, damage] of this.#damages) {
      if (damage.place !== place || this.#isOver(volume, damage)) continue;
      if (damage.isPlain || world.queue.nowMs > Math.max(damage.atMs, calmAtMs) + NOTICE_MS)
        throw new Violation(
          "no start after a break",
          `${task} runs, but ${volume} is ${damage.kind}`,
        );
    }
  }

  check(): void {
    const { state, world, calmAtMs } = this.#ledger;
    for (const volume of VOLUMES) {
      const [lineage, damage] = [
        state.volumes.get(`${volume}.1`)?.lineage,
        this.#damages.get(volume),
      ];
      const isRemade = [...state.keptData.values()].some(({ remade }) => remade?.volume === volume);
      const alarm = lineage?.break ?? ((isRemade || lineage?.isReplaced) && "remade");
      if (alarm && !this.touched.has(volume))
        throw new Violation("no false break", `${volume} counts as ${alarm}`);
      if (damage === undefined) continue;
      if (this.#isOver(volume, damage)) this.#damages.delete(volume);
      else if (!lineage?.break && world.queue.nowMs > Math.max(damage.atMs, calmAtMs) + NOTICE_MS)
        throw new Violation("lost writes are told", `nobody says that ${volume} is ${damage.kind}`);
    }
  }

  #isOver(volume: string, { place, branchMs }: Damage): boolean {
    const record = this.#ledger.state.volumes.get(`${volume}.1`);
    if (this.accepted.has(volume) && record?.lineage?.branchMs !== branchMs) return true;
    return record?.isPartial === true || this.#ledger.placeOf(volume) !== place;
  }
}
