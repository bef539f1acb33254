import type { Connection, Stream } from "@libp2p/interface";
import { noteGarbage } from "../../../io/garbage.ts";
import { fault, faultOf, messageOf, OrchError } from "../../../lib/errors.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { NetworkHandlers } from "../../core/ports/network.ts";
import type { Counters } from "./counters.ts";
import { decodeFault, encodeFault } from "./fault-wire.ts";
import { FrameInbox } from "./frame-inbox.ts";
import { BadFrameError, FrameStream, StreamLostError } from "./frame-stream.ts";
import type { Limits } from "./network-limits.ts";
import { BULK_FRAME, BULK_PROTOCOL, CHANNEL_PROTOCOL } from "./protocols.ts";

/**
 * Answers one request of a peer, on a bulk stream or on a channel. Never rejects. `closing` aborts
 * when this node shuts down.
 */
export async function serveBulk(
  stream: Stream,
  from: NodeId,
  answer: NetworkHandlers["onChannel"],
  closing: AbortSignal,
  limits: Limits,
  counters: Counters,
): Promise<void> {
  const gone = new AbortController();
  const inbox = new FrameInbox();
  const frames = new FrameStream(stream, limits.bulkRequestBytes + 1, {
    onFrame: inbox.push,
    onClosed: (reason) => {
      if (reason instanceof BadFrameError) counters.badFrames++;
      inbox.fail(reason);
      gone.abort(reason);
    },
    onBytes: (count) => {
      counters.bytesIn += count;
    },
  });
  const onClosing = (): void => frames.abort(new StreamLostError("this node is shutting down"));
  closing.addEventListener("abort", onClosing, { once: true });
  try {
    const request = await inbox.next(AbortSignal.timeout(limits.helloMs));
    if (request.type !== BULK_FRAME.request)
      throw new BadFrameError("a bulk stream begins with a request");
    const input = inputsOf(inbox, gone.signal);
    for await (const chunk of answer(from, request.payload, input, gone.signal)) {
      gone.signal.throwIfAborted();
      for (let at = 0; at < chunk.byteLength; at += limits.bulkChunkBytes) {
        const piece = chunk.subarray(at, at + limits.bulkChunkBytes);
        counters.bytesOut += piece.byteLength;
        noteGarbage(piece.byteLength);
        await frames.write(BULK_FRAME.chunk, piece);
      }
    }
    await frames.write(BULK_FRAME.end, new Uint8Array());
  } catch (error) {
    if (error instanceof BadFrameError) frames.abort(error);
    else await frames.write(BULK_FRAME.fault, encodeFault(faultOf(error))).catch(() => {});
  } finally {
    closing.removeEventListener("abort", onClosing);
  }
  // Do not end the stream here, because data that is still on its way would be lost. The reader
  // ends it when it has read the last frame.
}

async function* inputsOf(inbox: FrameInbox, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  for (;;) {
    const { type, payload } = await inbox.next(signal);
    if (type !== BULK_FRAME.input) throw new BadFrameError(`an unexpected frame of type ${type}`);
    yield payload;
  }
}

/** How many answers are being read from each peer. */
export type BulkCounts = Map<NodeId, number>;

/** A request to a peer. `input` is null for a bulk stream, which goes in one direction. */
export interface BulkCall {
  readonly request: Uint8Array;
  readonly input: AsyncIterable<Uint8Array> | null;
}

/**
 * Reads the chunks of one answer. If the caller leaves the loop early, or `signal` aborts, the
 * stream ends at both ends. Throws the error of the peer's handler. Also throws unreachable if the
 * connection to the peer fails, and overloaded if too many answers are being read from that peer
 * already.
 */
