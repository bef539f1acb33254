import { Readable } from "node:stream";
import { StringDecoder } from "node:string_decoder";
import type Docker from "dockerode";
import { lastOf } from "../../io/batches.ts";
import { pause } from "../../io/waits.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { LineBuffer, MAX_LINE_CHARACTERS } from "../../lib/bytes/line-buffer.ts";
import type { Millis } from "../../lib/millis.ts";
import { momentMs } from "../../lib/moment.ts";
import type { LogLine, LogOptions, LogOrigin } from "../engine.ts";
import { withTimeout, CALL_MS, statusOf } from "./client.ts";
import { filesOf, isJsonFile, type JsonEntry, TornLog } from "./json-file.ts";
import { SLOT_LABEL } from "./spec.ts";

/** With `follow`, the delay before checking whether an ended container has restarted. */
const FOLLOW_RETRY_MS = 500;
const NOT_IMPLEMENTED = 501;
const HEADER_BYTES = 8;
const STDERR = 2;
/**
 * Matches the engine's timestamp at the start of a line, such as 2026-01-02T03:04:05.123456789Z.
 */
const STAMP = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d)(?: |$)/;
const STAMP_MAX = 40;
/** The engine splits lines into parts of 16 KiB, so no real part is this long. */
const MAX_PART_BYTES = 64 * 1024;

type OutputChunks = AsyncIterable<string | Buffer> | Iterable<Buffer>;

interface StampedLine extends LogLine {
  /**
   * The time at which the engine received the line, as text with nanoseconds. It orders lines of
   * the same millisecond. Empty if the line has no time.
   */
  readonly stamp: string;
}

/** Which part of the output the reader wants. `since`: epoch seconds. */
export interface OutputRequest {
  readonly follow: boolean;
  readonly tail?: number;
  readonly since?: string;
  readonly abortSignal: AbortSignal;
}

/** The engine calls that are needed to read a container's output. */
export interface LogSource {
  /** Returns the output in the engine's format, which `demultiplex` describes. */
  readonly output: (request: OutputRequest) => Promise<OutputChunks>;
  /** See `TornLog.look`. */
  readonly torn?: () => ReturnType<TornLog["look"]>;
  /** The engine's date in epoch milliseconds. It may differ from that of this machine. */
  readonly now: () => Promise<Millis>;
  /** The container's last start by the engine's clock, or null if the container is gone. */
  readonly startedAtMs: () => Promise<Millis | null>;
}

function inspected(container: Docker.Container): Promise<Docker.ContainerInspectInfo> {
  return withTimeout(CALL_MS, (abortSignal) => container.inspect({ abortSignal }));
}

export async function originOf(container: Docker.Container): Promise<LogOrigin> {
  const { Config, HostConfig, LogPath, State } = await inspected(container);
  const startedAtMs = Date.parse(State.StartedAt);
  const { "max-size": maxSize, "max-file": maxFile = "1" } = HostConfig.LogConfig?.Config ?? {};
  const hasFiles = isJsonFile(LogPath) && maxSize !== undefined;
  return {
    slot: Config.Labels[SLOT_LABEL] ?? "",
    container: container.id,
    startedAtMs: startedAtMs > 0 ? startedAtMs : null,
    // With only one file, a rotation leaves no trace.
    mayBeRotated: hasFiles && filesOf(LogPath).length >= Number(maxFile),
  };
}

export function tornEntries(container: Docker.Container): NonNullable<LogSource["torn"]> {
  const log = new TornLog();
  let path: string | undefined;
  return async () => {
    path ??= (await inspected(container)).LogPath;
    return isJsonFile(path) ? log.look(path) : "whole";
  };
}

/** Asks the engine for a container's output. */
export async function outputOf(
  container: Docker.Container,
  request: OutputRequest,
): Promise<OutputChunks> {
  const { Config, HostConfig } = await inspected(container);
  const chunks = await chunksOf(container, request).catch((error: unknown) => {
    if (statusOf(error) !== NOT_IMPLEMENTED) throw error;
    const message = `the engine keeps no output of this task, because its log driver is ${HostConfig.LogConfig?.Type}`;
    const hint = "To read it with `orch logs`, set `logging: {driver: local}` for the service.";
    throw new OrchError(fault("engine-refused", message, hint), error);
  });
  return Config.Tty ? framesOf(chunks) : chunks;
}

/** A container with a terminal has only one stream, which the engine sends without frames. */
export async function* framesOf(chunks: OutputChunks): AsyncGenerator<Buffer, void, undefined> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    rest = Buffer.concat([rest, Buffer.from(chunk)]);
    for (let length = partLength(rest); length > 0; length = partLength(rest)) {
      yield frameOf(rest.subarray(0, length));
      rest = rest.subarray(length);
    }
  }
  yield frameOf(rest);
}

/**
 * The length of the first line, or of its first part if the engine has split it. All parts begin
 * with the same time. Returns 0 if the end has not arrived yet.
 */
