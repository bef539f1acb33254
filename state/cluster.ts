import type { BackupTarget, DataOperation, KeptData, MirrorSet, TakeOver } from "./data/records.ts";
import { beginDeployment } from "./apply/jobs/deployments.ts";
import { assert } from "../lib/assert.ts";
import type { ChangeReader } from "../lib/change-log.ts";
import { type Fault, fault } from "../lib/errors.ts";
import { isObject } from "../lib/json.ts";
import type { Millis } from "../lib/millis.ts";
import { RollingHash } from "../lib/bytes/rolling-hash.ts";
import type { Allocation } from "./jobs/allocation.ts";
import { dropUnused } from "./apply/configs/config-use.ts";
import { type Command, type Envelope, renewsJoinSecret } from "./command.ts";
import { type Timetable, timetableKey } from "./services/timetable.ts";
import type { GpuShape } from "./services/gpu-mix.ts";
import type { Config } from "./configs/config.ts";
import { type Index, type NodeId, nodeId, type TaskId } from "./ids.ts";
import type { Rows } from "./collections/indexed-map.ts";
import type { Job } from "./jobs/job.ts";
import type { Deployment, JobVersion } from "./jobs/job-history.ts";
import type { ServiceRecord } from "./jobs/service-record.ts";
import type { NodeRecord } from "./nodes/node-record.ts";
import { CHANGED, type Outcome, type StateEvent } from "./outcome.ts";
import type { Receiver } from "./receivers.ts";
import type { Token } from "./tokens.ts";
import { authorOf, withToken } from "./apply/access/tokens.ts";
import { isPatch, patched } from "./tables/patch.ts";
import { type Change, type ClusterRecord, type FrozenState, Tables } from "./tables/tables.ts";
import type { Task, TaskState } from "./tasks/task.ts";
import type { VolumeRecord } from "./tasks/volume.ts";
import { usesOverlay } from "./apply/overlay/job-overlay.ts";
import type { JobSpec } from "./spec.ts";
import { dispatch } from "./apply/dispatch.ts";
import { commandOutlines, envelopeOutline } from "./schemas/command.ts";
import { allocateForLog } from "../lib/bytes/byte-pool.ts";
import { utf8Bytes, utf8Text } from "../lib/bytes/utf8.ts";
import type { NetworkRecord } from "./overlay/networks.ts";
import { refuseSealed } from "./apply/access/keys.ts";
import { FIRST_KEYS, type Keys } from "./keys.ts";
import type { Clone } from "./data/clones.ts";
import type { Branch, Repository } from "./git/repository.ts";
import { withBranch } from "./apply/branch-guard.ts";

/**
 * How many outcomes are remembered by their idempotency keys. This is enough for a few seconds of
 * writes at the highest rate, and for hours at a normal rate. It takes a few megabytes of memory.
 */
export const MAX_KEYS = 30_000;

/** What a log entry has done. */
export interface Applied {
  readonly outcome: Outcome;
  readonly events: readonly StateEvent[];
  /** See `Change`. */
  readonly forgottenOn: readonly NodeId[];
}

/**
 * The replicated state. It results from the log alone, so all nodes that have applied the same
 * entries have the same state. Records never change, but the maps and lists that this class returns
 * do. Callers must only read them.
 */
export class ClusterState {
  #tables: Tables;
  /**
   * The keys of the cached outcomes. This is a ring buffer, so that the oldest key is found
   * quickly.
   */
  readonly #keys: string[];
  #nextKey: number;

  /**
   * `tables` come from a snapshot, and from now on only this object may use them. Without them, the
   * state is that of a new cluster.
   */
  constructor(tables: Tables = new Tables()) {
    this.#tables = tables;
    this.#keys = [...tables.cachedOutcomes.rows.keys()];
    this.#nextKey = this.#keys.length % MAX_KEYS;
  }

  /** Empty until the cluster is founded. */
  get clusterId(): string {
    return this.#tables.cluster.clusterId;
  }

  get overlayRange(): string {
    return this.#tables.cluster.overlayRange;
  }

