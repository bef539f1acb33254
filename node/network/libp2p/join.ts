import type { Connection, Libp2p, PrivateKey } from "@libp2p/interface";
import { multiaddr } from "@multiformats/multiaddr";
import { type Fault, fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { nodeId, type NodeId } from "../../../state/ids.ts";
import { parsePeer } from "./address.ts";
import { ConnectionProtector, refusalFault } from "./connection-protector.ts";
import { decodeFault } from "./fault-wire.ts";
import { FrameInbox } from "./frame-inbox.ts";
import { FrameStream, hangUp, StreamLostError } from "./frame-stream.ts";
import { createJoiner, startHost } from "./host.ts";
import { dialLimitMs, LIMITS, type Limits } from "./network-limits.ts";
import { JOIN_FRAME, JOIN_PROTOCOL } from "./protocols.ts";
import type { JoinToken } from "./token.ts";

export interface JoinRequest {
  readonly key: PrivateKey;
  /** The address of a member: `host[:port]` or a multiaddr. */
  readonly peer: string;
  readonly token: JoinToken;
  readonly hello: Uint8Array;
  readonly signal: AbortSignal;
  /** How many earlier attempts at this address have run out of time. */
  readonly timeouts?: number;
}

export interface JoinAnswer {
  readonly server: NodeId;
  /**
   * The multiaddr at which `server` was dialled. It contains the host name if the user gave one.
   */
  readonly address: string;
  readonly answer: Uint8Array;
}

/**
 * Asks the node at `peer` to admit the node with this `key`, which has no network of its own yet.
 * Both ends prove the join secret. Throws OrchError with the code usage if `peer` is not the
 * address of another node. Other codes are too-large, unreachable, wrong-cluster, token-refused,
 * and the code with which the cluster refuses the node.
 */
export async function requestJoin(
  request: JoinRequest,
  limits: Limits = LIMITS,
): Promise<JoinAnswer> {
  const address = parsePeer(request.peer);
  if (address === null) {
    throw new OrchError(
      fault(
        "usage",
        `"${request.peer}" is not the address of a node`,
        "Use host, host:port (the default port is 7400) or a multiaddr.",
      ),
    );
  }
  if (request.hello.byteLength > limits.joinHelloBytes) {
    throw new OrchError(
      fault(
        "too-large",
        "This node cannot join, because its description is too long",
        "Use fewer or shorter labels.",
      ),
    );
  }
  request.signal.throwIfAborted();
  let refusal: Fault | null = null;
  const node = await createJoiner(
    request.key,
    joinProtector(request, limits, (r) => (refusal = r)),
    limits,
  );
  await startHost(node, []);
  try {
    const connection = await dial(node, address, request, limits, () => refusal);
    return { address, ...(await converse(connection, request, limits)) };
  } finally {
    for (const connection of node.getConnections()) hangUp(connection, "the join is over");
    await node.stop();
  }
}

/** The protector of a node that has a join token, but no cluster yet. */
export function joinProtector(
  { key, token }: Pick<JoinRequest, "key" | "token">,
  limits: Limits,
  onRefused: (reason: Fault) => void = () => {},
): ConnectionProtector {
  const { clusterId, secret: joinSecret, joinKey } = token;
  const credentials = { clusterId, raftId: null, joinSecret, joinKey, memberSecret: null };
  return new ConnectionProtector({
    key,
    limits,
    verifier: () => ({ credentials, isMember: () => false, isLost: false }),
    onRefused: (_by, refusal) => onRefused(refusalFault(refusal)),
  });
}

async function dial(
  node: Libp2p,
  address: string,
  request: JoinRequest,
  limits: Limits,
  refusal: () => Fault | null,
): Promise<Connection> {
  try {
    const late = AbortSignal.timeout(dialLimitMs(limits, request.timeouts ?? 0));
    return await node.dial(multiaddr(address), { signal: AbortSignal.any([request.signal, late]) });
  } catch (error) {
    request.signal.throwIfAborted();
    const reason = refusal();
    if (reason !== null) throw new OrchError(reason, error);
    const why = messageOf(error);
    if (why.includes("dial self")) {
      throw new OrchError(
        fault(
          "usage",
          `${request.peer} is this node itself`,
          "Name a node of the cluster that you want to join.",
        ),
        error,
      );
    }
    throw unreachable(request.peer, why, error);
  }
}

async function converse(
  connection: Connection,
  request: JoinRequest,
  limits: Limits,
): Promise<Omit<JoinAnswer, "address">> {
  const inbox = new FrameInbox();
  const signal = AbortSignal.any([
    request.signal,
    AbortSignal.timeout(limits.joinAnswerMs + limits.joinHelloMs),
  ]);
  try {
    const stream = await connection.newStream(JOIN_PROTOCOL, { signal });
    const frames = new FrameStream(stream, limits.joinAnswerBytes + 1, {
      onFrame: inbox.push,
      onClosed: inbox.fail,
    });
    await frames.write(JOIN_FRAME.hello, request.hello);
    const { type, payload } = await inbox.next(signal);
    if (type === JOIN_FRAME.fault) throw new OrchError(decodeFault(payload));
    if (type !== JOIN_FRAME.answer) throw new StreamLostError("the node sent an unexpected answer");
    return { server: nodeId(connection.remotePeer.toString()), answer: payload };
  } catch (error) {
    request.signal.throwIfAborted();
    if (error instanceof OrchError) throw error;
    throw unreachable(request.peer, messageOf(error), error);
  }
}

function unreachable(peer: string, why: string, cause: unknown): OrchError {
  return new OrchError(
    fault(
      "unreachable",
      `Cannot reach a node at ${peer}: ${why}`,
      "Check that a node of the cluster runs there and that its port (7400/tcp unless --listen says otherwise) is open. The address may also be wrong, even if `orch node init` printed it: orch cannot test what --advertise names.",
      { peer },
    ),
    cause,
  );
}
