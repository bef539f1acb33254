import type { ScheduleView } from "./schedule-types.ts";
import type { DiskPressure } from "../../../state/nodes/disk-pressure.ts";
import type { Upgrade } from "../../../state/feature-level.ts";
import type { Origin } from "../../../state/jobs/job.ts";
import type { Reason } from "../../../state/tasks/reason.ts";
import type { JobSpec } from "../../../state/spec.ts";
import type { LossRuleView } from "./maintenance-types.ts";
import type { NodeOverlayView, TaskPortView } from "./overlay-types.ts";
import type { RolloutView } from "./rollout-types.ts";

/**
 * The data that the API returns and that `--json` prints. Programs depend on it, so add fields but
 * never rename any. Times are in ISO 8601 and UTC. The names of sizes and counts contain their
 * unit. Ids are opaque strings. A missing value is null.
 */

export interface ResourcesView {
  readonly cpuMilli: number;
  readonly memoryMib: number;
  readonly diskMib: number;
  readonly gpus: number;
}

/** A GPU or a generic resource. `id` is null for a resource that is only counted. */
export interface DeviceView {
  readonly kind: string;
  readonly id: string | null;
  readonly model: string | null;
  readonly units: number;
  readonly allocated: number;
}

export interface UsageView {
  readonly cpuMilli: number;
  readonly memoryMib: number;
  readonly diskMib: number;
  readonly load1: number;
  /**
   * The bytes received per second, smoothed, over all interfaces except loopback. Null if the
   * machine does not report them.
   */
  readonly networkRxBytesPerS: number | null;
  /** The bytes sent per second, measured in the same way. */
  readonly networkTxBytesPerS: number | null;
  /** How long ago the answering node received these figures. */
  readonly ageMs: number;
}

export interface SuspicionView {
  readonly node: string;
  readonly name: string;
  /** `reset`: the connection broke. `silent`: nothing arrives over it. */
  readonly how: "reset" | "silent";
  readonly forMs: number;
}

/**
 * A node. Some fields are null if the request had consistency=stale and the answering node holds no
 * log. Such a node knows only names, addresses, log holders and gossip.
 */
export interface NodeView {
  readonly id: string;
  readonly name: string;
  /**
   * The status of the node. If the answering node holds no log, it only knows its own connections:
   * `ready` means that it is connected to the node, `suspect` that it can't reach the node, and
   * null that it does not know.
   */
  readonly status: "ready" | "suspect" | "down" | "draining" | "cordoned" | "left" | null;
  readonly role: "voter" | "standby" | "member" | null;
  readonly holdsLog: boolean;
  readonly manager: boolean;
  /**
   * Whether other nodes can't connect to this one, for example because of NAT. Such a node does not
   * vote.
   */
  readonly undialable: boolean;
  readonly datacenter: string | null;
  readonly labels: Readonly<Record<string, string>> | null;
  readonly addresses: readonly string[];
  readonly publishAddress: string | null;
  readonly resources: ResourcesView | null;
  readonly allocated: ResourcesView | null;
  readonly devices: readonly DeviceView[] | null;
  readonly usage: UsageView | null;
  /**
   * The smoothed round trip time from the answering node to this node; null if the answering node
   * is not one of its observers.
   */
  readonly rttMs: number | null;
  /** The observers that can't reach this node, neither directly nor through others. */
  readonly suspectedBy: readonly SuspicionView[];
  /**
   * How many tasks are on the node. An answering node without the log knows this only from gossip.
   */
  readonly tasks: number | null;
  readonly version: string | null;
  readonly driver: string | null;
  /** The id that the node's Docker engine gave itself. Null if it is unknown or there is none. */
  readonly engineId: string | null;
  /**
   * When the node's Docker engine stopped answering. Null if it answers, or if the node has none.
   */
  readonly engineLostAt: string | null;
  /** Null if the node's disks have enough room, or if this is unknown. */
  readonly diskPressure: DiskPressure | null;
  readonly overlay: NodeOverlayView | null;
  readonly joinedAt: string | null;
}

