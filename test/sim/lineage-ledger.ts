import type { Prng } from "../../lib/prng.ts";
import type { ContainerSpec } from "../../runtime/engine.ts";
import {
  type DataOrder,
  type DataResult,
  isRescue,
  type OrderOf,
} from "../../state/data/records.ts";
import { isUnknown } from "../../state/tasks/engine.ts";
import { SimRepository } from "./backup-repository.ts";
import { contains, type Content, type Contents, type Place } from "./data-content.ts";
import type { DataDisk } from "./data-disk.ts";
import { DataDisks } from "./data-disks.ts";
import { JobSnapshotCheck } from "./job-snapshot-check.ts";
import { BOOKS, releaseOf, STORE } from "./store-job.ts";
import { Violation } from "./violation.ts";
import { VolumeFaults } from "./volume-faults.ts";
import type { SimWorld } from "./world.ts";

/** Follows every write of the job `STORE`, and checks what orch deletes (decision 0131). */
export class LineageLedger extends DataDisks {
  readonly repository: SimRepository = new SimRepository();
  readonly snapshots: JobSnapshotCheck = new JobSnapshotCheck(this);
  readonly faults: VolumeFaults = new VolumeFaults(this);
  /** The releases that write garbage. */
  readonly badReleases: Set<number> = new Set();
  /** For each part, the contents that a recorded copy or snapshot has had. */
  readonly recorded: Map<string, Set<Content>> = new Map();
  /** When the last fault of a machine ends. */
  calmAtMs = 0;
  /** Set while all services have worked for long, and nothing disturbs them. */
  isSteady = false;
  /** The cluster's time since which it knows that the database fails with spoiled data. */
  failingSinceMs = Infinity;
  /** The part of each captured content. */
  readonly #captured: Map<Content, string> = new Map();
  readonly #steadyCaptures: Set<Content> = new Set();
  /** For each part, the last content in a copy whose services surely worked. */
  readonly #proven: Map<string, Content> = new Map();
  /** The generations on each node that were recorded as copies. */
  readonly #copies: Set<string> = new Set();
  readonly #releases: Set<number> = new Set();

  constructor(world: SimWorld, prng: Prng) {
    super(world, prng, STORE);
  }

  /** Returns the disk of the volume's owner. */
  ownerOf(volume: string): DataDisk | undefined {
    const record = this.state.volumes.get(`${volume}.1`);
    return record && this.disks.get(record.node);
  }

  placeOf(volume: string): Place | undefined {
    return this.ownerOf(volume)?.live.get(volume);
  }