function partLength(output: Buffer): number {
  const lineLength = output.indexOf("\n") + 1;
  const line = lineLength === 0 ? output : output.subarray(0, lineLength);
  const stamp = line.subarray(0, stampLength(line));
  const next = stamp.length === 0 ? -1 : line.indexOf(stamp, stamp.length);
  if (next !== -1) return next;
  return line.length > MAX_PART_BYTES ? line.length : lineLength;
}

async function* framesOfEntries(entries: AsyncIterable<JsonEntry>): AsyncGenerator<Buffer> {
  for await (const { log, stream, time } of entries) {
    // The files leave out the last zeros of a time, but times are compared as text.
    const [seconds, fraction = ""] = time.slice(0, -1).split(".");
    const content = Buffer.from(`${seconds}.${fraction.padEnd(9, "0")}Z ${log}`);
    yield frameOf(content, stream === "stderr" ? STDERR : 0);
  }
}

function frameOf(content: Buffer, stream = 0): Buffer {
  const header = Buffer.alloc(HEADER_BYTES);
  header[0] = stream;
  header.writeUInt32BE(content.length, 4);
  return Buffer.concat([header, content]);
}

/** Without `follow`, the client's own `logs` would buffer the whole output in memory. */
function chunksOf(
  { id, modem }: Docker.Container,
  { abortSignal, ...request }: OutputRequest,
): Promise<OutputChunks> {
  const call = {
    method: "GET",
    path: `/containers/${id}/logs?`,
    options: { stdout: true, stderr: true, timestamps: true, ...request },
    isStream: true,
    statusCodes: { 200: true },
    abortSignal,
  };
  const answer = Promise.withResolvers<OutputChunks>();
  modem.dial(call, (error: unknown, stream: unknown) =>
    stream instanceof Readable ? answer.resolve(stream) : answer.reject(error),
  );
  return withTimeout(CALL_MS, () => answer.promise);
}

/**
 * Yields a container's output. With `follow`, it continues through restarts until the signal aborts
 * or the container is removed. Throws the client's errors.
 */
export async function* dockerLogs(
  source: LogSource,
  options: LogOptions,
): AsyncGenerator<LogLine, void, undefined> {
  const { since, signal } = options;
  const place = new LogPlace();
  let runMs = options.follow ? await source.startedAtMs() : 0;
  let sinceMs = since?.kind === "ago" ? momentMs(since, await source.now()) : (since?.ms ?? null);
  for (let { tail } = options; !signal.aborted; tail = null) {
    try {
      const lines = read(source, { follow: options.follow, tail, sinceMs, signal });
      for await (const line of lines) {
        if (place.accept(line.stamp))
          yield { stream: line.stream, timeMs: line.timeMs, text: line.text };
      }
    } catch (error) {
      if (signal.aborted) return;
      throw error;
    }
    if (!options.follow) return;
    await pause(FOLLOW_RETRY_MS, signal);
    const startedAtMs = signal.aborted ? null : await source.startedAtMs();
    if (startedAtMs === null) return;
    sinceMs = place.lastMs ?? sinceMs;
    // If the engine's clock was set back, the lines of a new run may be older than the last line.
    if (startedAtMs !== runMs && sinceMs !== null) sinceMs = Math.min(sinceMs, startedAtMs);
    runMs = startedAtMs;
    place.reopen();
  }
}

/**
 * Remembers the last line that was yielded, so that a reader finds its place when it reads the
 * output again. Lines are compared by the engine's times, which may go back.
 */
export class LogPlace {
  #last = "";
  #newest = "";
  #isSeeking = false;

  /** The time of the last line, or null if there was none. */
  get lastMs(): Millis | null {
    return this.#last === "" ? null : Date.parse(this.#last);
  }

  /** Call this before the output is read again, from the time of the last line or earlier. */
  reopen(): void {
    this.#isSeeking = this.#last !== "";
  }

