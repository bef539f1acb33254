import { within } from "../../../io/waits.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { LogLine } from "../../../runtime/engine.ts";
import type { EventView } from "../../../contract/cluster.ts";
import type { LogLineView } from "../../../contract/tasks.ts";
import type { HttpStream } from "../call.ts";
import type { EventPosition } from "../../../contract/input.ts";
import { joinedTexts } from "../../network/peers/joined-texts.ts";
import type { FedEvent } from "../../features/streams/events.ts";

/** Answers that are sent piece by piece: events, task output and backups. */

/** How long a browser's EventSource waits before it opens a broken stream again. */
const RETRY_MS = 1_000;
/**
 * When a client follows a task's output, the server waits this long for the first line before it
 * sends the HTTP status, so that a failure can become an error status. The wait is short, because
 * the task may print nothing.
 */
const FOLLOW_WAIT_MS = 300;

/**
 * Sends events as server-sent events. Leaves out events that the client has received before
 * (`skip`) and events that are older than `sinceMs`.
 */
export function eventStream(
  events: (signal: AbortSignal) => AsyncIterable<EventView>,
  skip: EventPosition | null,
  sinceMs: number | null,
  headers: Readonly<Record<string, string>>,
): HttpStream {
  return {
    kind: "stream",
    contentType: "text/event-stream; charset=utf-8",
    headers,
    opening: `retry: ${RETRY_MS}\n\n`,
    keepalive: ": still here\n\n",
    first: { waitMs: 0, strict: false },
    pieces: (signal) => eventPieces(events(signal), skip, sinceMs),
    broken: (error) => `event: fault\ndata: ${JSON.stringify(faultOf(error))}\n\n`,
  };
}

async function* eventPieces(
  events: AsyncIterable<FedEvent>,
  skip: EventPosition | null,
  sinceMs: number | null,
): AsyncGenerator<string> {
  for await (const { swarm: _forDocker, owner: _forTokens, isSwarmOnly, ...event } of events) {
    if (isSwarmOnly === true) continue;
    const { index, nth } = event;
    if (skip !== null && index === skip.index && nth <= skip.seen) continue;
    if (sinceMs !== null && Date.parse(event.time) < sinceMs) continue;
    const id = nth === 1 ? String(index) : `${index}.${nth}`;
    yield `id: ${id}\ndata: ${JSON.stringify(event)}\n\n`;
  }
}

/**
 * Sends a task's output, one JSON object per line. Without `follow`, the first line or the end must
 * come within `waitMs`.
 */
export function logStream(
  lines: (signal: AbortSignal) => AsyncIterable<LogLine>,
  follow: boolean,
  waitMs: number,
  headers: Readonly<Record<string, string>>,
): HttpStream {
  return outputStream(lines, lineText, follow ? null : waitMs, headers);
}

/** Like `logStream`, for any items. If `waitMs` is null, the first one may take any time. */
export function outputStream<Item>(
  items: (signal: AbortSignal) => AsyncIterable<Item>,
  textOf: (item: Item) => string,
  waitMs: number | null,
  headers: Readonly<Record<string, string>>,
): HttpStream {
  return {
    kind: "stream",
    contentType: "application/x-ndjson; charset=utf-8",
    headers,
    opening: "",
    keepalive: null,
    first: waitMs === null ? { waitMs: FOLLOW_WAIT_MS, strict: false } : { waitMs, strict: true },
    pieces: (signal) => joinedTexts(items(signal), textOf),
    broken: (error) => `${JSON.stringify({ fault: faultOf(error) })}\n`,
  };
}

/** Sends a backup, one JSON object per line. The first line must come within `waitMs`. */
export function backupStream(
  lines: (signal: AbortSignal) => AsyncIterable<string>,
  waitMs: number,
): HttpStream {
  return {
    kind: "stream",
    contentType: "application/x-ndjson; charset=utf-8",
    headers: {},
    opening: "",
    keepalive: null,
    first: { waitMs, strict: true },
    pieces: (signal) => withLineEnds(lines(signal)),
    broken: (error) => `${JSON.stringify({ fault: faultOf(error) })}\n`,
  };
}