  /** Whether a job would be in the overlay if it were submitted now. */
  usesOverlay(spec: JobSpec): boolean {
    return usesOverlay(this.#tables, this.jobs.get(spec.name), spec, []);
  }

  get joinSecret(): string {
    return this.#tables.cluster.joinSecret;
  }

  get renewal(): ClusterRecord["renewal"] {
    return this.#tables.cluster.renewal;
  }

  get removedNodes(): readonly NodeId[] {
    return this.#tables.cluster.removedNodes ?? [];
  }

  /**
   * The feature level, which limits what log entries may contain (see feature-level.ts). It is 0
   * until the cluster is founded.
   */
  get featureLevel(): number {
    return this.#tables.cluster.featureLevel;
  }

  /** The log index of the last command that was applied. */
  get lastIndex(): Index {
    return this.#tables.cluster.lastIndex;
  }

  /** The log index at which a node or the join secret last changed. */
  get membersIndex(): Index {
    return this.#tables.cluster.membersIndex;
  }

  /** The log index at which the mass-failure hold was last released, or 0 if it never was. */
  get holdReleasedIndex(): Index {
    return this.#tables.cluster.holdReleasedIndex;
  }

  /** No log holder keeps the entries up to this index. */
  get purgedIndex(): Index {
    return this.#tables.cluster.purgedIndex ?? 0;
  }

  get degradedPolicy(): "treat" | "report" {
    return this.#tables.cluster.degradedPolicy ?? "treat";
  }

  get keys(): Keys {
    return this.#tables.cluster.keys ?? FIRST_KEYS;
  }

  /** The time of the last command. All times in the state are times of the cluster clock. */
  get timeMs(): Millis {
    return this.#tables.cluster.timeMs;
  }

  /** The offset that converts a time of the cluster clock to the date that people see. */
  get dateOffsetMs(): number {
    return this.#tables.cluster.dateOffsetMs;
  }

  get nodes(): Rows<NodeId, NodeRecord> {
    return this.#tables.nodes.rows;
  }

  /** How often the record of a node has changed in this process. */
  get nodeChanges(): number {
    return this.#tables.nodes.changes;
  }

  get jobs(): Rows<string, Job> {
    return this.#tables.jobs.rows;
  }

  serviceRecord(job: string, service: string): ServiceRecord | undefined {
    return this.#tables.serviceRecords.of(job, service);
  }

  get serviceRecords(): Rows<string, ServiceRecord> {
    return this.#tables.serviceRecords.rows;
  }

  get networks(): Rows<string, NetworkRecord> {
    return this.#tables.networks.rows;
  }

  /** The versions that the history has of a job. The last one is the present version. */
  versionsOf(job: string): readonly JobVersion[] {
    return this.#tables.history.of(job);
  }

  /** Undefined if nobody has asked for the job to run since feature level 3. */
  deploymentOf(job: string): Deployment | undefined {
    return this.#tables.history.rows.get(job)?.deployment;
  }

  /** Returns an equal state on which commands can be tried. It is valid until this one changes. */
  copy(): ClusterState {
    return new ClusterState(this.#tables.copy());
  }

  /** The jobs whose records or tasks have changed in this process. */
  get jobChanges(): ChangeReader<string> {
    return this.#tables.jobChanges;
  }

  get tasks(): Rows<TaskId, Task> {
    return this.#tables.tasks.all;
  }

  /** Where the data of each slot is, by `volumeKey`. */
  get volumes(): Rows<string, VolumeRecord> {
    return this.#tables.volumes.rows;
  }

  get dataOperations(): Rows<string, DataOperation> {
    return this.#tables.dataOperations.rows;
  }

  get keptData(): Rows<string, KeptData> {
    return this.#tables.keptData.rows;
  }

  get clones(): Rows<string, Clone> {
    return this.#tables.clones.rows;
  }

  get receivers(): Rows<string, Receiver> {
    return this.#tables.receivers.rows;
  }

  get repositories(): Rows<string, Repository> {
    return this.#tables.repositories.rows;
  }

  get branches(): Rows<string, Branch> {
    return this.#tables.branches.rows;
  }

  /** The tokens for the API, by id. */
  get tokens(): Rows<string, Token> {
    return this.#tables.tokens.rows;
  }

  get backupTargets(): Rows<string, BackupTarget> {
    return this.#tables.backupTargets.rows;
  }

  /** The last take-over from Docker Compose, by the name of its job. */
  get takeOvers(): Rows<string, TakeOver> {
    return this.#tables.takeOvers.rows;
  }

  get mirrorSets(): Rows<string, MirrorSet> {
    return this.#tables.mirrorSets.rows;
  }

  /** How often the tables from which orders about data follow have changed in this process. */
  get dataChanges(): number {
    const { dataOperations, keptData, clones, takeOvers, mirrorSets } = this.#tables;
    const others = keptData.changes + clones.changes + takeOvers.changes + mirrorSets.changes;
    return dataOperations.changes + others;
  }

  /** The runs of a service with a schedule. Undefined until the scheduler has seen it. */
  timetable(job: string, service: string): Timetable | undefined {
    return this.#tables.timetables.rows.get(timetableKey(job, service));
  }

  /** By `configKey`. */
  get configs(): Rows<string, Config> {
    return this.#tables.configs.rows;
  }

  /** The secrets with their sealed contents, by `configKey`. */
  get secrets(): Rows<string, Config> {
    return this.#tables.secrets.rows;
  }

  /** Finds a node by its id or its name. */
  findNode(idOrName: string): NodeRecord | undefined {
    return this.nodes.get(nodeId(idOrName)) ?? this.#tables.nodeNamed(idOrName);
  }

  /**
   * Whether the raft id belonged to a node that was removed, or that has received another raft id
   * since.
   */
  isRetired(raftId: number): boolean {
    return this.#tables.retiredRaftIds.rows.has(raftId);
  }

  /** The tasks of a node in the order of their creation, including tasks that have ended. */
  tasksOfNode(node: NodeId): readonly Task[] {
    return this.#tables.tasks.ofNode(node);
  }

  /** The tasks of a node that have changed in this process, or were removed. */
  taskChangesOn(node: NodeId): ChangeReader<TaskId> {
    return this.#tables.tasks.changesOn(node);
  }

  /** The tasks of a slot. The last one is the current task. */
  tasksOfSlot(job: string, service: string, slot: number): readonly Task[] {
    return this.#tables.tasks.ofSlot(job, service, slot);
  }

  /** The tasks of a job in the order of their creation. */
  tasksOfJob(job: string): readonly Task[] {
    return this.#tables.tasks.ofJob(job);
  }

  /**
   * The slots of the job that have tasks, by service and slot number. This includes services that
   * the job no longer has.
   */
  slotsOfJob(job: string): ReadonlyMap<string, ReadonlyMap<number, readonly Task[]>> {
    return this.#tables.tasks.services(job);
  }

  /** The order differs between nodes. */
  get pendingTasks(): ReadonlyMap<TaskId, Task> {
    return this.#tables.tasks.pending;
  }

  /** What the usual tasks with GPUs need. */
  get gpuMix(): readonly GpuShape[] {
    return this.#tables.tasks.gpuMix.shapes;
  }

  /** The nodes whose allocations may have changed in this process. */
  get allocationChanges(): ChangeReader<NodeId> {
    return this.#tables.tasks.allocationChanges;
  }

  /** How many tasks are in this state. */
  taskCount(state: TaskState): number {
    return this.#tables.tasks.count(state);
  }

  /** The resources and ports of a node that its tasks take. Tasks that have ended do not count. */
  allocated(node: NodeId): Allocation {
    return this.#tables.tasks.allocated(node);
  }

  /**
   * Returns the outcome of the earlier command with this idempotency key. Returns undefined if
   * there was none, or if it was too long ago. If the earlier command was a different one, returns
   * a refusal, because the user could mistake its outcome for that of the new command.
   */
  cachedOutcome(key: string, command: Command): Outcome | undefined {
    const known = this.#tables.cachedOutcomes.rows.get(key);
    if (known === undefined || known.command === hashOf(command)) return known?.outcome;
    return {
      kind: "refused",
      fault: fault(
        "conflict",
        `The idempotency key "${key}" was already used for another write`,
        "Use a new key for each write. Use the same key again only to repeat the same write.",
        { key },
      ),
    };
  }

  /**
   * A digest of all changes so far, with 16 hexadecimal digits. It is the same on all nodes that
   * have applied the same entries.
   */
  hash(): string {
    return this.#tables.hash.digest();
  }

  /**
   * Returns a copy of the current state. It copies lists but not the records in them, so it takes
   * just a few milliseconds for 100,000 tasks.
   */
  freeze(): FrozenState {
    return this.#tables.freeze();
  }

  /**
   * Applies a log entry. `index` must be higher than the index of every earlier entry. A command
   * that does not fit the current state is refused. But if some actions of a plan or some reports
   * of a worker do not fit, only those are skipped. If the idempotency key was used before, nothing
   * changes and the outcome is the earlier one. Never throws for a command of the right type.
   */
  apply(index: Index, envelope: Envelope): Applied {
    const { cluster } = this.#tables;
    assert(
      Number.isSafeInteger(index) && index > cluster.lastIndex,
      "entries are applied once and in order",
    );
    if (envelope.patch !== undefined) {
      this.#tables = patched(this.freeze(), envelope.patch);
      return { outcome: CHANGED, events: [], forgottenOn: [] };
    }
    cluster.lastIndex = index;
    cluster.timeMs = Math.max(cluster.timeMs, envelope.timeMs);
    cluster.dateOffsetMs = envelope.dateOffsetMs ?? cluster.dateOffsetMs;
    const known =
      envelope.key === null ? undefined : this.cachedOutcome(envelope.key, envelope.command);
    if (known !== undefined) return { outcome: known, events: [], forgottenOn: [] };
    const { since } = envelope;
    if (since !== null && since < cluster.forgottenIndex) {
      const outcome: Outcome = { kind: "refused", fault: forgottenFault(envelope.key) };
      return { outcome, events: [], forgottenOn: [] };
    }
    // This outcome is not remembered, because the sender repeats the write with the same key.
    const wrongKey = refuseSealed(this.#tables, envelope.command);
    if (wrongKey !== null)
      return { outcome: { kind: "refused", fault: wrongKey }, events: [], forgottenOn: [] };
    const change: Change = {
      index,
      since,
      timeMs: cluster.timeMs,
      joinSecret: envelope.joinSecret ?? null,
      memberSecret: envelope.memberSecret,
      by: authorOf(this.#tables, envelope),
      events: [],
      forgottenOn: [],
    };
    const { token, command } = envelope;
    const run = (): Outcome =>
      withBranch(this.#tables, envelope, () => dispatch(this.#tables, command, change));
    const outcome =
      token === undefined ? run() : withToken(this.#tables, token, command, change, run);
    if (outcome.kind === "done") beginDeployment(this.#tables, envelope.command, change);
    if (this.#tables.takeMayHaveUnused()) dropUnused(this.#tables, change);
    if (envelope.key !== null) this.#remember(envelope.key, envelope.command, outcome, index);
    return { outcome, events: change.events, forgottenOn: change.forgottenOn };
  }

  #remember(key: string, command: Command, outcome: Outcome, index: Index): void {
    const { cachedOutcomes, cluster } = this.#tables;
    cachedOutcomes.put({ key, command: hashOf(command), outcome, index });
    // Do not ask the map for its first key. That is slow, because the map steps over all deleted
    // entries.
    const oldest = this.#keys[this.#nextKey];
    if (oldest !== undefined) {
      cluster.forgottenIndex = cachedOutcomes.rows.get(oldest)?.index ?? index;
      cachedOutcomes.remove(oldest);
    }
    this.#keys[this.#nextKey] = key;
    this.#nextKey = (this.#nextKey + 1) % MAX_KEYS;
  }
}

/**
 * The fault for a write whose idempotency key may have been forgotten. The write may already have
 * been applied, and must not be applied twice.
 */
function forgottenFault(key: string | null): Fault {
  return fault(
    "unknown",
    "The write waited for so long that the cluster can no longer tell whether it was done",
    "Check whether the change was made. If not, repeat the write with a new idempotency key.",
    { key },
  );
}

function hashOf(command: Command): number {
  const hash = new RollingHash();
  // A repeated request is the same write, even if a tag has moved, another node takes it, another
  // user sends it, or the node that a join replaces is gone by now.
  const added = {
    stamp: undefined,
    images: undefined,
    caller: undefined,
    replaces: undefined,
    paths: undefined,
    compose: undefined,
  };
  const hasAdded = Object.keys(added).some((key) => key in command);
  hash.add(JSON.stringify(hasAdded ? { ...command, ...added } : command));
  return hash.number();
}

/** Returns the bytes of a log entry: JSON in UTF-8. */
export function encodeEnvelope(envelope: Envelope): Uint8Array {
  return utf8Bytes(JSON.stringify(envelope), allocateForLog);
}

/**
 * Reads a log entry. Stops the process if it is not a valid entry, or if this version of orch does
 * not know its command.
 */
export function decodeEnvelope(bytes: Uint8Array): Envelope {
  const value: unknown = JSON.parse(utf8Text(bytes));
  if (isPatch(value))
    return { command: { kind: "hold-release" }, timeMs: 0, key: null, since: null, patch: value };
  assertEnvelope(value);
  return value;
}

/**
 * Stops the process if the value does not look like a log entry. This happens only if the entry is
 * damaged, or if a newer version of orch wrote it. The node must not skip such an entry, because
 * its state would then differ from that of the other nodes.
 */
function assertEnvelope(value: unknown): asserts value is Envelope {
  assert(isObject(value), "a log entry is not an object");
  const wrongPart = envelopeOutline(value);
  if (wrongPart !== null) wrongOutline("a log entry", wrongPart);
  const { command, dateOffsetMs: offset } = value;
  assert(isObject(command), "a log entry has no command");
  const { kind } = command;
  const outline = commandOutlines.get(kind);
  // The messages are built only on failure, because this runs for every entry.
  if (outline === undefined) {
    const unknown = `this version of orch does not know the command ${JSON.stringify(kind)}`;
    assert(false, `${unknown}; a newer version may have written it`);
  }
  const wrongField = outline(command);
  if (wrongField !== null) wrongOutline(`the command ${String(kind)}`, wrongField);
  assert(
    offset === undefined || Number.isSafeInteger(offset),
    "the date offset of a log entry is not a whole number",
  );
  const hasSecret = typeof value["joinSecret"] === "string";
  assert(
    hasSecret === renewsJoinSecret(kind),
    "a log entry has a join secret if it removes or demotes a node, and only then",
  );
}

function wrongOutline(what: string, field: string): never {
  assert(false, `${what} has a missing or wrong field: ${field}`);
}
