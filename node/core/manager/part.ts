import type { Calendar } from "../../../scheduler/batch/timetable.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { Usage } from "../../../runtime/engine.ts";
import type { LostSince } from "../../../scheduler/replacement-delay.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { FailureDetector } from "../failure-detector/detector.ts";
import type { NodeMessage } from "../message.ts";
import type { ClusterClock } from "../cluster-clock.ts";
import type { AppliedEntry, Replica } from "../replica.ts";

/**
 * A part of the manager's work. When something happens, `Manager` calls the hook for it on one part
 * after the other. `Manager` also documents the order of the parts. A part implements only the
 * hooks that it needs.
 */
export interface ManagerPart {
  /** Called every TICK_MS, or later if this process stalled. */
  readonly tick?: (now: Millis) => void;
  /** Called when a log entry was applied. */
  readonly applied?: (entry: AppliedEntry, now: Millis) => void;
  /** Called when the connection to a peer broke. */
  readonly peerLost?: (peer: NodeId, now: Millis) => void;
  /** Called when this node no longer leads. Its proposals may still be committed. */
  readonly resign?: () => void;
}

export interface ManagerSettings {
  readonly orchVersion: string;
  readonly replaceAfterMs: number;
  readonly massFailurePercent: number;
  readonly calendar: Calendar;
  readonly newJoinSecret: () => string;
  readonly memberKeyOf: (memberSecret: string) => string;
}

/** What the manager gets from its node. */
export interface ManagerContext {
  readonly self: NodeId;
  readonly replica: Replica;
  readonly clock: ClusterClock;
  readonly settings: ManagerSettings;
  /**
   * The failure detector of this node. It has observed other nodes since before this node became
   * the manager.
   */
  readonly detector: FailureDetector;
  /** By the cluster clock. */
  readonly lostSince: LostSince;
  readonly gossipedUsage: (node: NodeId) => { readonly usage: Usage; readonly atMs: Millis } | null;
  readonly send: (to: NodeId, message: NodeMessage) => void;
  /** Writes a line to the operator's log. */
  readonly note: (text: string) => void;
}