  /** Called when a user chooses other data. The backups until now may then age out. */
  giveUp(volume: string): void {
    for (const [content, part] of this.#captured)
      if (part === `${volume}.1`) this.repository.givenUp.add(content);
  }

  write(): void {
    this.snapshots.follow();
    this.#followCopies();
    const running = [...this.disks.values()].flatMap((disk) =>
      this.runningOn(disk.host).map((container) => [disk, container] as const),
    );
    const steps = running.flatMap(([, each]) =>
      each.service === "migrate" && this.#counts(each) ? releaseOf(each) : [],
    );
    for (const [disk, container] of running) {
      const [mount] = container.volumes;
      const volume = mount?.kind === "named" ? `${STORE}_${mount.name}` : "";
      if (volume !== "" && !disk.live.has(volume)) disk.live.set(volume, this.newPlace());
      const place = disk.live.get(volume);
      if (this.#counts(container)) this.snapshots.runs(container, volume, place);
      if (place === undefined) continue;
      this.faults.checkWriter(place, container);
      if (volume === BOOKS) this.snapshots.opens(container, place.content);
      // The migration writes through the database.
      const releases = [releaseOf(container), ...(this.#counts(container) ? steps : [])];
      this.#writeTo(disk, container, place, volume === BOOKS ? releases : []);
    }
    this.faults.check();
    const hasCrashed = this.state
      .tasksOfSlot(STORE, "db", 1)
      .some(({ exitCode }) => exitCode === 1);
    if (!this.placeOf(BOOKS)?.content.isSpoiled) this.failingSinceMs = Infinity;
    else if (hasCrashed) this.failingSinceMs = Math.min(this.failingSinceMs, this.state.timeMs);
  }

  /** Whether the manager knows of the container, and can stop it. */
  #counts({ task: id }: ContainerSpec): boolean {
    const task = this.state.tasks.get(id);
    if (task === undefined || task.node === null || this.isStray(id)) return false;
    return !isUnknown(task, this.state.nodes.get(task.node));
  }

  #writeTo(
    { host }: DataDisk,
    { task }: ContainerSpec,
    place: Place,
    releases: readonly number[],
  ): void {
    const before = place.content;
    const isSpoiled = before.isSpoiled || releases.some((each) => this.badReleases.has(each));
    // Only the engine of a running node can end a simulated container.
    if (isSpoiled && host.engine === null) return;
    for (const release of releases) {
      if (!this.#releases.has(release)) this.snapshots.touches(release);
      this.#releases.add(release);
    }
    if (isSpoiled && !before.isSpoiled) this.world.count("spoiled data");
    place.content = { before, isSpoiled, release: Math.max(before.release ?? 0, ...releases) };
    if (isSpoiled) host.engine?.crash(task, 1);
  }

  #followCopies(): void {
    // Other jobs have their data from before these disks, when hosts only pretended to have files.
    const own = [...this.state.keptData.values()].filter(({ job }) => job === STORE);
    for (const { kind, node, generation, parts, snapshot, dropped } of own)
      for (const { id } of dropped === undefined && (kind === "copy" || snapshot) ? parts : []) {
        const content = this.disks.get(node)?.generations.get(`${generation} ${id}`);
        if (content === undefined)
          throw new Violation("a copy is complete", `${node} lacks ${generation} of ${id}`);
        this.recorded.set(id, (this.recorded.get(id) ?? new Set()).add(content));
        if (snapshot || this.#copies.has(`${node} ${generation} ${id}`)) continue;
        this.#copies.add(`${node} ${generation} ${id}`);
        if (this.isSteady && this.#steadyCaptures.has(content)) this.#proven.set(id, content);
      }
  }

  upload(order: OrderOf<"upload">, contents: Contents): DataResult {
    for (const [id, content] of contents)
      if (this.isSteady && this.#steadyCaptures.has(content))
        this.repository.proven.set(id, content);
    const live = this.placeOf(BOOKS)?.content;
    const isFailing = (good: Content): boolean => live?.isSpoiled === true && contains(live, good);
    return this.repository.upload(order, contents, isFailing);
  }

  download(backup: string): Contents | undefined {
    return this.repository.backups.find(({ id }) => id === backup)?.contents;
  }

  carriedOut(disk: DataDisk, order: DataOrder, contents: readonly Content[]): void {
    this.snapshots.carriedOut(disk, order, contents);
    const operation = this.state.dataOperations.get(order.operation);
    for (const [at, content] of contents.entries()) {
      const part = order.parts[at]?.id ?? "";
      if (order.kind === "capture") this.#captured.set(content, part);
      if (order.kind === "capture" && this.isSteady) this.#steadyCaptures.add(content);
      if (order.kind === "drop") this.#checkDrop(disk, order, part, content);
    }
    if (order.kind !== "install") return;
    if (operation && isRescue(operation) && !operation.isScheduled)
      for (const { name } of operation.volumes) this.giveUp(name);
  }

  #checkDrop({ host }: DataDisk, order: OrderOf<"drop">, part: string, content: Content): void {
    const key = `${host.id} ${order.generation} ${part}`;
    if (!this.#copies.has(key) && order.what !== "left" && !order.generation.endsWith("aside"))
      return;
    const copies = [...this.disks].flatMap(([node, { generations }]) =>
      [...generations].flatMap(([each, other]) =>
        this.#copies.has(`${node} ${each}`) ? other : [],
      ),
    );
    // Of the folders that were made anew many times, only the first and the last stay.
    const rows = [...this.state.keptData.values()].filter(({ parts }) => parts[0]?.id === part);
    const own = rows.find((row) => row.remade && key === `${row.node} ${row.generation} ${part}`);
    const staying = rows.filter((row) => row.kind === "aside" && !row.snapshot && !row.dropped);
    const isBetween =
      own &&
      staying.some(({ atMs }) => atMs < own.atMs) &&
      staying.some(({ atMs }) => atMs > own.atMs);
    if (isBetween) return void this.#proven.delete(part);
    if (!copies.some((other) => contains(other, content)))
      throw new Violation("only a descendant replaces", `${key} goes, but no copy has its writes`);
    const good = this.#proven.get(part);
    if (good && !copies.some((other) => !other.isSpoiled && contains(other, good)))
      throw new Violation("the last good data stays", `${key} goes for a spoiled copy`);
  }
}
