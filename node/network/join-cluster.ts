import type { PrivateKey } from "@libp2p/interface";
import { faultOf } from "../../lib/errors.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import type { Identity } from "../core/ports/disk.ts";
import { encodeHello, identityFrom } from "./admission.ts";
import { requestJoin } from "./libp2p/join.ts";
import { nodeIdOf } from "./libp2p/identity.ts";
import type { JoinToken } from "./libp2p/token.ts";

/** How long one member may take to admit a node. */
const JOIN_MS = 60_000;

/**
 * An attempt that fails after this long has run out of time, and was not refused. A slow machine
 * then often succeeds with a later one, because it has compiled the code in the meantime.
 */
const SLOW_MS = 1_500;
const ROUNDS = 6;
/** Each round is more patient than the last, so an address gets no further one after this time. */
const PATIENCE_MS = 60_000;

/** A node that wants to join a cluster. */
export interface Newcomer {
  readonly key: PrivateKey;
  readonly facts: NodeFacts;
}

/**
 * Asks the first reachable member in `addresses` to admit a node. Returns the node's new identity.
 * Asks a member again if it was too slow. Throws OrchError.
 */
export async function joinCluster(
  addresses: readonly string[],
  token: JoinToken,
  { key, facts }: Newcomer,
): Promise<Identity> {
  let failure: unknown;
  const attempts = addresses.map((peer) => ({ peer, round: 1, spentMs: 0 }));
  for (const { peer, round, spentMs } of attempts) {
    const beganMs = performance.now();
    try {
      const signal = AbortSignal.timeout(JOIN_MS);
      const hello = encodeHello(facts);
      const request = { key, peer, token, hello, signal, timeouts: round - 1 };
      const { answer, server, address } = await requestJoin(request);
      return identityFrom(nodeIdOf(key), answer, token.secret, { id: server, address });
    } catch (error) {
      // Try the next address only if no node was reached at this one, or only a worker.
      if (!["unreachable", "forbidden"].includes(faultOf(error).code)) throw error;
      failure = error;
      const tookMs = performance.now() - beganMs;
      if (tookMs >= SLOW_MS && round < ROUNDS && spentMs + tookMs < PATIENCE_MS)
        attempts.push({ peer, round: round + 1, spentMs: spentMs + tookMs });
    }
  }
  throw failure;
}