export interface ServiceView {
  readonly name: string;
  readonly type: "service" | "system" | "batch" | "system-batch";
  readonly schedule?: ScheduleView | undefined;
  /** Only for a batch service: how many tasks have failed and are not tried again. */
  readonly failed?: number | undefined;
  /** How many batch tasks have an unknown outcome. Absent if there are none. */
  readonly unknown?: number | undefined;
  readonly image: string | null;
  readonly partition: "at-least-one" | "at-most-one";
  readonly whenLost: LossRuleView;
  readonly replicas: number;
  /** How many tasks run, without those that wait for their next attempt. */
  readonly running: number;
  /** How many running tasks passed their last health check or have no health check. */
  readonly healthy: number;
  /** How many tasks have done their work and need not run again. */
  readonly complete: number;
  /**
   * How many of these belong to a service that is no batch work, and that no other service waits
   * for to complete. Absent if there are none.
   */
  readonly ended?: number;
  /** How many tasks run an earlier version of the service, and will be replaced. */
  readonly outdated: number;
  readonly rollout?: RolloutView;
  /** How many tasks should run now; 0 for a stopped service. */
  readonly desired: number;
  /**
   * Why some tasks do not run, and which lost tasks may still run on nodes that are down. Empty if
   * there is nothing to report.
   */
  readonly message: string;
}

export interface JobView {
  readonly name: string;
  /** Where the present version came from; null if the client did not say it. */
  readonly origin: Origin | null;
  readonly version: number;
  readonly status:
    | "pending"
    | "running"
    | "degraded"
    | "complete"
    | "failed"
    | "stopped"
    | "removing";
  readonly services: readonly ServiceView[];
  readonly createdAt: string;
  readonly updatedAt: string;
}

export interface JobSpecView extends JobView {
  /** The services that the user has stopped. */
  readonly stopped: readonly string[];
  readonly spec: JobSpec;
  /** The contents of the job's own configs in base64url. Large ones are left out. */
  readonly configs: readonly { readonly name: string; readonly data: string }[];
}

/** Why the scheduler placed, stopped or did not place a task. `Reason` explains the codes. */
export type ReasonView =
  | Exclude<Reason, { readonly code: "mass-failure-hold" | "replacement-delay" }>
  | WithDate<"mass-failure-hold", string>
  | WithDate<"replacement-delay", string | null>;

/** The reason with this code, with a date in place of its time by the cluster clock. */
type WithDate<Code, Until> = Omit<Extract<Reason, { readonly code: Code }>, "untilMs"> & {
  readonly until: Until;
};

export interface TaskView {
  readonly id: string;
  readonly job: string;
  readonly service: string;
  /** `<job>.<service>.<n>` */
  readonly slot: string;
  readonly node: string | null;
  readonly nodeName: string | null;
  /** `unknown` if the task's engine does not answer, or if its outcome is unknown. */
  readonly state: string;
  readonly desired: "running" | "stopped";
  /** Null if the task has no health check. */
  readonly healthy: boolean | null;
  /**
   * Why the container does not run although the state is `running`. `restart`: it waits for its
   * next attempt. `order`: its engine or machine has stopped it, and it waits for the engine and
   * for services that it depends on. `unseen`: its node has just started. Null if it runs.
   */
  readonly pause: "restart" | "order" | "unseen" | null;
  readonly attempts: number;
  readonly image: string | null;
  /** The task's address in the overlay. */
  readonly address: string | null;
  readonly ports: readonly TaskPortView[];
  readonly devices: readonly Pick<DeviceView, "kind" | "id" | "units">[];
  readonly exitCode: number | null;
  readonly message: string;
  /**
   * The same reason as in `message`, in a form for programs. Null if the message does not come from
   * the scheduler.
   */
  readonly reason: ReasonView | null;
  readonly previous: string | null;
  readonly version: number;
  readonly createdAt: string;
  readonly startedAt: string | null;
  readonly finishedAt: string | null;
}

