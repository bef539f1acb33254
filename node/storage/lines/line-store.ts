import { appendFile, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Repeated } from "../../../io/repeated.ts";
import {
  Draft,
  type LineFilter,
  linesIn,
  listSegments,
  readSegments,
  type Segment,
  SEGMENT_BYTES,
  type TimedLine,
  writeSegment,
} from "./segments.ts";

const WRITE_MS = 1_000;
const RETRY_MS = 10_000;
const HOUR_MS = 3_600_000;
/** If the disk is slow or full, this many segments wait in memory. Further lines are dropped. */
const MAX_DRAFTS = 8;
const OPEN_NAME = /^(\d+)\.log$/;

export interface Retention {
  readonly maxAgeMs: number;
  /** The space that the compressed files may take. */
  readonly maxBytes: number;
}

/**
 * Keeps the newest lines of a stream in a folder. The segment that is not full yet stays in memory,
 * and has a plain file from which the next process recovers it.
 */
export class LineStore {
  readonly #folder: string;
  readonly #retention: Retention;
  readonly #upkeep = new Repeated(() => this.#write().catch(() => RETRY_MS));
  readonly #loaded: Promise<void>;
  #segments: Segment[] = [];
  /** Oldest first. Only the last one gets new lines. */
  readonly #drafts: Draft[] = [];
  /** The number of the segment that the first draft becomes. */
  #number = 0;
  /** How many lines of the first draft are in its plain file. */
  #written = 0;

  constructor(folder: string, retention: Retention) {
    this.#folder = folder;
    this.#retention = retention;
    this.#loaded = this.#load();
    void this.#upkeep.now();
  }

  /** Never waits. Returns false if the line is dropped, because the disk does not keep up. */
  append(timeMs: number, text: string): boolean {
    let draft = this.#drafts.at(-1);
    if (draft === undefined || this.#isFull(draft)) {
      if (this.#drafts.length >= MAX_DRAFTS) return false;
      this.#drafts.push((draft = new Draft()));
    }
    draft.add(timeMs, text);
    this.#upkeep.runWithin(this.#isFull(draft) ? 0 : WRITE_MS);
    return true;
  }

  /** Yields batches of lines in the order in which they were appended. */
  async *read(filter: LineFilter, signal?: AbortSignal): AsyncIterable<readonly TimedLine[]> {
    await this.#loaded;
    yield* readSegments([...this.#segments, ...this.#drafts], filter, signal);
  }

  /** The time of the oldest line. Null if there is none. */
  async beginsAtMs(): Promise<number | null> {
    await this.#loaded;
    return (this.#segments[0] ?? this.#drafts[0])?.firstMs ?? null;
  }

  /** Writes what is still in memory. */
  async close(): Promise<void> {
    await this.#upkeep.now();
    this.#upkeep.stop();
  }

  /** A quiet stream gets a segment for each hour, because only whole segments expire. */
  #isFull({ length, firstMs, lastMs }: Draft): boolean {
    return length >= SEGMENT_BYTES || lastMs - firstMs >= HOUR_MS;
  }

  get #openPath(): string {
    return join(this.#folder, `${this.#number}.log`);
  }

  async #load(): Promise<void> {
    this.#segments = await listSegments(this.#folder);
    this.#number = (this.#segments.at(-1)?.number ?? -1) + 1;
    for (const name of await readdir(this.#folder).catch(() => [])) {
      if (name.endsWith(".zst")) continue;
      const path = join(this.#folder, name);
      const number = Number(OPEN_NAME.exec(name)?.[1] ?? -1);
      const draft = new Draft();
      const content = number >= this.#number ? await readFile(path).catch(() => null) : null;
      for (const { timeMs, text } of linesIn(content ?? Buffer.of(), {})) draft.add(timeMs, text);
      if (draft.length === 0) await rm(path, { force: true }).catch(() => undefined);
      else {
        this.#drafts.unshift(draft);
        this.#number = number;
      }
    }
  }

  /** Returns the wait before the next run. */
  async #write(): Promise<number> {
    await this.#loaded;
    // This comes first, because it may make room on a full disk.
    await this.#trim();
    for (let [draft] = this.#drafts; draft !== undefined; [draft] = this.#drafts) {
      if (this.#written === 0) await mkdir(this.#folder, { recursive: true, mode: 0o700 });
      if (this.#drafts.length === 1 && !this.#isFull(draft)) {
        await this.#writeOpen(draft);
        break;
      }
      const open = this.#openPath;
      this.#segments.push(await writeSegment(this.#folder, this.#number, draft));
      this.#next();
      await rm(open, { force: true });
      await this.#trim();
    }
    return this.#segments.length + this.#drafts.length > 0 ? HOUR_MS : Infinity;
  }

  #next(): void {
    this.#drafts.shift();
    this.#number += 1;
    this.#written = 0;
  }

  async #writeOpen({ lines }: Draft): Promise<void> {
    const [from, to] = [this.#written, lines.length];
    if (from === to) return;
    // A failed write may leave half a line, so the next one writes the whole file.
    this.#written = 0;
    const write = from === 0 ? writeFile : appendFile;
    await write(this.#openPath, lines.slice(from).join(""), { mode: 0o600 });
    this.#written = to;
  }

  async #trim(): Promise<void> {
    const oldestMs = Date.now() - this.#retention.maxAgeMs;
    let bytes = this.#segments.reduce((sum, segment) => sum + segment.bytes, 0);
    for (let [first] = this.#segments; first !== undefined; [first] = this.#segments) {
      if (bytes <= this.#retention.maxBytes && first.lastMs >= oldestMs) return;
      await rm(first.path, { force: true });
      this.#segments.shift();
      bytes -= first.bytes;
    }
    if ((this.#drafts[0]?.lastMs ?? Infinity) >= oldestMs) return;
    const open = this.#openPath;
    this.#next();
    await rm(open, { force: true });
  }
}
