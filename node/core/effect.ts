import type { Answers } from "../../state/ingress/answers.ts";
import type { Tallies } from "../../state/jobs/canary.ts";
import type { DataOrder, DataReport } from "../../state/data/records.ts";
import type { DomainView, FailoverView, PageView, ProxyView } from "../../contract/ingress.ts";
import type { Fault } from "../../lib/errors.ts";
import type {
  ContainerStatus,
  EngineStep,
  OtherContainer,
  StepOutcome,
  Usage,
} from "../../runtime/engine.ts";
import type { SnapshotId, SnapshotMeta } from "../../consensus/snapshot.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId, TaskId } from "../../state/ids.ts";
import type { LeaseGuard } from "../../runtime/worker/lease.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import type { OverlayChange } from "../../state/overlay/rows.ts";
import type { StateEvent } from "../../state/outcome.ts";
import type { DiskWrite, HeldSecrets } from "./ports/disk.ts";
import type { Digest, KnownMembers, Member, NodeMessage } from "./message.ts";
import type { Request, Response } from "./request.ts";
import type { CommandOf } from "../../state/command.ts";
import type { MachineSample } from "./vitals/machine-meter.ts";

/** The facts about a machine that can change while its node runs. */
export type ChangingFacts = Partial<
  Pick<
    NodeFacts,
    | "bootId"
    | "isShuttingDown"
    | "addresses"
    | "drivers"
    | "engineId"
    | "engineVersion"
    | "volumes"
    | "composeProjects"
    | "diskPressure"
    | "oomKill"
    | "firewall"
    | "engineBindings"
    | "overlay"
  >
>;

/** What the manager's ingress has found. The routes reflect the log up to `index`. */
export interface IngressReport {
  readonly index: number;
  readonly proxies: readonly ProxyView[];
  readonly routes: readonly DomainView[];
  readonly failover?: FailoverView;
  readonly page?: PageView;
  readonly tallies?: Tallies;
  readonly probes?: Answers["probes"];
}

/** Everything that can happen to a node. */
export type NodeInput =
  /** TICK_MS have passed, or more if the process stalled. After a stall there is only one tick. */
  | { readonly kind: "tick" }
  | { readonly kind: "message"; readonly from: NodeId; readonly message: NodeMessage }
  /** A disk write is durable. Writes complete in order. */
  | { readonly kind: "persisted"; readonly write: number }
  | { readonly kind: "ingress-surveyed"; readonly report: IngressReport }
  /** It is proposed only if this node manages, because no other node may have the key yet. */
  | { readonly kind: "sealing-step"; readonly command: CommandOf<"sealing-step"> }
  | { readonly kind: "peer-up"; readonly peer: NodeId }
  /** The connection to a peer broke. That does not prove that the peer is down. */
  | { readonly kind: "peer-lost"; readonly peer: NodeId }
  /**
   * A peer says that an older process runs with this node's key at `address`, so this node is a
   * copy.
   */
  | { readonly kind: "copy"; readonly by: NodeId; readonly address: string }
  /**
   * Whether this node can dial a peer, which may be behind NAT. A peer counts as dialable until
   * this input says otherwise.
   */
  | { readonly kind: "dialable"; readonly peer: NodeId; readonly dialable: boolean }
  | {
      readonly kind: "request";
      readonly id: number;
      readonly request: Request;
      readonly timeoutMs: number;
    }
  /**
   * All containers of orch on this machine's engines. This input comes once at the start, and
   * whenever the engine is available again.
   */
  | {
      readonly kind: "engine-listed";
      readonly statuses: readonly ContainerStatus[];
      readonly others: readonly OtherContainer[];
    }
  | { readonly kind: "container"; readonly status: ContainerStatus }
  /** How far the pull is for which a create waits. */
  | { readonly kind: "pulling"; readonly task: TaskId; readonly text: string }
  | {
      readonly kind: "step-done";
      readonly task: TaskId;
      readonly step: EngineStep["kind"];
      readonly outcome: StepOutcome;
    }
  /** The snapshot that a `save-snapshot` effect asked for is durable. */
  | { readonly kind: "snapshot-saved"; readonly meta: SnapshotMeta }
  /**
   * The snapshot that a `fetch-snapshot` effect asked for is complete and durable. `state`: its
   * content, which the node may change from now on.
   */
  | {
      readonly kind: "snapshot-fetched";
      readonly meta: SnapshotMeta;
      readonly state: ClusterState;
    }
  /** The node is about to end, so another voter should lead. */
  | { readonly kind: "transfer" }
  /** The node is about to end, and will start again at once. */
  | { readonly kind: "restarting" }
  | { readonly kind: "usage"; readonly usage: Usage }
  | { readonly kind: "vitals"; readonly sample: MachineSample }
  | { readonly kind: "gossip"; readonly from: NodeId; readonly digest: Digest }
  /**
   * The machine's date was set. `leadMs`: how far it is ahead of the node's own clock; null if the
   * machine does not know the date.
   */
  | { readonly kind: "date-set"; readonly leadMs: number | null }
  /** Facts about this machine have changed, or may have. */
  | { readonly kind: "new-facts"; readonly facts: ChangingFacts }
  /**
   * An unknown node has proved that it is a member, and has sent the member list. This input comes
   * only after a `find-cluster` effect.
   */
  | { readonly kind: "known-members"; readonly by: NodeId; readonly knownMembers: KnownMembers }
  /** A member has proved its identity and says that this node was removed from the cluster. */
  | { readonly kind: "removed"; readonly by: NodeId }
  /** The kernel and the name server have all `overlay` effects up to this revision. */
  | { readonly kind: "overlay-applied"; readonly revision: number }
  /** An order of the last `data-orders` effect has made progress, or has ended. */
  | { readonly kind: "data-report"; readonly report: DataReport }
  /** Continue the work that a `yield` effect interrupted. */
  | { readonly kind: "resume" };

