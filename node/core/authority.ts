import { decodeChange, isLogHolder, isVoter } from "../../consensus/membership.ts";
import type { NodeId } from "../../state/ids.ts";
import { type IncomingMessage, type Sender, SENDERS } from "./access/messages.ts";
import type { Callers } from "./access/peer-requests.ts";
import type { MemberList } from "./membership/member-list.ts";
import type { MemberSync } from "./membership/member-sync.ts";
import type { Replica } from "./replica.ts";
import type { Requests } from "./requests.ts";
import type { SessionClient } from "./session-client.ts";

const CALLERS: Readonly<Record<Callers, Sender>> = {
  "log-holders": "holder",
  "full-members": "full member",
  members: "member",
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

  /** Whether the node is one of the callers of a request between nodes. */
  admits(from: NodeId, callers: Callers): boolean {
    const isAllowed = this.#is(CALLERS[callers], from);
    if (!isAllowed) this.#refused += 1;
    return isAllowed;
  }

  #is(sender: Sender, from: NodeId, incoming?: IncomingMessage): boolean {
    const { memberList, memberSync, session, requests, manager } = this.#context;
    // This node's log may be older than its list, and still count a demoted node.
    const isWorker = memberList.find(from)?.isWorker === true;
    switch (sender) {
      case "anyone":
        return true;
      case "member":
        return memberList.isIn("all", from);
      case "full member":
        return memberList.isIn("full", from);
      case "holder": {
        const circle = memberSync.isLost ? "full" : "holders";
        return !isWorker && (memberList.isIn(circle, from) || this.#isCounted(from, isLogHolder));
      }
      case "voter":
        return (
          !isWorker &&
          (memberList.isIn(memberSync.possibleVoters, from) ||
            this.#isCounted(from, isVoter) ||
            this.#isMadeVoter(from))
        );
      case "manager":
        return from === manager();
      case "asked for the session":
        return from === session.asked;
      case "asked by that request":
        return incoming?.kind === "forwarded" && requests.hasAsked(from, incoming.id);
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
