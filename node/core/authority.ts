import { decodeChange, isLogHolder, isVoter } from "../../consensus/membership.ts";
import type { Message } from "../../consensus/message.ts";
import type { NodeId } from "../../state/ids.ts";
import type { MemberList } from "./membership/member-list.ts";
import type { MemberSync } from "./membership/member-sync.ts";
import type { NodeMessage } from "./message.ts";
import type { Replica } from "./replica.ts";
import type { Requests } from "./requests.ts";
import type { SessionClient } from "./session-client.ts";

/** The role that the sender of a message must have, judged by the receiver's knowledge. */
type Sender =
  /** A member, or a node that was removed a moment ago and may not know it yet. */
  | "anyone"
  | "member"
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

/** A message, or a request that comes on a separate stream. */
export type IncomingMessage =
  | NodeMessage
  /** What a member says when this node connects to it. */
  | { readonly kind: "removed" }
  | { readonly kind: "snapshot-request" }
  /** A request for events, for the output of a task, or for a backup. */
  | { readonly kind: "stream-request" };
type Kind = Exclude<IncomingMessage["kind"], "raft"> | Message["kind"];

/** The role that the sender of each kind of message needs. Decision 0028 has the reasons. */
const SENDERS: Readonly<Record<Kind, Sender>> = {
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
  "snapshot-request": "holder",
  "state-mark": "holder",
  "state-differs": "manager",

  // The receiver may not know yet that the sender holds the log.
  "disk-at": "member",
  // A log holder ignores answers from nodes that it has not asked.
  "disk-seen": "member",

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

  forward: "member",
  forwarded: "asked by that request",
  "stream-request": "member",

  probe: "member",
  "probe-reply": "member",
  "probe-indirect": "member",
  "probe-indirect-reply": "member",
  alerts: "member",
  restarting: "member",
  // Only log holders send this message, but the receiver may not know yet that the sender holds the
  // log. So any member may send it.
  undialable: "member",
};

export interface AuthorityContext {
  readonly memberList: MemberList;
  readonly replica: Replica;
  readonly memberSync: MemberSync;
  readonly session: SessionClient;
  readonly requests: Requests;
  readonly manager: () => NodeId | null;
}

/** Decides whether a node may send a message, and counts the messages that are refused. */
export class Authority {
  readonly #context: AuthorityContext;
  #refused = 0;

  constructor(context: AuthorityContext) {
    this.#context = context;
  }

  /** How many messages this process has refused because of their senders. */
  get refused(): number {
    return this.#refused;
  }

  allows(from: NodeId, incoming: IncomingMessage): boolean {
    const kind = incoming.kind === "raft" ? incoming.message.kind : incoming.kind;
    const isAllowed = this.#is(SENDERS[kind], from, incoming);
    if (!isAllowed) this.#refused += 1;
    return isAllowed;
  }

  #is(sender: Sender, from: NodeId, incoming: IncomingMessage): boolean {
    const { memberList, memberSync, session, requests, manager } = this.#context;
    switch (sender) {
      case "anyone":
        return true;
      case "member":
        return memberList.isIn("all", from);
      case "holder": {
        const circle = memberSync.possibleVoters === "all" ? "all" : "holders";
        return memberList.isIn(circle, from) || this.#isCounted(from, isLogHolder);
      }
      case "voter":
        return (
          memberList.isIn(memberSync.possibleVoters, from) ||
          this.#isCounted(from, isVoter) ||
          this.#isMadeVoter(from)
        );
      case "manager":
        return from === manager();
      case "asked for the session":
        return from === session.asked;
      case "asked by that request":
        return incoming.kind === "forwarded" && requests.hasAsked(from, incoming.id);
    }
  }

  /**
   * Whether the other node has a role in this node's own Raft configuration. `counts` checks either
   * for log holders or for voters. A newer member list may say otherwise, but Raft may still need
   * the other node's answers to complete the next change of the configuration.
   */
  #isCounted(from: NodeId, counts: typeof isLogHolder): boolean {
    const { memberList, replica } = this.#context;
    const raftId = memberList.raftIdOf(from);
    return raftId !== undefined && !memberList.isWithoutLog && counts(replica.membership, raftId);
  }

  /**
   * Whether the other node becomes a voter in an entry that is not applied here yet. Other nodes
   * may have applied the entry already.
   */
  #isMadeVoter(from: NodeId): boolean {
    const { memberList, replica } = this.#context;
    const { raft } = replica;
    const raftId = memberList.raftIdOf(from);
    const changes = raft
      .entriesFrom(raft.appliedIndex + 1)
      .flatMap(({ kind, data }) => (kind === "conf" ? decodeChange(data).changes : []));
    return changes.some(({ op, id }) => op === "add-voter" && id === raftId);
  }
}
