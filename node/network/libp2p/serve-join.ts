import type { Connection, Stream } from "@libp2p/interface";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { NetworkHandlers } from "../../core/ports/network.ts";
import type { Proven } from "./connection-proof.ts";
import type { Counters } from "./counters.ts";
import { encodeFault } from "./fault-wire.ts";
import { FrameInbox } from "./frame-inbox.ts";
import { BadFrameError, FrameStream, hangUp, StreamLostError } from "./frame-stream.ts";
import type { Limits } from "./network-limits.ts";
import { JOIN_FRAME } from "./protocols.ts";

export interface JoinServer {
  readonly limits: Limits;
  readonly counters: Counters;
  readonly onJoin: NetworkHandlers["onJoin"];
}

/**
 * Answers one node that wants to join, then ends its connection, because gossip does not work on a
 * connection that was opened before the node became a member. Never rejects.
 */
export async function serveJoin(
  stream: Stream,
  connection: Connection,
  proven: Proven | undefined,
  server: JoinServer,
): Promise<void> {
  const { limits, counters } = server;
  const inbox = new FrameInbox();
  const ended = Promise.withResolvers<void>();
  const frames = new FrameStream(stream, limits.joinHelloBytes + 1, {
    onFrame: inbox.push,
    onClosed: (reason) => {
      inbox.fail(reason);
      ended.resolve();
    },
  });
  const reply = (type: number, payload: Uint8Array): void =>
    void frames.write(type, payload).catch(() => {});
  try {
    const hello = await inbox.next(AbortSignal.timeout(limits.joinHelloMs));
    // If the node has not proved the current join secret, it must have connected as a member, and a
    // member need not join.
    const joinSecret = proven?.joinSecret ?? null;
    if (hello.type !== JOIN_FRAME.hello || proven === undefined || joinSecret === null)
      throw new BadFrameError("not a join");
    const source = connection.remoteAddr.toString();
    const role = proven.joinsAsWorker ? "worker" : "member";
    const asked = server.onJoin(proven.node, hello.payload, joinSecret, source, role);
    reply(JOIN_FRAME.answer, await inTime(asked, limits));
  } catch (error) {
    if (error instanceof OrchError) reply(JOIN_FRAME.fault, encodeFault(error.fault));
    else {
      counters.nonMembersRefused++;
      frames.abort(new StreamLostError("not a join"));
    }
  }
  // The joining node closes the connection when it has read the answer. Wait for that, but not
  // longer than `joinHelloMs`.
  const timer = setTimeout(ended.resolve, limits.joinHelloMs);
  await ended.promise;
  clearTimeout(timer);
  hangUp(connection, "the join is over");
}

/**
 * Resolves to the core's answer. Throws OrchError if the core refuses, or if the answer takes too
 * long.
 */
async function inTime(answer: Promise<Uint8Array>, limits: Limits): Promise<Uint8Array> {
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    late.reject(
      new OrchError(
        fault(
          "unknown",
          "The cluster did not answer the join in time",
          "Try again. Joining twice does no harm.",
        ),
      ),
    );
  }, limits.joinAnswerMs);
  try {
    const bytes = await Promise.race([answer, late.promise]);
    if (bytes.byteLength > limits.joinAnswerBytes) {
      throw new OrchError(
        fault(
          "too-large",
          "The answer to a join is too large",
          "This is a bug in orch. Please report it.",
        ),
      );
    }
    return bytes;
  } catch (error) {
    throw new OrchError(faultOf(error), error);
  } finally {
    clearTimeout(timer);
  }
}
