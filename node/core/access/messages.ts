import type { Message } from "../../../consensus/message.ts";
import type { NodeMessage } from "../message.ts";

/** The role that the sender of a message must have, judged by the receiver's knowledge. */
export type Sender =
  /** A member, or a node that was removed a moment ago and may not know it yet. */
  | "anyone"
  | "member"
  /** A member that is not a worker. */
  | "full member"
  /** A node that holds the log: a voter or a standby. */
  | "holder"
  /** Only voters campaign, vote, lead and manage. */
  | "voter"
  /** The manager, as far as the receiver knows. */
  | "manager"
  /** The node to which the receiver sent its latest session request. */
  | "asked for the session"
  /** For replies: a node to which the receiver sent the original request. */
  | "asked by that request";

/** `removed` is what a member says when this node connects to it. */
export type IncomingMessage = NodeMessage | { readonly kind: "removed" };
type Kind = Exclude<IncomingMessage["kind"], "raft"> | Message["kind"];

/** The role that the sender of each kind of message needs. See decisions 0028 and 0118. */
export const SENDERS: Readonly<Record<Kind, Sender>> = {
  append: "voter",
  heartbeat: "voter",
  snapshot: "voter",
  "timeout-now": "voter",
  "pre-vote": "voter",
  "pre-vote-reply": "voter",
  vote: "voter",
  "vote-reply": "voter",
  "append-reply": "holder",
  "heartbeat-reply": "holder",
  "state-mark": "holder",
  "state-differs": "manager",

  // The receiver may not know yet that the sender holds the log.
  "disk-at": "full member",
  // A log holder ignores answers from nodes that it has not asked.
  "disk-seen": "full member",

  "session-open": "anyone",
  "session-beat": "anyone",
  "session-reports": "anyone",
  "session-update": "asked for the session",
  "session-refused": "asked for the session",
  "session-removed": "asked for the session",
  removed: "voter",
  "session-beat-reply": "asked for the session",
  "session-lease": "asked for the session",
  "session-reports-ack": "asked for the session",

  "edition-request": "member",
  // The receiver compares the list with the digest that it has from the manager.
  "edition-reply": "member",

  forward: "member",
  forwarded: "asked by that request",

  probe: "member",
  "probe-reply": "member",
  "probe-indirect": "member",
  "probe-indirect-reply": "member",
  alerts: "member",
  restarting: "member",
  // Only log holders send this message, but the receiver may not know yet that the sender holds the
  // log. So any full member may send it.
  undialable: "full member",
};
