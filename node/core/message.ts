import type { DataOrder, DataReport } from "../../state/data/records.ts";
import type { Message } from "../../consensus/message.ts";
import type { DiskPosition } from "../../consensus/wire.ts";
import type { Usage } from "../../runtime/engine.ts";
import type { AssignmentChange } from "../../runtime/worker/assignment.ts";
import type { NodeId } from "../../state/ids.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import type { OverlayUpdate } from "../../state/overlay/rows.ts";
import type { TaskReport } from "../../state/tasks/task.ts";
import type { Request, Response } from "./request.ts";
import type { KeyOrders } from "../../state/keys.ts";

/** A member as every node knows it: how to reach it, and its role in Raft. */
export interface Member {
  readonly id: NodeId;
  readonly raftId: number;
  readonly name: string;
  readonly addresses: readonly string[];
  /** Whether the node is a voter or a standby. */
  readonly holdsLog: boolean;
  /** Whether the node is a voter. Only voters can lead Raft and manage the cluster. */
  readonly votes: boolean;
  /** Set if the node is confined to its own tasks. Absent for a full member. */
  readonly isWorker?: true | undefined;
}

/** The answer to a node that has lost its cluster. The sender has proved the member secret. */
export interface KnownMembers {
  /** The log holders, the asker and the answering member: enough to find all others. */
  readonly members: readonly Member[];
  /** The log index at which this list was true. */
  readonly index: number;
}

/**
 * An observer can't reach its subject. Either the stream broke (`reset`), or the subject was silent
 * for too long (`silent`).
 */
export interface SentSuspicion {
  readonly subject: NodeId;
  readonly how: "reset" | "silent";
  /** For how long the observer had not reached the subject when it sent the message. */
  readonly ageMs: number;
}

/**
 * All messages between members. Any message may be lost, or arrive after later ones. The table in
 * `access/messages.ts` says which node may send which kind.
 */
export type NodeMessage =
  /** `disk`: the sender's disk position when it sent the message. */
  | {
      readonly kind: "raft";
      readonly clusterId: string;
      readonly disk: DiskPosition;
      readonly message: Message;
    }
  /**
   * The sender's disk position, and the position that the receiver last reported for that disk.
   * `takesPart`: whether the sender already takes part in Raft, or only asks what the receiver has
   * seen.
   */
  | {
      readonly kind: "disk-at";
      readonly raftId: number;
      readonly disk: DiskPosition;
      readonly recalled: DiskPosition | null;
      readonly takesPart: boolean;
    }
  /**
   * The last position of the receiver's disk that the sender has seen. `start`: the id of the start
   * in which the receiver asked.
   */
  | { readonly kind: "disk-seen"; readonly start: number; readonly seen: DiskPosition | null }
  /** The hash of a log holder's state at a log index. The manager compares it with its own. */
  | { readonly kind: "state-mark"; readonly index: number; readonly hash: string }
  /** The receiver's state at that index differs from that of the other nodes, so it must stop. */
  | { readonly kind: "state-differs"; readonly index: number }
  /** An observer checks whether the receiver is up. */
  | { readonly kind: "probe"; readonly n: number }
  | { readonly kind: "probe-reply"; readonly n: number }
  /** An observer that doesn't hear its subject asks the receiver to probe it. */
  | { readonly kind: "probe-indirect"; readonly n: number; readonly subject: NodeId }
  | { readonly kind: "probe-indirect-reply"; readonly n: number; readonly there: boolean }
  /** The sender's process ends now and starts again at once. The message goes to log holders. */
  | { readonly kind: "restarting" }
  /** Whether the sender, a log holder, fails to dial the receiver. */
  | { readonly kind: "undialable"; readonly undialable: boolean }
  /**
   * All current suspicions of the sender. The message goes to every log holder, and the suspicions
   * are valid for `validMs`.
   */
  | { readonly kind: "alerts"; readonly alerts: readonly SentSuspicion[]; readonly validMs: number }
  /**
   * A worker asks the manager to open a session. `session`: the number that the worker gives the
   * session, which is higher each time.
   */
  | {
      readonly kind: "session-open";
      readonly session: number;
      readonly raftId: number;
      readonly facts: NodeFacts;
      readonly reports: readonly TaskReport[];
      /**
       * The hash of the member list that the worker has from earlier sessions, even with other
       * managers. If it is empty, the manager sends the whole list, and no excerpts.
       */
      readonly members: string;
    }
  /**
   * The sender does not manage, or does not know the session. `manager`: the node that manages, as
   * far as the sender knows. The whole `Member` is here, because a worker that was away for long
   * may not know that node yet.
   */
  | { readonly kind: "session-refused"; readonly session: number; readonly manager: Member | null }
  /**
   * The receiver must stop, because it is no longer a member or was admitted again under another
   * raft id. `left`: whether it left on request.
   */
  | { readonly kind: "session-removed"; readonly session: number; readonly left: boolean }
  /** Asks for the edition with this hash. `base`: the hash of an edition that the sender has. */
  | { readonly kind: "edition-request"; readonly hash: string; readonly base: string | null }
  /** The edition, or its difference from the base. Null: the sender does not have it. */
  | { readonly kind: "edition-reply"; readonly hash: string; readonly members: MemberDelta | null }
  | AssignmentUpdate
  | {
      readonly kind: "session-beat";
      readonly session: number;
      readonly usage: Usage | null;
      /** The number of the last update that the worker has applied. */
      readonly seq: number;
      /** The number of the last update whose overlay rows are in the kernel. */
      readonly overlaySeq?: number | undefined;
      /** The latest report of each order that the worker has. Absent if there are none. */
      readonly data?: readonly DataReport[] | undefined;
      /** The number of the worker's request for a lease; null if it needs none. */
      readonly lease: number | null;
    }
  /**
   * Grants the request for a lease that has this number. The lease lasts for LEASE_MS from the time
   * of the request.
   */
  | { readonly kind: "session-lease"; readonly session: number; readonly lease: number }
  /**
   * `index`: the log index that the manager has applied. `timeMs` and `dateOffsetMs`: the cluster
   * clock and its date.
   */
  | {
      readonly kind: "session-beat-reply";
      readonly session: number;
      readonly index: number;
      readonly timeMs: number;
      readonly dateOffsetMs: number;
    }
  | {
      readonly kind: "session-reports";
      readonly session: number;
      readonly batch: number;
      readonly reports: readonly TaskReport[];
    }
  /** Acknowledges a batch of reports. The batch's changes, if any, are committed. */
  | { readonly kind: "session-reports-ack"; readonly session: number; readonly batch: number }
  /**
   * Forwards a user's request to the manager. `since`: the log index that the sender knew when it
   * first sent the request.
   */
  | {
      readonly kind: "forward";
      readonly id: number;
      readonly request: Request;
      readonly since: number;
    }
  | { readonly kind: "forwarded"; readonly id: number; readonly outcome: ForwardOutcome };

