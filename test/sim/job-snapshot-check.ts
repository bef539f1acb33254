import type { ContainerSpec } from "../../runtime/engine.ts";
import { WITH_DATA } from "../../state/apply/job-snapshots/restore.ts";
import {
  type DataOperation,
  type DataOrder,
  isOpen,
  isStandingBy,
  siblingsOf,
} from "../../state/data/records.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive } from "../../state/tasks/task.ts";
import type { Content, Place } from "./data-content.ts";
import type { DataDisk } from "./data-disk.ts";
import type { LineageLedger } from "./lineage-ledger.ts";
import { BOOKS, releaseIn, releaseOf, STORE } from "./store-job.ts";
import { Violation } from "./violation.ts";

/** The bounds of decision 0132. */
const LIMIT_MS = { queued: 300_000, precopy: 300_000, capture: 30_000 } as const;
const NODE_MS = 300_000;
/** The manager looks at deadlines once a second, and its step must commit. */
const LATE_MS = 8_000;

/** A restore whose installs have begun. Versions after `lastVersion` are the user's own. */
interface Restore {
  readonly index: number;
  readonly services: readonly ServiceSpec[];
  readonly lastVersion: number;
}

/** A snapshot's time begins anew with each phase, when it is prepared, and with a rollback. */
function stepOf({ phaseAtMs, results, request }: DataOperation): string {
  return `${phaseAtMs} ${results.length} ${"isUrgent" in request}`;
}

/** Checks the snapshots of the job `STORE` against what the disks hold (decision 0132). */
export class JobSnapshotCheck {
  /** By the id of the snapshot and of the part. */
  readonly contents: Map<string, Content> = new Map();
  /** The snapshots that a user has asked to delete. */
  readonly removed: Set<number> = new Set();
  /** The versions that surely worked when a user replaced them. */
  readonly provenVersions: Set<number> = new Set();
  isRequired = false;
  readonly #ledger: LineageLedger;
  readonly #versions: Map<number, readonly ServiceSpec[]> = new Map();
  /** The first version with each release. */
  readonly #firstVersions: Map<number, number> = new Map();
  /** Each snapshot's operations as they were last seen, and since when they are in that phase. */
  readonly #taken: Map<string, { operation: DataOperation; sinceMs: number }> = new Map();
  /** For each release, the snapshots that were open or new when it came. */
  readonly #awaited: Map<number, ReadonlySet<string>> = new Map();
  /** The job's version before the installs of each restore. */
  readonly #versionsBefore: Map<number, number> = new Map();
  #restore: Restore | null = null;

  constructor(ledger: LineageLedger) {
    this.#ledger = ledger;
  }

