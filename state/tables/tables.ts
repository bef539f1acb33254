import { narrowed } from "../jobs/home.ts";
import { keptInPlace, nameOfKept } from "../data/kept.ts";
import { TAKE_OVERS } from "../data/take-overs.ts";
import {
  abandonedSince,
  BACKUP_TARGETS,
  type BackupTarget,
  DATA_OPERATIONS,
  type DataOperation,
  type DataState,
  KEPT_DATA,
  type KeptData,
  keptKey,
  isInPlace,
  type MirrorSet,
  type TakeOver,
  type VolumeId,
} from "../data/records.ts";
import { type Receiver, RECEIVERS } from "../receivers.ts";
import { type Token, TOKENS } from "../tokens.ts";
import { ChangeLog } from "../../lib/change-log.ts";
import type { Millis } from "../../lib/millis.ts";
import { RollingHash } from "../../lib/bytes/rolling-hash.ts";
import { type Config, configKey, CONFIGS, SECRETS } from "../configs/config.ts";
import { configBytes, type ConfigKind } from "../config-content.ts";
import { failedVersions } from "./failed-versions.ts";
import { type Index, type NodeId, slotName } from "../ids.ts";
import { hashedChange, type Job, JOBS } from "../jobs/job.ts";
import { type Deployment, HISTORIES, JobHistory, type Stamp } from "../jobs/job-history.ts";
import { SERVICE_RECORDS } from "../jobs/service-record.ts";
import { type NodeRecord, NODES, RETIRED_RAFT_IDS } from "../nodes/node-record.ts";
import { CACHED_OUTCOMES, type CachedOutcome, type StateEvent } from "../outcome.ts";
import { USUAL_RANGE } from "../overlay/addresses.ts";
import {
  ADDRESS_CURSORS,
  type AddressCursor,
  followAddresses,
  FORMER_ADDRESSES,
  type FormerAddress,
} from "../overlay/address-records.ts";
import type { TaskMessage } from "../tasks/reason.ts";
import type { clusterRecordSchema } from "../schemas/cluster.ts";
import type { DataOf } from "../schemas/data-of.ts";
import { type Timetable, timetableKey, TIMETABLES } from "../services/timetable.ts";
import {
  type FrozenSection,
  type Section,
  Table,
  type TableDescriptor,
} from "../collections/table.ts";
import { storedFiles } from "../configs/stored-files.ts";
import type { JobSpec, ServiceSpec } from "../spec.ts";
import { isTerminal, type Task } from "../tasks/task.ts";
import { hashedText, taskSections } from "./task-sections.ts";
import { TaskTable } from "./task-table.ts";
import { volumeKey, type VolumeRecord, VOLUMES } from "../tasks/volume.ts";
import { socketNews } from "../services/docker-socket.ts";
import { configEvents, nodeEvents } from "./swarm-events.ts";
import { ServiceRecords } from "./service-records.ts";
import { type NetworkRecord, NETWORKS } from "../overlay/networks.ts";
import { listChange } from "../../lib/list-change.ts";
import { byService, passServicesOn } from "../jobs/service-index.ts";
import { type Clone, CLONES } from "../data/clones.ts";
import { predates } from "../replay-rules.ts";
import { withKeptPorts } from "../ports/kept-ports.ts";
import { MIRROR_SETS, setsOfParts } from "../data/mirror-sets.ts";
import { type Branch, BRANCHES, REPOSITORIES, type Repository } from "../git/repository.ts";
import { REVISION_LABEL, revisionOf } from "../jobs/variables.ts";
import { type JobSecret, jobSecretName } from "../names.ts";

/** The log entry that causes a change, and the events that the change causes. */
export interface Change {
  readonly index: Index;
  /**
   * The log index that the receiving node knew when the user sent the request. Null if the cluster
   * itself caused the change.
   */
  readonly since: Index | null;
  /** The time of the command, by the cluster clock. */
  readonly timeMs: Millis;
  /** The new join secret that comes with the removal of a node. See `Envelope`. */
  readonly joinSecret: string | null;
  readonly memberSecret?: string | undefined;
  /** The user who has sent the command, such as `token ci` or `admin on a`. */
  readonly by?: string | undefined;
  readonly events: StateEvent[];
  /** The nodes of the tasks whose records were removed. Their workers still have the containers. */
  readonly forgottenOn: NodeId[];
}