export async function* readBulk(
  to: NodeId,
  connect: (signal: AbortSignal) => Promise<Connection>,
  call: BulkCall,
  signal: AbortSignal,
  counts: BulkCounts,
  limits: Limits,
  counters: Counters,
): AsyncGenerator<Uint8Array> {
  signal.throwIfAborted();
  const running = counts.get(to) ?? 0;
  // Check the limit at this end. The peer has a limit too, but it would accept the stream and then
  // reset it without a reason.
  const most = call.input === null ? limits.bulkStreamsPerPeer : limits.channelsPerPeer;
  if (running >= most) {
    throw new OrchError(
      fault(
        "overloaded",
        `Too many transfers from node ${to} run at once`,
        "Try again when one of them has ended.",
        { node: to },
      ),
    );
  }
  counts.set(to, running + 1);
  try {
    const protocol = call.input === null ? BULK_PROTOCOL : CHANNEL_PROTOCOL;
    const stream = await openBulk(to, connect, signal, protocol, 2 * most, limits);
    yield* readStream(to, stream, call, signal, limits, counters);
  } finally {
    const left = (counts.get(to) ?? 1) - 1;
    if (left > 0) counts.set(to, left);
    else counts.delete(to);
  }
}

async function* readStream(
  to: NodeId,
  stream: Stream,
  { request, input }: BulkCall,
  signal: AbortSignal,
  limits: Limits,
  counters: Counters,
): AsyncGenerator<Uint8Array> {
  const inbox = new FrameInbox();
  const frames = new FrameStream(stream, Math.max(limits.bulkChunkBytes + 1, 64 << 10), {
    onFrame: inbox.push,
    onClosed: (reason) => {
      if (reason instanceof BadFrameError) counters.badFrames++;
      inbox.fail(reason);
    },
    onBytes: (count) => {
      counters.bytesIn += count;
    },
  });
  const onAbort = (): void => frames.abort(new StreamLostError("no longer wanted"));
  signal.addEventListener("abort", onAbort, { once: true });
  try {
    counters.bytesOut += request.byteLength;
    await frames.write(BULK_FRAME.request, request);
    for (let hasBegun = input === null; ;) {
      const { type, payload } = await inbox.next(signal);
      if (type === BULK_FRAME.end) return;
      if (type === BULK_FRAME.fault) throw new OrchError(decodeFault(payload));
      if (type !== BULK_FRAME.chunk) throw new BadFrameError(`an unexpected frame of type ${type}`);
      if (!hasBegun && input !== null) void sendAll(input, frames, counters);
      hasBegun = true;
      noteGarbage(payload.byteLength);
      yield payload;
    }
  } catch (error) {
    signal.throwIfAborted();
    throw error instanceof OrchError ? error : lost(to, error);
  } finally {
    signal.removeEventListener("abort", onAbort);
    frames.abort(new StreamLostError("done"));
  }
}

/** Sends the client's messages as fast as the peer takes them. Never rejects. */
async function sendAll(
  input: AsyncIterable<Uint8Array>,
  frames: FrameStream,
  counters: Counters,
): Promise<void> {
  try {
    for await (const message of input) {
      counters.bytesOut += message.byteLength;
      await frames.write(BULK_FRAME.input, message);
    }
  } catch (error) {
    // If the client is gone, its remote command must be told.
    frames.abort(error instanceof Error ? error : new StreamLostError(String(error)));
  }
}

async function openBulk(
  to: NodeId,
  connect: (signal: AbortSignal) => Promise<Connection>,
  signal: AbortSignal,
  protocol: string,
  maxOutboundStreams: number,
  limits: Limits,
): Promise<Stream> {
  const bounded = AbortSignal.any([signal, AbortSignal.timeout(limits.dialMs)]);
  try {
    const connection = await connect(bounded);
    return await connection.newStream(protocol, { signal: bounded, maxOutboundStreams });
  } catch (error) {
    signal.throwIfAborted();
    throw error instanceof OrchError ? error : lost(to, error);
  }
}

function lost(to: NodeId, cause: unknown): OrchError {
  return new OrchError(
    fault(
      "unreachable",
      `The transfer from node ${to} broke off: ${messageOf(cause)}`,
      "Try again. `orch node ls` shows whether the node is up.",
      {
        node: to,
      },
    ),
    cause,
  );
}