/** Where the data of one slot is. */
export interface VolumeView {
  /** `<job>_<volume>`, or `<job>:<path>` for a path of the machine. */
  readonly name: string;
  readonly slot: number;
  readonly job: string;
  readonly node: string;
  readonly nodeName: string;
  /** `removed`: the node is no longer a member. */
  readonly nodeStatus: "ready" | "down" | "leaving" | "removed";
  /** Whether the node's engine no longer has the volume. Release 0.1.0 does not say it. */
  readonly isMissing?: boolean | undefined;
  /** The tasks that use the data and have not ended. */
  readonly tasks: readonly string[];
  readonly createdAt: string;
}

/** A config or secret without its content. */
export interface ConfigView {
  readonly name: string;
  /** The job that it was submitted with, and that owns it; null if a user manages it. */
  readonly job: string | null;
  /**
   * Increases with each write. A name never has the same version twice, even if the config was
   * removed in between.
   */
  readonly version: number;
  readonly sizeBytes: number;
  readonly createdAt: string;
  readonly updatedAt: string;
  /** The log index of the last write. */
  readonly modifiedIndex: number;
}

export interface ConfigContentView extends ConfigView {
  /** The content in base64url without padding. */
  readonly data: string;
}

/** One line of the replicated task log. */
export interface EventView {
  readonly index: number;
  /** The position of the event within its log entry, counted from 1. */
  readonly nth: number;
  readonly time: string;
  /** What the line is about. Later versions may add types. */
  readonly type: "task" | "node" | "job" | "config" | "secret" | "cluster";
  readonly job: string | null;
  readonly service: string | null;
  readonly slot: string | null;
  readonly task: string | null;
  readonly node: string | null;
  /** The name of the config or secret that the event is about. */
  readonly config: string | null;
  /** The state before the event; null if the state did not change or there was none before. */
  readonly from: string | null;
  /** The state after the event; null if the state did not change. */
  readonly to: string | null;
  readonly message: string;
}

/**
 * The mass-failure hold: many nodes went down at once, so their tasks are not replaced for some
 * minutes.
 */
export interface MassFailureHoldView {
  /** How many of the nodes that went down at once are still down. */
  readonly down: number;
  /** How many nodes were up just before the mass failure began. */
  readonly nodes: number;
  /** How many tasks wait for the end of the hold. */
  readonly held: number;
  /** When the first of the failed nodes went down. */
  readonly since: string;
  /**
   * When the hold ends at the latest. It ends earlier if enough nodes return or an operator
   * releases it.
   */
  readonly until: string;
}

export interface ClusterView {
  readonly id: string;
  readonly manager: string | null;
  readonly term: number;
  readonly commitIndex: number;
  readonly voters: readonly string[];
  readonly standbys: readonly string[];
  readonly nodes: number;
  readonly nodesReady: number;
  readonly jobs: number;
  readonly tasksRunning: number;
  readonly tasksPending: number;
  /** Whether the manager reaches a majority of the voters. */
  readonly quorum: boolean;
  /** Null if there is no hold. */
  readonly massFailureHold: MassFailureHoldView | null;
  /** The state of the manager's copy of the log and of all other copies. */
  readonly log: LogView;
  readonly version: string;
  /** Null if no upgrade waits. Absent in a stale answer, and if the manager runs release 0.1.0. */
  readonly upgrade?: Upgrade | null | undefined;
}

/** The answer to a write. */
export interface WriteView {
  /**
   * The version of the job, config or secret after the write; null for other writes and for a
   * removal.
   */
  readonly version: number | null;
  /** Whether the write changed anything. Submitting the same file again does not. */
  readonly changed: boolean;
}

/** The answer to POST /v1/cluster/transfer. */
export interface TransferView {
  /** The id of the node that managed before. */
  readonly from: string;
  readonly manager: string;
  /** False if the requested node was already the manager. */
  readonly changed: boolean;
}

/** The answer to PUT /v1/jobs/{name}. */
export interface JobPutView extends WriteView {
  readonly name: string;
  /** Parts of the Compose file that have no effect and are harmless. */
  readonly warnings: readonly ProblemView[];
}