/** The values of the replicated state that are not rows of a table. */
export type ClusterRecord = DataOf<typeof clusterRecordSchema>;
type Changeable<T> = { -readonly [Key in keyof T]: T[Key] };

/** The whole state at one moment. Later changes do not affect it. */
export interface FrozenState {
  readonly cluster: ClusterRecord;
  /** The digest of all changes so far. */
  readonly hash: string;
  /** The sections in the order in which snapshots contain them. */
  readonly sections: readonly FrozenSection[];
}

/**
 * The replicated tables. They change only through the methods of this class, which also update the
 * hash and record the events. The rules for commands are in apply/.
 */
export class Tables {
  readonly hash: RollingHash = new RollingHash();
  readonly cluster: Changeable<ClusterRecord> = {
    clusterId: "",
    joinSecret: "",
    overlayRange: USUAL_RANGE,
    lastIndex: 0,
    membersIndex: 0,
    lastRaftId: 0,
    featureLevel: 0,
    configFloor: 0,
    jobFloor: 0,
    forgottenIndex: 0,
    holdReleasedIndex: 0,
    timeMs: 0,
    dateOffsetMs: 0,
  };
  /** The jobs whose records or tasks have changed in this process. */
  readonly jobChanges: ChangeLog<string> = new ChangeLog(20_000);
  readonly #sections: Section[] = [];
  // Snapshots contain the tables in this order, because a row must come after the rows that it
  // refers to.
  readonly nodes: Table<NodeId, NodeRecord> = this.#table(NODES);
  readonly retiredRaftIds: Table<number, number> = this.#table(RETIRED_RAFT_IDS);
  readonly jobs: Table<string, Job> = this.#table(JOBS);
  readonly history: JobHistory = new JobHistory(
    this.#table(HISTORIES),
    this.cluster,
    (key, { kind, version }) => {
      const config = this.configsOf(kind).rows.get(key);
      const kept = config?.older.find((each) => each.version === version) ?? config;
      return configBytes(kept?.data ?? "");
    },
  );
  readonly serviceRecords: ServiceRecords = new ServiceRecords(
    this.#table(SERVICE_RECORDS),
    this.jobs,
  );
  readonly networks: Table<string, NetworkRecord> = this.#table(NETWORKS);
  readonly tasks: TaskTable = this.#taskTable();
  readonly timetables: Table<string, Timetable> = this.#table(TIMETABLES);
  readonly volumes: Table<string, VolumeRecord> = this.#table(VOLUMES);
  readonly dataOperations: Table<string, DataOperation> = this.#table(DATA_OPERATIONS);
  readonly keptData: Table<string, KeptData> = this.#table(KEPT_DATA);
  readonly backupTargets: Table<string, BackupTarget> = this.#table(BACKUP_TARGETS);
  readonly clones: Table<string, Clone> = this.#table(CLONES);
  readonly takeOvers: Table<string, TakeOver> = this.#table(TAKE_OVERS);
  readonly mirrorSets: Table<string, MirrorSet> = this.#table(MIRROR_SETS);
  readonly receivers: Table<string, Receiver> = this.#table(RECEIVERS);
  readonly repositories: Table<string, Repository> = this.#table(REPOSITORIES);
  readonly branches: Table<string, Branch> = this.#table(BRANCHES);
  readonly tokens: Table<string, Token> = this.#table(TOKENS);
  readonly addressCursors: Table<string, AddressCursor> = this.#table(ADDRESS_CURSORS);
  readonly formerAddresses: Table<string, FormerAddress> = this.#table(FORMER_ADDRESSES);
  readonly configs: Table<string, Config> = this.#table(CONFIGS);
  readonly secrets: Table<string, Config> = this.#table(SECRETS);
  readonly cachedOutcomes: Table<string, CachedOutcome> = this.#table(CACHED_OUTCOMES);
  /** The size of the content of all configs and secrets. Null if it is not computed yet. */
  #configsBytes: number | null = null;
  #mayHaveUnused = false;

