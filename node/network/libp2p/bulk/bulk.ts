import { addAbortListener } from "node:events";
import type { Connection, Stream } from "@libp2p/interface";
import { noteGarbage } from "../../../../io/garbage.ts";
import { fault, faultOf, messageOf, OrchError } from "../../../../lib/errors.ts";
import type { NodeId } from "../../../../state/ids.ts";
import type { Counters } from "../counters.ts";
import { decodeFault, encodeFault } from "../fault-wire.ts";
import { FrameInbox } from "../frame-inbox.ts";
import { BadFrameError, FrameStream, StreamLostError } from "../frame-stream.ts";
import type { Limits } from "../network-limits.ts";
import { BULK_FRAME, BULK_PROTOCOL, CHANNEL_PROTOCOL } from "../protocols.ts";

/** libp2p copies each byte about this often. */
const COPIES = 4;

/** The frames of requests and answers, on a libp2p stream or on a bulk connection. */
export interface FrameLink {
  /** Aborts when the link has ended. Frames that arrived before can still be read. */
  readonly gone: AbortSignal;
  /** Resolves when the next frame may follow. */
  write(type: number, payload: Uint8Array): Promise<void>;
  readonly next: FrameInbox["next"];
  abort(reason: Error): void;
  /**
   * If set, the link can carry another request. The reader calls it after a whole answer.
   * `takesMore`: the answer has said that the peer reads another request.
   */
  readonly release?: (takesMore: boolean) => void;
}

/** The payload of an `end` frame. Released nodes send none, and ignore it. */
const TAKES_MORE = Uint8Array.of(1);
/** Shared, because a stack trace for each request is costly. */
const ANSWERED = new StreamLostError("the answer is complete");

/** For each connection, the stream that waits for a request and the timer that ends it. */
const spares = new WeakMap<Connection, { link: FrameLink; timer: NodeJS.Timeout }>();

/** Keeps a stream for the next request, because a new one costs far more than a short answer. */
function reusable(link: FrameLink, connection: Connection, idleMs: number): FrameLink {
  const end = (): void => link.abort(ANSWERED);
  const release = (takesMore: boolean): void => {
    if (!takesMore || spares.get(connection)?.link.gone.aborted === false) return end();
    spares.set(connection, { link, timer: setTimeout(end, idleMs).unref() });
  };
  return { ...link, release };
}

function takeSpare(connection: Connection): FrameLink | null {
  const spare = spares.get(connection);
  spares.delete(connection);
  clearTimeout(spare?.timer);
  return spare?.link.gone.aborted === false ? spare.link : null;
}

export function streamLink(stream: Stream, maxPayloadBytes: number, counters: Counters): FrameLink {
  const gone = new AbortController();
  const inbox = new FrameInbox();
  const frames = new FrameStream(stream, maxPayloadBytes + 1, {
    onFrame: inbox.push,
    onClosed: (reason) => {
      if (reason instanceof BadFrameError) counters.badFrames++;
      inbox.fail(reason);
      gone.abort(reason);
    },
    onBytes: (count) => {
      counters.bytesIn += count;
      noteGarbage(COPIES * count);
    },
  });
  return {
    gone: gone.signal,
    write: (type, payload) => {
      noteGarbage(COPIES * payload.byteLength);
      return frames.write(type, payload);
    },
    next: (signal) => inbox.next(signal),
    abort: (reason) => frames.abort(reason),
  };
}

export interface Answer {
  /** True for a channel. Its input has no end, so no request can follow it. */
  readonly takesInput: boolean;
  readonly serve: (
    request: Uint8Array,
    input: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ) => AsyncIterable<Uint8Array>;
}

/**
 * Answers a peer's requests until the link ends. `answers` has a handler for each type of first
 * frame. Never rejects. `closing` aborts when this node shuts down.
 */
export async function serveBulk(
  link: FrameLink,
  answers: Readonly<Partial<Record<number, Answer>>>,
  closing: AbortSignal,
  limits: Limits,
  counters: Counters,
): Promise<void> {
  const onClosing = (): void => link.abort(new StreamLostError("this node is shutting down"));
  closing.addEventListener("abort", onClosing, { once: true });
  try {
    // Only the reader ends a link after an answer, because data may still be on its way.
    for (let patience = AbortSignal.timeout(limits.helloMs); ; patience = link.gone) {
      const { type, payload } = await link.next(patience);
      const answer = answers[type];
      if (answer === undefined) throw new BadFrameError("a bulk stream begins with a request");
      // A handler's signal ends with its answer, although the link may go on.
      const over = new AbortController();
      using _ = addAbortListener(link.gone, () => over.abort(link.gone.reason));
      try {
        const chunks = answer.serve(payload, inputsOf(link), over.signal);
        await sendAnswer(link, chunks, limits, counters);
      } catch (error) {
        if (error instanceof BadFrameError) throw error;
        await link.write(BULK_FRAME.fault, encodeFault(faultOf(error)));
      } finally {
        over.abort(ANSWERED);
      }
      if (answer.takesInput) return;
    }
  } catch (error) {
    link.abort(error instanceof Error ? error : new StreamLostError(String(error)));
  } finally {
    closing.removeEventListener("abort", onClosing);
  }
}