/**
 * A problem in a Compose file or request: an entry of `details.problems` in an error, or a warning.
 */
export interface ProblemView {
  readonly path: string;
  /** The name of the file; empty if the problem is not in a file. */
  readonly file: string;
  /** The line, counted from 1; 0 if the problem is not in a file. */
  readonly line: number;
  /** The column, counted from 1; 0 if the problem is not in a file. */
  readonly column: number;
  readonly message: string;
  readonly hint: string;
}

/** What a running task uses. */
export interface TaskStatsView {
  readonly task: string;
  readonly slot: string;
  readonly node: string | null;
  readonly nodeName: string | null;
  /** Null if the task could not be measured; `message` then says why. */
  readonly usage: TaskUsageView | null;
  readonly message: string;
}

/**
 * Totals since the task started, except for the memory figures. A field is null if the engine does
 * not measure it.
 */
export interface TaskUsageView {
  /** When the task was measured, to compare two answers. It is not a date. */
  readonly atMs: number;
  readonly cpuMs: number;
  readonly memoryBytes: number;
  /** The task's limit, or the memory of the machine if it has none. */
  readonly memoryLimitBytes: number;
  readonly networkRxBytes: number | null;
  readonly networkTxBytes: number | null;
  readonly blockReadBytes: number | null;
  readonly blockWriteBytes: number | null;
  readonly processes: number | null;
}

/** One line of a task's output. */
export interface LogLineView {
  readonly stream: "stdout" | "stderr";
  readonly time: string;
  /** Without the line end. */
  readonly text: string;
}

export interface TokenView {
  readonly token: string;
}

/** What a node knows about itself: the answer of /debug/raft and /readyz. */
export interface LocalView {
  /** The cluster's date, which may differ from that of this node's machine. */
  readonly date: string;
  readonly id: string;
  readonly name: string;
  readonly clusterId: string;
  /** The libp2p multiaddrs on which the node listens, without the peer id. */
  readonly addresses: readonly string[];
  readonly raftId: number;
  readonly role: "leader" | "follower" | "candidate" | "pre-candidate" | "learner" | "none";
  readonly term: number;
  readonly vote: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly lastIndex: number;
  readonly leader: number;
  readonly manager: string | null;
  /** The time since this process last heard from a manager; null if it never did. */
  readonly managerAgeMs: number | null;
  readonly voters: readonly number[];
  readonly learners: readonly number[];
  readonly log: LogView;
  readonly stateHash: string;
  readonly ready: boolean;
  readonly version: string;
}

/** The state of a node's copy of the log. */
export interface LogView {
  /**
   * The log no longer has the entries up to this index, because the snapshot contains their effect.
   */
  readonly baseIndex: number;
  /** How many entries the log has. */
  readonly entries: number;
  /** 0 if there is no snapshot. */
  readonly snapshotIndex: number;
  /**
   * When this process made or fetched the snapshot; null if the snapshot is older than the process.
   */
  readonly snapshotAt: string | null;
  readonly featureLevel: number;
  /** Node names, sorted by raft id. */
  readonly voters: readonly string[];
  /** The node to which leadership is being transferred. */
  readonly transferee: string | null;
  /** On the manager, all other log holders; elsewhere empty. */
  readonly followers: readonly FollowerView[];
}

export interface FollowerView {
  readonly raftId: number;
  readonly name: string;
  readonly votes: boolean;
  /** The last log index that the node is known to have. */
  readonly match: number;
  readonly state: "probe" | "replicate" | "snapshot";
  /** Whether the leader heard from the follower within the last election timeout. */
  readonly active: boolean;
}

/**
 * The answer of /healthz. Everyone on the machine may read it, so it has only what is needed to
 * join.
 */
export interface HealthView {
  readonly status: "ok";
  readonly id: string;
  readonly cluster: string;
  /** The libp2p multiaddrs on which the node listens, without the peer id. */
  readonly addresses: readonly string[];
}

export interface LoginPutView extends WriteView {
  /** Why the registry could not be asked. Null if it has accepted the login. */
  readonly unchecked: string | null;
}
