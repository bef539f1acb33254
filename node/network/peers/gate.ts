import { pollUntil } from "../../../io/waits.ts";
import { present } from "../../../lib/assert.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { type Callers, PEER_REQUESTS } from "../../core/access/peer-requests.ts";
import {
  EDITION_ANSWER_MS,
  EDITION_PATIENCE_MS,
  MEMBERS_MAX_MS,
  TICK_MS,
} from "../../core/timing.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Call } from "./request.ts";

/** How often the caller of a stream is checked while nothing flows. */
const RECHECK_MS = 1_000;
/** By then even a node that no neighbour helps has the edition of the member list. */
const EDITION_WAIT_MS = EDITION_PATIENCE_MS + MEMBERS_MAX_MS + EDITION_ANSWER_MS;

type Bytes = AsyncIterable<Uint8Array>;

/** A request as it arrives from `peer`. `origin` is the node for which the peer claims to relay. */
interface Arrival {
  readonly kind: string;
  readonly peer: NodeId;
  readonly origin: string | undefined;
  readonly signal: AbortSignal;
}

/** `checked` passes on the caller's input for as long as the caller has the right to ask. */
type Answer = (call: Call, checked: (input: Bytes) => Bytes) => Bytes | Iterable<Uint8Array>;

/** For an answer that would be wrong if it rested on an excerpt of the member list. */
export function membersPending(): OrchError {
  const message = "This node does not know all members of the cluster yet";
  return new OrchError(fault("overloaded", message, "Try again in a few seconds."));
}

/** Checks the callers of requests between nodes against the table in node/core/access/. */
export class Gate {
  readonly #local: Pick<LocalNode, "node">;

  constructor(local: Pick<LocalNode, "node">) {
    this.#local = local;
  }

  /** Yields the answer. Throws OrchError `forbidden` as soon as the caller has no right to it. */
  async *serve({ kind, peer, origin, signal }: Arrival, answer: Answer): Bytes {
    const [callers] = present(PEER_REQUESTS[kind], "a registered kind has a rule");
    const isRelayed = origin !== undefined && this.#local.node.memberList.isIn("full", peer);
    const from = isRelayed ? nodeId(origin) : peer;
    // A refusal is final, so it must not rest on an excerpt of the member list.
    const canJudge = (): boolean => {
      const { node } = this.#local;
      return !node.lacksMembers || node.memberList.knows(from) || signal.aborted;
    };
    if (!canJudge()) await pollUntil(canJudge, EDITION_WAIT_MS, TICK_MS);
    const refused = new AbortController();
    const check = (): AbortSignal => {
      if (refused.signal.aborted) return refused.signal;
      const refusal =
        this.#refusal(kind, from, callers) ??
        (isRelayed ? this.#refusal(kind, peer, "full-members") : null);
      if (refusal !== null) refused.abort(refusal);
      return refused.signal;
    };
    async function* checked(pieces: Bytes | Iterable<Uint8Array>): Bytes {
      for await (const piece of pieces) {
        check().throwIfAborted();
        yield piece;
      }
    }
    check().throwIfAborted();
    const timer = setInterval(check, RECHECK_MS).unref();
    try {
      yield* checked(answer({ from, signal: AbortSignal.any([signal, refused.signal]) }, checked));
    } finally {
      clearInterval(timer);
      // However the handler ends after the abort, the caller learns the true reason.
      refused.signal.throwIfAborted();
    }
  }

  #refusal(kind: string, node: NodeId, callers: Callers): OrchError | null {
    const { authority, memberList } = this.#local.node;
    if (authority.admits(node, callers)) return null;
    const member = memberList.find(node);
    const role = member?.isWorker === true ? "is a worker" : "holds no log";
    const reason = member === undefined ? "is not a member of the cluster" : role;
    const message = `Node ${node} may not send the request "${kind}", because it ${reason}`;
    return new OrchError(fault("forbidden", message, "", { node, request: kind }));
  }
}