  /** Call this before the tasks write. */
  follow(): void {
    const { state, world, calmAtMs } = this.#ledger;
    const wereEnded = [...this.#taken].flatMap(([id, each]) => (isOpen(each.operation) ? [] : id));
    for (const operation of state.dataOperations.values()) {
      const { id, request, phase } = operation;
      if (request.kind === "recover" && request.snapshot)
        this.#followRestore(operation, request.snapshot.version);
      if (request.kind !== "snapshot") continue;
      const old = this.#taken.get(id);
      const isExcused = !request.isUrgent && this.#mayAwaitNode(operation);
      // The other node's own operation has the limit for this wait.
      const awaitsSibling =
        operation.results.length > 0 &&
        siblingsOf(state, operation).some(
          (each) => each.results.length === 0 || this.#mayAwaitNode(each),
        );
      const isSame =
        !awaitsSibling &&
        old !== undefined &&
        stepOf(old.operation) === stepOf(operation) &&
        !isExcused &&
        !isStandingBy(operation);
      const sinceMs = isSame ? old.sinceMs : world.queue.nowMs;
      this.#taken.set(id, { operation, sinceMs });
      const isBounded = operation.isScheduled && !this.isRequired;
      if (!isBounded || (phase !== "queued" && phase !== "precopy" && phase !== "capture"))
        continue;
      const isDown = operation.source && state.nodes.get(operation.source)?.liveness === "down";
      const isHurried =
        request.isUrgent === true || isDown === true || operation.results.length > 0;
      const limitMs = isHurried ? LIMIT_MS.capture : LIMIT_MS[phase];
      if (world.queue.nowMs > Math.max(sinceMs, calmAtMs) + limitMs * 1.1 + LATE_MS)
        throw new Violation("bounded snapshots", `${id} holds a deployment in ${phase}`);
    }
    for (const { version, services } of state.versionsOf(STORE)) {
      if (this.#versions.has(version)) continue;
      this.#versions.set(version, services);
      for (const release of services.map(releaseOf)) {
        if (this.#firstVersions.has(release)) continue;
        this.#firstVersions.set(release, version);
        const ids = [...this.#taken].flatMap(
          ([
            id,
            {
              operation: { request },
            },
          ]) => (request.kind === "snapshot" && request.snapshot.version < version ? id : []),
        );
        this.#awaited.set(release, new Set(ids.filter((id) => !wereEnded.includes(id))));
      }
    }
  }

  /** Whether its node is down for at most five minutes, and no service elsewhere is down for it. */
  #mayAwaitNode({ source }: DataOperation): boolean {
    const { state } = this.#ledger;
    const node = source === null ? undefined : state.nodes.get(source);
    if (node?.liveness !== "down" || state.timeMs > node.livenessAtMs + NODE_MS) return false;
    return ["db", "gallery", "web"].every((service) => {
      const tasks = state.tasksOfSlot(STORE, service, 1).filter(isLive);
      return (
        tasks.length === 0 ||
        tasks.some((each) => each.released !== null || (each.node ?? source) === source)
      );
    });
  }

  #followRestore({ index, phase }: DataOperation, version: number): void {
    const now = this.#ledger.state.jobs.get(STORE)?.version ?? 0;
    if (["queued", "stage", "stop"].includes(phase)) this.#versionsBefore.set(index, now);
    if (phase !== "install" || index <= (this.#restore?.index ?? 0)) return;
    const [services = [], before = 0] = [
      this.#versions.get(version),
      this.#versionsBefore.get(index),
    ];
    // A restore makes no version if the job has its services already, so the next may be a user's.
    const next = this.#ledger.state.versionsOf(STORE).find((each) => each.version === before + 1);
    const isOwn = next?.cause.includes(WITH_DATA) === true;
    this.#restore = { index, services, lastVersion: isOwn ? before + 1 : before };
  }

  /** Call this when a release changes the data for the first time. */
  touches(release: number): void {
    if (release === 0) return;
    const own = [...(this.#awaited.get(release) ?? [])].flatMap(
      (id) => this.#taken.get(id)?.operation ?? [],
    );
    const open = own.find(isOpen);
    const problem = [
      own.length === 0 && "without a snapshot",
      open && `while ${open.id} is in ${open.phase}`,
      !this.#hasSnapshotBefore(release) && "although its snapshot has failed",
    ].find(Boolean);
    if (problem) throw new Violation("snapshot first", `release ${release} writes ${problem}`);
  }

  /** A user may try a release again after its first snapshot has failed. */
  #hasSnapshotBefore(release: number): boolean {
    const [first = ""] = this.#awaited.get(release) ?? [];
    return [...this.#taken].some(
      ([id, { operation }]) => id >= first && operation.phase === "done",
    );
  }

  /** Call this before a container writes to the database's files. */
  opens(container: ContainerSpec, { release = 0 }: Content): void {
    const { state } = this.#ledger;
    const [task, job] = [state.tasks.get(container.task), state.jobs.get(STORE)];
    const isUnasked = job?.undone?.services.includes("db") && job.undone.version === task?.version;
    const own = releaseOf(container);
    // The user may have put an earlier image on this data before the release that has failed.
    const isOfFailed = (this.#firstVersions.get(release) ?? 0) >= (job?.undone?.failed ?? 0);
    if (isUnasked && own < release && isOfFailed && this.#isImage(release))
      throw new Violation("no old image on converted data", `${own} opens the data of ${release}`);
  }

  #isImage(release: number): boolean {
    return [...this.#versions.values()].some((each) => releaseIn(each, "db") === release);
  }

  /** Call this for each container that the manager counts on, with its data if it has any. */
  runs(container: ContainerSpec, volume: string, place: Place | undefined): void {
    const [restore, { state }] = [this.#restore, this.#ledger];
    const task = state.tasks.get(container.task);
    if (restore === null || task === undefined) return;
    const [own, wanted] = [releaseOf(container), releaseIn(restore.services, task.service)];
    if (task.version <= restore.lastVersion && own !== wanted) {
      const text = `${task.id} of ${task.service} runs release ${own} with the data of ${wanted}`;
      throw new Violation("version and data together", text);
    }
    for (const { id, index, phase, volumes } of state.dataOperations.values()) {
      const isDue = index === restore.index && phase === "install";
      if (isDue && volumes.some(({ name }) => name === volume) && place?.operation !== id)
        throw new Violation("version and data together", `${task.id} starts before ${id} ends`);
    }
  }

  carriedOut(disk: DataDisk, order: DataOrder, contents: readonly Content[]): void {
    const { request } = this.#ledger.state.dataOperations.get(order.operation) ?? {};
    const snapshot = request && "snapshot" in request ? request.snapshot : undefined;
    if (order.kind === "drop") return this.#dropped(disk, order.generation, order.parts[0]?.id);
    if (typeof snapshot !== "object") return;
    for (const [at, content] of contents.entries()) {
      const key = `${snapshot.id} ${order.parts[at]?.id}`;
      if (order.kind === "install" && this.contents.get(key) !== content)
        throw new Violation("version and data together", `${order.id} installs other data`);
      if (order.kind !== "capture") continue;
      this.contents.set(key, content);
      if ((this.#firstVersions.get(content.release ?? 0) ?? 0) > snapshot.version)
        throw new Violation(
          "snapshot first",
          `${order.id} has writes of release ${content.release}`,
        );
    }
  }

  #dropped({ host }: DataDisk, generation: string, part: string | undefined): void {
    const { state, disks, failingSinceMs } = this.#ledger;
    const rows = [...state.keptData.values()].filter(({ name }) => name === BOOKS);
    const row = rows.find((each) => each.node === host.id && each.generation === generation);
    if (row?.snapshot === undefined || row.parts[0]?.id !== part) return;
    const { id, version, isAutomatic } = row.snapshot;
    if (this.removed.has(id)) return;
    if (!isAutomatic)
      throw new Violation("the last good data stays", `the user's snapshot ${id} is deleted`);
    const isFailing = (row.dropped?.atMs ?? 0) > failingSinceMs + LATE_MS;
    if (!isFailing || !this.provenVersions.has(version)) return;
    const isGood = ({ snapshot, node, generation: other }: typeof row): boolean => {
      const content = disks.get(node)?.generations.get(`${other} ${part}`);
      return snapshot !== undefined && content !== undefined && !content.isSpoiled;
    };
    // The user may have deleted the one that took its place.
    if (!rows.some(isGood) && ![...this.removed].some((other) => other > id))
      throw new Violation("the last good data stays", `snapshot ${id} is deleted while db fails`);
  }
}