/**
 * Everything that a node can ask for. Effects are performed in order, but `persist` may complete
 * after later ones.
 */
export type Effect =
  | { readonly kind: "persist"; readonly write: number; readonly data: DiskWrite }
  | { readonly kind: "send"; readonly to: NodeId; readonly message: NodeMessage }
  | { readonly kind: "reply"; readonly id: number; readonly response: Response }
  | { readonly kind: "engine"; readonly step: EngineStep }
  /**
   * The tasks that run under this node's lease, and when the lease ends. The lease watchdog ends
   * these tasks if the lease expires while this process is not running. So the watchdog must know
   * each task before the task starts.
   */
  | ({ readonly kind: "lease" } & LeaseGuard)
  /**
   * The members, which of them to stay connected with (`connect`), and the secrets that this
   * node has.
   */
  | {
      readonly kind: "members";
      readonly members: readonly Member[];
      readonly connect: readonly Member[];
      readonly secrets: HeldSecrets;
    }
  /**
   * Whether to ask unknown nodes that connect for the member list. The network must know this
   * beforehand, because it closes the connection of an unknown node before the core could answer.
   */
  | { readonly kind: "find-cluster"; readonly on: boolean }
  /**
   * Rows of the overlay have changed. `full`: all other rows are gone. The effect comes before the
   * engine steps that need its rows. `revision` grows while the process runs.
   */
  | {
      readonly kind: "overlay";
      readonly revision: number;
      readonly full: boolean;
      readonly change: OverlayChange;
    }
  /**
   * All orders about data. Begin those with a new id, and abort those that are gone. Orders with a
   * part in common must not overlap, so a new one waits until the aborted one has ended.
   */
  | {
      readonly kind: "data-orders";
      readonly orders: readonly DataOrder[];
      /** The further, standing orders. Later inputs change this map. */
      readonly watches: ReadonlyMap<string, DataOrder>;
    }
  /** New lines of the task log, for clients that watch it. */
  | { readonly kind: "events"; readonly events: readonly StateEvent[] }
  | { readonly kind: "gossip"; readonly digest: Digest }
  /**
   * Write a snapshot to the disk. Each chunk is made when it is taken from `chunks`. The node can
   * handle inputs between two chunks.
   */
  | {
      readonly kind: "save-snapshot";
      readonly meta: SnapshotMeta;
      readonly chunks: Iterable<Uint8Array>;
    }
  /**
   * Fetch a snapshot from another node. This effect is repeated until the snapshot is here, so
   * ignore it while a fetch is under way.
   */
  | { readonly kind: "fetch-snapshot"; readonly from: NodeId; readonly id: SnapshotId }
  /** A line for the operator's log: see operator-log.ts. */
  | { readonly kind: "note"; readonly text: string }
  /** There is more work than one call should do. Send the input `resume` soon. */
  | { readonly kind: "yield" }
  /** Ask the machine for an orderly reboot. */
  | { readonly kind: "reboot" }
  /** This node has left the cluster on request: end the process normally. */
  | { readonly kind: "left" }
  /** This node can't continue: end the process with the fault. */
  | { readonly kind: "stop"; readonly fault: Fault };