/** Sends one JSON object per line. The first one must come within `waitMs`. */
export function jsonStream(
  values: (signal: AbortSignal) => AsyncIterable<unknown>,
  waitMs: number,
): HttpStream {
  return backupStream(async function* lines(signal) {
    for await (const value of values(signal)) yield JSON.stringify(value);
  }, waitMs);
}

async function* withLineEnds(lines: AsyncIterable<string>): AsyncGenerator<string> {
  for await (const line of lines) yield `${line}\n`;
}

function lineText({ stream, timeMs, text }: LogLine): string {
  const line: LogLineView = { stream, time: new Date(timeMs).toISOString(), text };
  return `${JSON.stringify(line)}\n`;
}

/** The receiver of the pieces: an HTTP response, or a test. */
export interface Sink {
  /**
   * Returns false if the buffer is full. The caller then waits for `drained` before it writes the
   * next piece.
   */
  write(text: string): boolean;
  /** Resolves when the buffer has room again. Rejects when `signal` aborts. */
  drained(signal: AbortSignal): Promise<void>;
}

/** A stream that has begun, with the promise of its first piece. */
export interface StartedStream {
  readonly pieces: AsyncIterator<string>;
  readonly first: Promise<IteratorResult<string>>;
}

/**
 * Waits up to `stream.first.waitMs` for the first piece. Throws the stream's error if the stream
 * fails in this time, and OrchError `unreachable` if the stream is strict and no piece arrives.
 */
export async function begin(stream: HttpStream, signal: AbortSignal): Promise<StartedStream> {
  const pieces = stream.pieces(signal)[Symbol.asyncIterator]();
  const first = pieces.next();
  // `send` awaits this promise later. Until then a failure must not count as unhandled.
  first.catch(() => undefined);
  const { waitMs, strict } = stream.first;
  if (waitMs === 0) return { pieces, first };
  if ((await within(first, waitMs)) === null && strict) {
    throw new OrchError(
      fault(
        "unreachable",
        `The node that has the data did not answer within ${waitMs} ms`,
        "Check with `orch node ls` whether the node is up, or wait longer with --timeout.",
      ),
    );
  }
  return { pieces, first };
}

/**
 * Sends the pieces until the stream ends or `signal` aborts. Takes a piece from the stream only
 * when the sink has room, so that nothing piles up in memory. If the stream fails, the last piece
 * says why. Returns `stalled` if the sink had no room for `stallMs`; the rest is then not sent.
 */
export async function send(
  stream: HttpStream,
  begun: StartedStream,
  sink: Sink,
  bounds: { readonly keepaliveMs: number; readonly stallMs: number },
  signal: AbortSignal,
): Promise<"ended" | "stalled"> {
  const { keepalive, opening } = stream;
  let wrote = opening !== "" && !sink.write(opening) ? "full" : "some";
  const timer = setInterval(() => {
    // A full sink needs no keepalive, because the client still has something to read.
    if (keepalive !== null && wrote === "none") wrote = sink.write(keepalive) ? "none" : "full";
    else if (wrote === "some") wrote = "none";
  }, bounds.keepaliveMs);
  try {
    let next = await begun.first;
    while (next.done !== true && !signal.aborted) {
      const room = sink.write(next.value);
      wrote = room ? "some" : "full";
      if (!room && !(await drained(sink, bounds.stallMs, signal))) return "stalled";
      wrote = "some";
      next = await begun.pieces.next();
    }
  } catch (error) {
    if (!signal.aborted) sink.write(stream.broken(error));
  } finally {
    clearInterval(timer);
    // Do not wait until `return` has ended the iterator. If the iterator is waiting for data, it
    // ends only when the signal aborts.
    begun.pieces.return?.().catch(() => undefined);
  }
  return "ended";
}

async function drained(sink: Sink, stallMs: number, signal: AbortSignal): Promise<boolean> {
  const bounded = AbortSignal.any([signal, AbortSignal.timeout(stallMs)]);
  return sink.drained(bounded).then(
    () => true,
    () => false,
  );
}