async function sendAnswer(
  link: FrameLink,
  chunks: AsyncIterable<Uint8Array>,
  { bulkChunkBytes }: Limits,
  counters: Counters,
): Promise<void> {
  for await (const chunk of chunks) {
    link.gone.throwIfAborted();
    for (let at = 0; at < chunk.byteLength; at += bulkChunkBytes) {
      const piece = chunk.subarray(at, at + bulkChunkBytes);
      counters.bytesOut += piece.byteLength;
      await link.write(BULK_FRAME.chunk, piece);
    }
  }
  await link.write(BULK_FRAME.end, TAKES_MORE);
}

async function* inputsOf(link: FrameLink): AsyncGenerator<Uint8Array> {
  for (;;) {
    const { type, payload } = await link.next(link.gone);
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
  /** Returns a quicker link than a stream of this connection, or null if there is none. */
  readonly quickLink?: (connection: Connection) => Promise<FrameLink | null>;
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
    const link = await openLink(to, connect, call, signal, 2 * most, limits, counters);
    yield* readAnswer(to, link, call, signal, counters);
  } finally {
    const left = (counts.get(to) ?? 1) - 1;
    if (left > 0) counts.set(to, left);
    else counts.delete(to);
  }
}

async function* readAnswer(
  to: NodeId,
  link: FrameLink,
  { request, input }: BulkCall,
  signal: AbortSignal,
  counters: Counters,
): AsyncGenerator<Uint8Array> {
  const onAbort = (): void => link.abort(new StreamLostError("no longer wanted"));
  signal.addEventListener("abort", onAbort, { once: true });
  let [isWhole, takesMore] = [false, false];
  try {
    counters.bytesOut += request.byteLength;
    // The protocol of a libp2p stream already says that it is a channel.
    const isNamed = input !== null && link.release !== undefined;
    await link.write(isNamed ? BULK_FRAME.channel : BULK_FRAME.request, request);
    for (let hasBegun = input === null; ;) {
      const { type, payload } = await link.next(signal);
      isWhole = type === BULK_FRAME.end || type === BULK_FRAME.fault;
      takesMore = type === BULK_FRAME.end && payload.length > 0;
      if (type === BULK_FRAME.end) return;
      if (type === BULK_FRAME.fault) throw new OrchError(decodeFault(payload));
      if (type !== BULK_FRAME.chunk) throw new BadFrameError(`an unexpected frame of type ${type}`);
      if (!hasBegun && input !== null) void sendAll(input, link, counters);
      hasBegun = true;
      yield payload;
    }
  } catch (error) {
    signal.throwIfAborted();
    throw error instanceof OrchError ? error : lost(to, error);
  } finally {
    signal.removeEventListener("abort", onAbort);
    if (isWhole && input === null && link.release) link.release(takesMore);
    else link.abort(new StreamLostError("done"));
  }
}

/** Sends the client's messages as fast as the peer takes them. Never rejects. */
async function sendAll(
  input: AsyncIterable<Uint8Array>,
  link: FrameLink,
  counters: Counters,
): Promise<void> {
  try {
    for await (const message of input) {
      counters.bytesOut += message.byteLength;
      await link.write(BULK_FRAME.input, message);
    }
  } catch (error) {
    // If the client is gone, its remote command must be told.
    link.abort(error instanceof Error ? error : new StreamLostError(String(error)));
  }
}

async function openLink(
  to: NodeId,
  connect: (signal: AbortSignal) => Promise<Connection>,
  { input, quickLink }: BulkCall,
  signal: AbortSignal,
  maxOutboundStreams: number,
  limits: Limits,
  counters: Counters,
): Promise<FrameLink> {
  const bound = (): AbortSignal => AbortSignal.any([signal, AbortSignal.timeout(limits.dialMs)]);
  let bounded = bound();
  try {
    const connection = await connect(bounded);
    if (quickLink !== undefined) {
      const quick = await quickLink(connection);
      if (quick !== null) return quick;
      bounded = bound();
    }
    const spare = input === null ? takeSpare(connection) : null;
    if (spare !== null) return reusable(spare, connection, limits.spareStreamMs);
    const protocol = input === null ? BULK_PROTOCOL : CHANNEL_PROTOCOL;
    const stream = await connection.newStream(protocol, { signal: bounded, maxOutboundStreams });
    const link = streamLink(stream, Math.max(limits.bulkChunkBytes, 64 << 10), counters);
    return input === null ? reusable(link, connection, limits.spareStreamMs) : link;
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
