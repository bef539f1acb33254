import type { Prng } from "../../lib/prng.ts";
import {
  type DataOrder,
  type DataResult,
  IN_PLACE,
  type OrderOf,
} from "../../state/data/records.ts";
import type { TaskId } from "../../state/ids.ts";
import { contains, type Content, type Contents, type Place } from "./data-content.ts";
import type { DataDisk } from "./data-disk.ts";
import { DataDisks } from "./data-disks.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

export const BANK = "bank";

/** Follows every write of the job `BANK`, and checks the invariants of data (decision 0103). */
export class Ledger extends DataDisks {
  readonly snapshots: Map<string, Contents> = new Map();
  /** The largest age of an automatic recovery. Null if the job allows none. */
  maxAgeMs: number | null = null;
  /** What a user has asked to recover from, and to prune, as a node and a generation. */
  readonly asked = { recover: new Set<string>(), prune: new Set<string>() };
  /** For each mount, the newest place on which a task has started. */
  readonly #homes: Map<string, Place> = new Map();
  /** Older contents on which a task may start, and whether the old owner may still write then. */
  readonly #chosen: Map<Content, boolean> = new Map();
  /** The places that a user has given up, with the tasks that may not know it yet. */
  readonly #abandoned: Map<Place, ReadonlySet<string>> = new Map();
  /** When each generation on each node was last known to be up to date. */
  readonly #recorded: Map<string, number> = new Map();
  readonly #placed: Set<string> = new Set();
  readonly #pruned: Content[] = [];

  constructor(world: SimWorld, prng: Prng) {
    super(world, prng, BANK);
  }

  upload({ parts, dateMs }: OrderOf<"upload">, contents: Contents): DataResult {
    if (parts.length > 0) this.snapshots.set(String(dateMs), contents);
    return {};
  }

  download(backup: string): Contents | undefined {
    return this.snapshots.get(backup);
  }

  write(): void {
    for (const { id, node } of this.state.tasksOfJob(BANK)) if (node !== null) this.#placed.add(id);
    for (const disk of this.disks.values())
      for (const spec of this.runningOn(disk.host))
        for (const mount of spec.volumes) {
          const name =
            mount.kind === "named"
              ? `${BANK}_${mount.name}`
              : `${spec.slot} ${spec.volumesSinceMs}`;
          const place = disk.live.get(name) ?? this.newPlace();
          disk.live.set(name, place);
          this.#checkWriter(mount.target, place, spec.task, disk.host);
          place.content = { before: place.content };
        }
    this.#checkCopies();
    for (const { name, lineage } of this.state.volumes.values())
      if (lineage?.break !== undefined || lineage?.isReplaced)
        throw new Violation("no false break", `${name} counts as ${lineage.break ?? "replaced"}`);
  }

  #checkWriter(mount: string, place: Place, task: TaskId, host: SimHost): void {
    const who = `${task} on ${host.id}`;
    const home = this.#homes.get(mount) ?? place;
    if (place.operation <= home.operation && place !== home) {
      if (this.#abandoned.get(place)?.has(task) === true && !host.boots.isBlind(task)) return;
      throw new Violation("one owner", `${who} writes to ${mount}, which has another owner`);
    }
    this.#homes.set(mount, place);
    if (place.content.isTorn) throw new Violation("one moment", `${who} starts on a torn ${mount}`);
    if (place.content !== home.content && !this.#chosen.has(place.content))
      throw new Violation(
        "no write is lost",
        `${who} starts on an older ${mount} that nobody has chosen`,
      );
  }

  #checkCopies(): void {
    for (const { kind, node, generation, parts, dropped, atMs } of this.state.keptData.values()) {
      if (kind !== "copy" || dropped !== undefined) continue;
      this.#recorded.set(`${node} ${generation}`, atMs);
      if (
        parts.some(
          ({ id }) => this.disks.get(node)?.generations.has(`${generation} ${id}`) !== true,
        )
      )
        throw new Violation("a copy is complete", `${node} lacks its copy ${generation}`);
    }
  }

  carriedOut({ host }: DataDisk, order: DataOrder, contents: readonly Content[]): void {
    const key = `${host.id} ${("generation" in order && order.generation) || IN_PLACE}`;
    const operation = this.state.dataOperations.get(order.operation);
    if (order.kind === "stage" || order.kind === "download") {
      const isAsked = order.kind === "download" || this.asked.recover.has(key);
      // The request may have waited for a quorum.
      const ageMs = (operation?.createdAtMs ?? 0) - (this.#recorded.get(key) ?? 0) - 1_000;
      if (!isAsked && (this.maxAgeMs === null || ageMs > this.maxAgeMs))
        throw new Violation("older data is chosen", `${key} is recovered unasked, ${ageMs} ms old`);
      for (const content of contents)
        this.#chosen.set(content, isAsked || this.#chosen.get(content) === true);
    } else if (order.kind === "install") {
      if (this.runningOn(host).length > 0)
        throw new Violation("one owner", `${order.id} replaces data that is in use`);
      const isAsked = contents.some((content) => this.#chosen.get(content));
      for (const disk of isAsked ? this.disks.values() : [])
        for (const place of disk.live.values())
          if (!this.#abandoned.has(place)) this.#abandoned.set(place, new Set(this.#placed));
    } else if (order.kind === "drop" && this.asked.prune.has(key)) {
      this.#pruned.push(...contents);
    } else if (order.kind === "drop") {
      const isKnown =
        this.#recorded.has(key) || order.what === "left" || order.generation.endsWith("aside");
      const others = [...this.disks.values()].flatMap(({ generations }) =>
        Array.from(generations.values()),
      );
      if (
        isKnown &&
        !contents.every((content) =>
          [...others, ...this.#pruned].some((other) => contains(other, content)),
        )
      )
        throw new Violation("the last copy stays", `${key} is deleted, but no copy has its writes`);
    }
  }
}