  #table<Key, Row>(descriptor: TableDescriptor<Key, Row>): Table<Key, Row> {
    const table = new Table(descriptor, this.hash);
    this.#sections.push(table);
    return table;
  }

  #taskTable(): TaskTable {
    const table = new TaskTable();
    this.#sections.push(...taskSections(table));
    return table;
  }

  get data(): DataState {
    return {
      nodes: this.nodes.rows,
      jobs: this.jobs.rows,
      tasks: this.tasks.all,
      volumes: this.volumes.rows,
      dataOperations: this.dataOperations.rows,
      keptData: this.keptData.rows,
      backupTargets: this.backupTargets.rows,
      clones: this.clones.rows,
      takeOvers: this.takeOvers.rows,
      mirrorSets: this.mirrorSets.rows,
      dateOffsetMs: this.cluster.dateOffsetMs,
      featureLevel: this.cluster.featureLevel,
      deploymentOf: (job) => this.history.rows.get(job)?.deployment,
      tasksOfJob: (job) => this.tasks.ofJob(job),
      slotsOfJob: (job) => this.tasks.services(job),
    };
  }

  /** Returns a raft id that no node has ever had. */
  nextRaftId(): number {
    this.cluster.lastRaftId += 1;
    return this.cluster.lastRaftId;
  }

  /**
   * Sets the id and the join secret of the cluster. This happens when the cluster is founded or
   * recovered, or when the secret is replaced.
   */
  identify(clusterId: string, joinSecret: string, change: Change, message: string): void {
    this.cluster.clusterId = clusterId;
    this.cluster.joinSecret = joinSecret;
    this.cluster.membersIndex = change.index;
    this.hash.add(`cluster ${clusterId} ${joinSecret}`);
    change.events.push({ ...blank(change, "cluster"), message });
  }

  renewMemberSecret(memberSecret: string, change: Change): void {
    this.cluster.renewal = { memberSecret, index: change.index, atMs: change.timeMs };
    this.cluster.membersIndex = change.index;
    // The hash is no secret, so the secret stays out of it.
    this.hash.add(`member secret ${change.index}`);
    change.events.push({ ...blank(change, "cluster"), message: "the connection key was replaced" });
  }

  /**
   * Sets the feature level. `message` is the message of the event. It is null if the cluster is
   * being founded, which has its own event.
   */
  putFeatureLevel(level: number, change: Change, message: string | null): void {
    this.cluster.featureLevel = level;
    this.hash.add(`feature level ${level}`);
    if (message !== null) change.events.push({ ...blank(change, "cluster"), message });
  }

  putKeys(keys: NonNullable<ClusterRecord["keys"]>, change: Change, message: string): void {
    this.cluster.keys = keys;
    this.hash.add(`keys ${JSON.stringify(keys)}`);
    change.events.push({ ...blank(change, "cluster"), message });
  }

  putDegradedPolicy(policy: NonNullable<ClusterRecord["degradedPolicy"]>, change: Change): void {
    this.cluster.degradedPolicy = policy;
    this.hash.add(`degraded policy ${policy}`);
    const message = `degraded nodes are ${policy === "treat" ? "treated" : "only reported"}`;
    change.events.push({ ...blank(change, "cluster"), message });
  }

  releaseHold(change: Change, message: string): void {
    this.cluster.holdReleasedIndex = change.index;
    this.hash.add(`hold released ${change.index}`);
    change.events.push({ ...blank(change, "cluster"), message });
  }

  putNode(node: NodeRecord, change: Change, message: string): void {
    const old = this.nodes.rows.get(node.id);
    if (old !== undefined && old.raftId !== node.raftId) this.retiredRaftIds.put(old.raftId);
    this.nodes.put(node);
    this.cluster.membersIndex = change.index;
    const moved = old?.liveness !== node.liveness;
    change.events.push({
      ...blank(change, "node"),
      node: node.id,
      from: moved ? (old?.liveness ?? null) : null,
      to: moved ? node.liveness : null,
      swarm: nodeEvents(old === undefined ? "create" : "update", node, old),
      message,
    });
  }

  /**
   * Removes the record of a node. Another node can then get its name, but never its raft id. The
   * caller must also end the node's tasks.
   */
  removeNode(node: NodeRecord, change: Change, message: string): void {
    this.nodes.remove(node.id);
    this.retiredRaftIds.put(node.raftId);
    this.cluster.membersIndex = change.index;
    const swarm = nodeEvents("remove", node);
    const moved = { from: node.liveness, to: node.leaving ? "left" : "removed" };
    change.events.push({ ...blank(change, "node"), node: node.id, ...moved, message, swarm });
  }

  /** Finds a node by its name, which no other node has. */
  nodeNamed(name: string): NodeRecord | undefined {
    return this.nodes.rows.where(nameOfNode, name).at(-1);
  }

  /** Whether a version of a config or secret may have become unused since the previous call. */
  takeMayHaveUnused(): boolean {
    const is = this.#mayHaveUnused;
    this.#mayHaveUnused = false;
    return is;
  }

  /**
   * Stores a job. `message` is the message of the event, or null if the change needs no event. A
   * new version enters the history, with its stamp and the message as its cause. `service` is null
   * unless the change is about one service.
   */
  putJob(
    job: Job,
    change: Change,
    service: string | null,
    message: string | null,
    stamp?: Stamp,
  ): void {
    const old = this.jobs.rows.get(job.name);
    const { gone, come } = listChange(old?.spec.services ?? [], job.spec.services);
    const [before, after] = [
      { name: job.name, services: gone },
      { name: job.name, services: come },
    ];
    this.#dropTimetables(before, come);
    this.#mayHaveUnused ||=
      this.jobs.rows.hasAny(nameIfFiles, job.name) ||
      come.some(hasFiles) ||
      job.rollouts !== undefined ||
      this.serviceRecords.hasFiles(job.name);
    const { featureLevel } = this.cluster;
    const createdIndex =
      old === undefined && !predates(featureLevel, "created-index")
        ? change.index
        : old?.createdIndex;
    const dated = createdIndex === job.createdIndex ? job : { ...job, createdIndex };
    const confinement = job.confinement ?? old?.confinement;
    const confined = confinement ? { ...dated, confinement: narrowed(job, confinement) } : dated;
    const row = withKeptPorts(confined, old);
    const isPartial =
      old !== undefined && service !== null && !predates(featureLevel, "partial-hashes");
    this.jobs.put(row, isPartial ? hashedChange(old, row, service) : undefined);
    if (old !== undefined) passServicesOn(old.spec, job.spec);
    if (!predates(featureLevel, "former-addresses"))
      followAddresses(this.formerAddresses, before, after);
    const swarm = this.serviceRecords.follow(old, job, service, change);
    const cause = message?.replace(`version ${job.version} `, "") ?? "";
    const stamped = job.version === old?.version ? stamp : this.#withVariables(job, stamp, change);
    if (this.history.record(job, cause, stamped, change.by).some(hasFiles))
      this.#mayHaveUnused = true;
    for (const [first, last] of old === undefined ? [] : failedVersions(old, job, this.tasks))
      this.history.mark(job.name, first, last, true);
    this.jobChanges.add(job.name);
    for (const news of socketNews(before, after))
      change.events.push({ ...blank(change, "job"), ...news });
    if (message === null) return;
    change.events.push({ ...blank(change, "job"), job: job.name, service, message, swarm });
  }

  /** Puts the stamp's revision of the variables into effect, or else stamps the one in effect. */
  #withVariables({ name }: Job, stamp: Stamp | undefined, change: Change): Stamp | undefined {
    const secret = this.secrets.rows.get(jobSecretName("env", name));
    if (secret === undefined) return stamp;
    const variables = stamp?.variables ?? revisionOf(secret);
    const labels = { [REVISION_LABEL]: String(variables) };
    // The new version fails a change of variables that has read the old revision.
    if (variables !== revisionOf(secret))
      this.putConfig("secret", { ...secret, labels, version: secret.version + 1 }, change, null);
    return { ...stamp, variables };
  }

  removeJobSecret(kind: JobSecret, job: string, change: Change): void {
    const secret = this.secrets.rows.get(jobSecretName(kind, job));
    if (secret !== undefined) this.removeConfig("secret", secret, change);
  }

  /** Removes the record of a job that has no tasks. Another job can then get its name. */
  removeJob(job: Job, change: Change): void {
    this.#mayHaveUnused ||= job.spec.services.some(hasFiles);
    this.#dropTimetables(job.spec, []);
    this.jobs.remove(job.name);
    this.removeJobSecret("source", job.name, change);
    if (!predates(this.cluster.featureLevel, "former-addresses"))
      followAddresses(this.formerAddresses, job.spec, undefined);
    if (this.history.remove(job.name).some(hasFiles)) this.#mayHaveUnused = true;
    this.jobChanges.add(job.name);
    this.cluster.jobFloor = Math.max(this.cluster.jobFloor, job.version);
    const message = `its last version was ${job.version}`;
    change.events.push({ ...blank(change, "job"), job: job.name, to: "removed", message });
  }

  putDeployment(job: string, deployment: Deployment, change: Change, message: string | null): void {
    this.history.putDeployment(job, deployment);
    this.jobChanges.add(job);
    if (message !== null) change.events.push({ ...blank(change, "job"), job, message });
  }

  putTimetable(timetable: Timetable, change: Change, message: string): void {
    const { job, service } = timetable;
    this.timetables.put(timetable);
    this.jobChanges.add(job);
    change.events.push({ ...blank(change, "job"), job, service, message });
  }

  /** Removes the timetables of a job's services that have no schedule in `next`. */
  #dropTimetables({ name: job, services }: JobSpec, next: readonly ServiceSpec[]): void {
    for (const { name, schedule } of services) {
      if (schedule && !next.some((each) => each.name === name && each.schedule !== undefined))
        this.timetables.remove(timetableKey(job, name));
    }
  }

  putVolume(record: VolumeRecord, change: Change, message: string | null): void {
    this.volumes.put(record);
    // Live data must never count as kept data, which a user may prune.
    if (record.mirrorSet !== undefined) this.#clearPlaceInSet(record, record.mirrorSet);
    else if (this.keptData.rows.size > 0) this.clearPlace(record, record.node);
    if (record.anonymous !== undefined && this.keptData.rows.size > 0) {
      const key = keptKey({ ...record, generation: abandonedSince(record.anonymous.sinceMs) });
      const row = this.keptData.rows.get(key);
      if (row && setsOfParts(row)[0] === record.mirrorSet) this.keptData.remove(key);
    }
    if (message !== null) this.#volumeEvent(record, change, message);
  }

  /** Forgets the kept data in the volume's place on a node. */
  clearPlace(volume: VolumeId, node: NodeId): void {
    for (const row of keptInPlace(this.data, volume, node)) this.keptData.remove(keptKey(row));
  }

  #clearPlaceInSet({ name, anonymous }: VolumeRecord, set: string): void {
    for (const row of anonymous ? [] : this.keptData.rows.where(nameOfKept, name))
      if (isInPlace(row.generation) && setsOfParts(row).includes(set))
        this.keptData.remove(keptKey(row));
  }

  removeVolume(record: VolumeRecord, change: Change, message: string | null): void {
    this.volumes.remove(volumeKey(record.name, record.slot));
    if (message !== null) this.#volumeEvent(record, change, message);
  }

  #volumeEvent({ job, node }: VolumeRecord, change: Change, message: string): void {
    change.events.push({ ...blank(change, "job"), job, node, message });
  }

  /** The table of the configs or that of the secrets. */
  configsOf(kind: ConfigKind): Table<string, Config> {
    return kind === "config" ? this.configs : this.secrets;
  }

  /** Returns the size of the content of all configs and secrets, with their older versions. */
  configsBytes(): number {
    if (this.#configsBytes === null) {
      this.#configsBytes = 0;
      for (const table of [this.configs, this.secrets])
        for (const config of table.rows.values()) this.#configsBytes += bytesOf(config);
    }
    return this.#configsBytes;
  }

  /** `message` is the message of the event, or null if the change needs no event. */
  putConfig(kind: ConfigKind, config: Config, change: Change, message: string | null): void {
    const table = this.configsOf(kind);
    const { job } = config;
    const key = configKey(job, config.name);
    const old = table.rows.get(key);
    this.#mayHaveUnused ||= old !== undefined && config.older.length > old.older.length;
    const oldBytes = old === undefined ? 0 : bytesOf(old);
    this.#configsBytes = this.configsBytes() - oldBytes + bytesOf(config);
    table.put(config);
    if (message === null) return;
    const swarm = configEvents(kind, old, config);
    change.events.push({ ...blank(change, kind), job, config: config.name, message, swarm });
  }

  removeConfig(kind: ConfigKind, config: Config, change: Change): void {
    this.#configsBytes = this.configsBytes() - bytesOf(config);
    const { job } = config;
    this.configsOf(kind).remove(configKey(job, config.name));
    this.cluster.configFloor = Math.max(this.cluster.configFloor, config.version);
    const message = `removed at version ${config.version}`;
    const swarm = configEvents(kind, config, undefined);
    change.events.push({ ...blank(change, kind), job, config: config.name, message, swarm });
  }

  /**
   * Adds a task, or replaces its earlier record. `message` is the message of the event, or null if
   * the change needs no event.
   */
  putTask(task: Task, change: Change, message: TaskMessage | null): void {
    const from = this.tasks.all.get(task.id)?.state ?? null;
    this.#mayHaveUnused ||= from !== task.state && isTerminal(task.state) && hasFiles(task.spec);
    this.tasks.put(task);
    this.jobChanges.add(task.job);
    this.hash.add(hashedText(task));
    if (message === null) return;
    const moved = from !== task.state;
    change.events.push({
      ...blank(change, "task"),
      job: task.job,
      service: task.service,
      slot: slotName(task.job, task.service, task.slot),
      task: task.id,
      node: task.node,
      from: moved ? from : null,
      to: moved ? task.state : null,
      message,
    });
  }

  /**
   * Removes the record of an ended task. This causes no event, because nothing happens to the task
   * itself.
   */
  removeTask(task: Task, change: Change): void {
    this.#mayHaveUnused ||= hasFiles(task.spec);
    this.tasks.remove(task);
    this.jobChanges.add(task.job);
    if (task.node !== null) change.forgottenOn.push(task.node);
    this.hash.add(`forget ${task.id}`);
  }

  /**
   * Returns the state at this moment. Only the lists of rows are copied, because the rows
   * themselves never change.
   */
  freeze(): FrozenState {
    return {
      cluster: { ...this.cluster },
      hash: this.hash.digest(),
      sections: this.#sections.map((section) => section.freeze()),
    };
  }

  /**
   * Returns tables with the same rows, which can change without an effect on these. They store only
   * their own changes, so they are valid only until these change. They have no cached outcomes.
   */
  copy(): Tables {
    const copy = new Tables();
    copy.restoreCluster(this.cluster, this.hash.digest());
    for (const section of this.#sections.filter((each) => each !== this.cachedOutcomes)) {
      const twin = copy.section(section.name);
      if (section instanceof Table && twin instanceof Table) twin.copyFrom(section);
    }
    copy.tasks.copyFrom(this.tasks);
    copy.history.copySizeFrom(this.history);
    copy.#configsBytes = this.configsBytes();
    return copy;
  }

  /** Sets the values and the hash that a snapshot contains. */
  restoreCluster(cluster: ClusterRecord, hash: string): void {
    Object.assign(this.cluster, cluster);
    this.hash.restore(hash);
  }

  /** Returns the section with this name, or undefined if this version of orch does not know it. */
  section(name: string): Section | undefined {
    return this.#sections.find((section) => section.name === name);
  }
}

function nameOfNode({ name }: NodeRecord): readonly string[] {
  return [name];
}

function hasFiles(service: ServiceSpec): boolean {
  return storedFiles(service).length > 0;
}

const nameIfFiles = byService((service, job) => (hasFiles(service) ? [job] : []));

function bytesOf({ data, older }: Config): number {
  return older.reduce((sum, each) => sum + configBytes(each.data), configBytes(data));
}

/** An event that names nothing yet. */
export function blank(change: Change, type: StateEvent["type"]): StateEvent {
  const event: Changeable<StateEvent> = {
    index: change.index,
    nth: change.events.length + 1,
    timeMs: change.timeMs,
    type,
    job: null,
    service: null,
    slot: null,
    task: null,
    node: null,
    config: null,
    from: null,
    to: null,
    message: "",
  };
  // Every write passes here, and a spread would slow it down.
  if (change.by !== undefined) event.by = change.by;
  return event;
}