  /** Returns whether the line with this time is new. Call it once for each line, in order. */
  accept(stamp: string): boolean {
    if (this.#isSeeking) {
      if (stamp === this.#last) this.#isSeeking = false;
      // Skip the lines that were already yielded. The engine may have deleted the last of them, so
      // also stop skipping at a line that is newer than all lines seen so far.
      if (stamp <= this.#newest) return false;
      this.#isSeeking = false;
    }
    if (stamp === "") return true;
    this.#last = stamp;
    if (stamp > this.#newest) this.#newest = stamp;
    return true;
  }
}

async function* read(
  source: LogSource,
  {
    follow,
    tail,
    sinceMs,
    signal,
  }: Pick<LogOptions, "follow" | "tail" | "signal"> & { readonly sinceMs: Millis | null },
): AsyncGenerator<StampedLine, void, undefined> {
  const stop = new AbortController();
  const abort = (): void => stop.abort();
  signal.addEventListener("abort", abort);
  const request = {
    follow,
    abortSignal: stop.signal,
    ...(tail === null ? {} : { tail }),
    ...(sinceMs === null ? {} : { since: (sinceMs / 1000).toFixed(3) }),
  };
  try {
    let hasBegun = false;
    for await (const line of await linesOf(source, request)) {
      hasBegun ||= line.timeMs >= (sinceMs ?? 0);
      if (hasBegun) yield line;
    }
  } finally {
    signal.removeEventListener("abort", abort);
    stop.abort();
  }
}

async function linesOf(
  source: LogSource,
  request: OutputRequest,
): Promise<AsyncIterable<StampedLine>> {
  const torn = (request.tail === 0 ? null : await source.torn?.()) ?? "whole";
  if (typeof torn !== "string") return despiteTear(source, request, torn);
  const mayEndEarly = torn === "unreadable" && !request.follow && request.tail === undefined;
  return mayEndEarly ? toTheEnd(source, request) : demultiplex(await source.output(request));
}

/** Yields the lines in the files, and then the new lines from the engine. */
async function* despiteTear(
  { output }: LogSource,
  { follow, tail, abortSignal }: OutputRequest,
  entries: AsyncIterable<JsonEntry>,
): AsyncGenerator<StampedLine> {
  // This stream begins before the files are read, so no line falls between the two.
  const news = follow ? await output({ follow, tail: 0, abortSignal }) : [];
  let last = "";
  for await (const line of lastOf(demultiplex(framesOfEntries(entries)), tail ?? null)) {
    if (abortSignal.aborted) return;
    last = line.stamp;
    yield line;
  }
  for await (const line of demultiplex(news))
    if (line.stamp > last || line.stamp === "") yield line;
}

/** Yields the engine's lines, and throws OrchError if they end before its last line. */
async function* toTheEnd(
  { output }: LogSource,
  request: OutputRequest,
): AsyncGenerator<StampedLine> {
  const [last] = await Array.fromAsync(demultiplex(await output({ ...request, tail: 1 })));
  let isReached = last === undefined;
  for await (const line of demultiplex(await output(request))) {
    isReached ||= line.stamp >= (last?.stamp ?? "");
    yield line;
  }
  if (isReached || request.abortSignal.aborted) return;
  const message = "the engine stops at a damaged entry of its log, which a full disk can leave";
  throw new OrchError(fault("conflict", message, "--tail shows the lines after that entry."));
}

/** Assembles the lines of one of a container's two streams. */
class StreamText {
  readonly #stream: LogLine["stream"];
  readonly #lines = new LineBuffer();
  readonly #decoder = new StringDecoder();

  constructor(stream: LogLine["stream"]) {
    this.#stream = stream;
  }

  /** Adds the content of a frame, and returns the lines that it completes. */
  add(content: Buffer): StampedLine[] {
    // The engine splits a long line into frames of 16 KiB, and begins each of them with a time.
    const isContinued = this.#lines.length > 0;
    const text = isContinued ? content.subarray(stampLength(content)) : content;
    const lines = this.#lines.add(this.#decoder.write(text));
    if (this.#lines.length > MAX_LINE_CHARACTERS) lines.push(this.#lines.take());
    return lines.map((line) => stamped(this.#stream, line));
  }

  /** Returns the last line if it has no line end. */
  end(): StampedLine[] {
    return this.#lines.length === 0 ? [] : [stamped(this.#stream, this.#lines.take())];
  }
}

/**
 * The length of the time at the beginning of a frame, with the space after it. 0 if it has none.
 */
function stampLength(content: Buffer): number {
  return STAMP.exec(content.toString("latin1", 0, STAMP_MAX))?.[0].length ?? 0;
}

/**
 * Splits the engine's output stream into lines. The stream consists of frames. Each frame has a
 * header of 8 bytes (the stream's number, three zeros and the length), followed by text. Each line
 * of the text begins with its time.
 */
export async function* demultiplex(
  chunks: OutputChunks,
): AsyncGenerator<StampedLine, void, undefined> {
  const stdout = new StreamText("stdout");
  const stderr = new StreamText("stderr");
  let buffer: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    buffer = buffer.length === 0 ? Buffer.from(chunk) : Buffer.concat([buffer, Buffer.from(chunk)]);
    while (buffer.length >= HEADER_BYTES) {
      const end = HEADER_BYTES + buffer.readUInt32BE(4);
      if (buffer.length < end) break;
      const stream = buffer[0] === STDERR ? stderr : stdout;
      for (const line of stream.add(buffer.subarray(HEADER_BYTES, end))) yield line;
      buffer = buffer.subarray(end);
    }
  }
  yield* stdout.end();
  yield* stderr.end();
}

function stamped(stream: LogLine["stream"], line: string): StampedLine {
  const stamp = STAMP.exec(line)?.[0].trimEnd() ?? "";
  // If a very long line was split, only its first part has a time.
  if (stamp === "") return { stream, stamp, timeMs: Date.now(), text: line };
  const text = line.slice(stamp.length + 1, line.endsWith("\r") ? -1 : undefined);
  return { stream, stamp, timeMs: Date.parse(stamp), text };
}