/** All members (`whole`), or what changed since an earlier list. */
export interface MemberDelta {
  readonly whole: boolean;
  readonly upsert: readonly Member[];
  readonly gone: readonly NodeId[];
  /**
   * Set if the manager has left out members that are not urgent for the receiver. `hash`: that of
   * the manager's list. `edition`: where the others are; null if there is no newer one yet.
   */
  readonly excerpt?: { readonly hash: string; readonly edition: Edition | null } | undefined;
}

/** Names a member list that nodes pass on to each other. */
export interface Edition {
  readonly hash: string;
  /** The SHA-256 of the list's JSON. Unlike the hash, it cannot be forged. */
  readonly digest: string;
}

/**
 * What the manager tells a worker, in the sections `tasks`, `overlay` and `members`. A worker
 * applies updates in order and without gaps. Only a full update may follow a gap.
 */
export interface AssignmentUpdate {
  readonly kind: "session-update";
  readonly session: number;
  readonly seq: number;
  readonly full: boolean;
  /** In a full update, all assignments. Otherwise their changes, or absent if there are none. */
  readonly tasks?: AssignmentChange | undefined;
  readonly overlay?: OverlayUpdate | undefined;
  /** All orders about data. Absent if they are unchanged, or if a full update has none. */
  readonly data?: readonly DataOrder[] | undefined;
  /** Set during a shutdown, once the manager has stopped moving this node's tasks. */
  readonly isHandedOver?: true | undefined;
  /** Tells the node to reboot its machine, if this is still the id of its boot. */
  readonly rebootOf?: string | undefined;
  /** Absent until the cluster replaces a key. */
  readonly keys?: KeyOrders | undefined;
  /** The log index that the manager has applied. */
  readonly index: number;
  /** The cluster's feature level. A node without the log learns it only from here. */
  readonly featureLevel: number;
  /** Empty for a worker. Like the next two, it counts only in an update with `members`. */
  readonly joinSecret: string;
  /** Only for a full member. */
  readonly memberSecret?: string | undefined;
  /** Only for a worker. */
  readonly memberKey?: string | undefined;
  /**
   * The changes of the member list; null if there are none. In a full update, they are relative to
   * the list that the worker had when it opened the session. Otherwise they are relative to the
   * last update with this section.
   */
  readonly members: MemberDelta | null;
}

/** The session messages that a worker sends. */
export type WorkerMessage = Extract<
  NodeMessage,
  { kind: "session-open" | "session-beat" | "session-reports" }
>;
/** The session messages that the manager sends. */
export type ManagerMessage = Exclude<Extract<NodeMessage, { session: number }>, WorkerMessage>;

export function isWorkerMessage(m: NodeMessage): m is WorkerMessage {
  return m.kind === "session-open" || m.kind === "session-beat" || m.kind === "session-reports";
}

export function isManagerMessage(m: NodeMessage): m is ManagerMessage {
  return m.kind.startsWith("session-") && !isWorkerMessage(m);
}

/** A user's request as it reaches the manager. */
export interface ForwardedRequest extends Omit<Extract<NodeMessage, { kind: "forward" }>, "kind"> {
  readonly from: NodeId;
}

export type ForwardOutcome =
  | { readonly kind: "answered"; readonly response: Response }
  /**
   * The sender has no answer, so the request has to be sent again. `manager`: the node that
   * manages, as far as the sender knows. `mayHaveApplied`: the write may have been done.
   */
  | {
      readonly kind: "try-again";
      readonly manager: NodeId | null;
      readonly mayHaveApplied: boolean;
    };

export function answered(id: number, response: Response): NodeMessage {
  return { kind: "forwarded", id, outcome: { kind: "answered", response } };
}

export function tryAgain(
  id: number,
  outcome: Omit<Extract<ForwardOutcome, { kind: "try-again" }>, "kind">,
): NodeMessage {
  return { kind: "forwarded", id, outcome: { kind: "try-again", ...outcome } };
}

/** The log index that an outcome reflects; 0 if it has none. */
export function indexOf(outcome: ForwardOutcome): number {
  const isOk = outcome.kind === "answered" && outcome.response.kind === "ok";
  return isOk ? outcome.response.index : 0;
}

/** What a node tells all others about itself, by gossip. */
export interface Digest {
  readonly usage: Usage;
  /** How many tasks on the node have not ended. */
  readonly tasks: number;
  readonly orchVersion: string;
  /** Rises with each digest of the node, so that an older one that arrives late is dropped. */
  readonly count: number;
}
