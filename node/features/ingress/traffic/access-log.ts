import { join } from "node:path";
import type { LoggedRequest } from "../../../../contract/requests.ts";
import { sum } from "../../../../lib/collections.ts";
import { momentMs } from "../../../../lib/moment.ts";
import { covers } from "../../../../state/names.ts";
import { LineStore } from "../../../storage/lines/line-store.ts";
import type { TimedLine } from "../../../storage/lines/segments.ts";
import { droppedIn, requestOf } from "../haproxy/logging.ts";
import { isInScope } from "./own-requests.ts";
import type { LogPiece, RequestFilter } from "./requests.ts";

const MAX_AGE_MS = 7 * 86_400_000;
const MIB = 1024 * 1024;
const MAX_BYTES = { lines: 256 * MIB, errors: 32 * MIB, gaps: 4 * MIB } as const;
/** If the clock is this far behind the newest line, it was set back. */
const DISORDER_MS = 1_000;
const TIME_DIGITS = 13;
/** The status is the second field of a stored line. */
const ERROR_MARK = "\t=5";
const MAY_BE_499 = /\t(?:=-1|C[A-Z])\t/;

/** Keeps the requests of this node's proxy, and how many of them were left out. */
export class AccessLog {
  readonly #lines: LineStore;
  /** The 5xx once more, so that other requests do not push them out. */
  readonly #errors: LineStore;
  /** Each line has a number of requests that are missing in `#lines`. */
  readonly #gaps: LineStore;
  /** The time of the newest line. Null until it is known. */
  #lastMs: number | null = null;
  /** A reader has seen all before this time, so no new line may get an earlier one. */
  #floorMs = 0;
  #dropped = 0;

  constructor(folder: string) {
    const store = (name: keyof typeof MAX_BYTES): LineStore =>
      new LineStore(join(folder, name), { maxAgeMs: MAX_AGE_MS, maxBytes: MAX_BYTES[name] });
    [this.#lines, this.#errors, this.#gaps] = [store("lines"), store("errors"), store("gaps")];
  }

  /** Takes lines of HAProxy. It reads only their times, and never waits. */
  take(lines: readonly string[]): void {
    for (const line of lines) {
      // HAProxy also reports other things, such as failed handshakes.
      if (line[TIME_DIGITS] !== "\t") this.#dropped += droppedIn(line);
      else {
        const text = line.slice(TIME_DIGITS + 1).replaceAll("\\/", "/");
        const timeMs = this.#inOrder(Number(line.slice(0, TIME_DIGITS)));
        if (!this.#lines.append(timeMs, text)) this.#dropped += 1;
        else if (text.startsWith(ERROR_MARK, text.indexOf("\t"))) this.#errors.append(timeMs, text);
      }
    }
  }

  /** Call this regularly with the number of lines that HAProxy has left out since the last call. */
  noteSkipped(count: number): void {
    this.#dropped += count;
    this.#noteGap();
  }

  #noteGap(): void {
    if (this.#dropped === 0) return;
    const timeMs = this.#inOrder(this.#lastMs ?? Date.now());
    if (this.#gaps.append(timeMs, String(this.#dropped))) this.#dropped = 0;
  }

  /** Yields the range of the log at once, then the requests, and then how many are missing. */
  async *read(filter: RequestFilter, signal?: AbortSignal): AsyncGenerator<LogPiece> {
    const nextMs = await this.#seal();
    const store = isOfErrors(filter) ? this.#errors : this.#lines;
    const [ownMs, allMs] = await Promise.all([store.beginsAtMs(), this.#lines.beginsAtMs()]);
    const beginsAtMs = ownMs === null || allMs === null ? allMs : Math.min(ownMs, allMs);
    yield { kind: "range", beginsAtMs, nextMs };
    const { since, until, tail } = filter;
    const sinceMs = since && momentMs(since, Date.now());
    const untilMs = Math.min(nextMs, until ? momentMs(until, Date.now()) : Infinity);
    const keep = ({ timeMs, text }: TimedLine): boolean =>
      mayMatch(text, filter) && matches(requestOf(timeMs, text), filter);
    const search = { sinceMs, untilMs, tail, keep, text: clueOf(filter) };
    let [firstMs, count] = [untilMs, 0];
    for await (const batch of store.read(search, signal)) {
      [firstMs, count] = [Math.min(firstMs, batch[0]?.timeMs ?? Infinity), count + batch.length];
      const requests = batch.map(({ timeMs, text }) => requestOf(timeMs, text));
      yield { kind: "requests", requests };
    }
    const shown = { sinceMs: count === tail ? firstMs : sinceMs, untilMs };
    const gaps = (await Array.fromAsync(this.#gaps.read(shown, signal))).flat();
    yield { kind: "dropped", count: sum(gaps.map(({ text }) => Number(text))) };
  }

  async close(): Promise<void> {
    this.#noteGap();
    await Promise.all([this.#lines.close(), this.#errors.close(), this.#gaps.close()]);
  }

  #inOrder(timeMs: number): number {
    if (timeMs >= this.#floorMs || Date.now() < this.#floorMs - DISORDER_MS) this.#floorMs = timeMs;
    return (this.#lastMs = this.#floorMs);
  }

  /** Returns the time at which a later read goes on, without a gap and without a repeat. */
  async #seal(): Promise<number> {
    if (this.#lastMs === null)
      for await (const [last] of this.#lines.read({ tail: 1 })) this.#lastMs ??= last?.timeMs ?? 0;
    this.#floorMs = (this.#lastMs ??= 0) + 1;
    return this.#floorMs;
  }
}

/** A test that is much cheaper than parsing the line. */
function mayMatch(text: string, { statuses, domain }: RequestFilter): boolean {
  if (domain !== null && !text.includes(domain.replace("*", ""))) return false;
  const hasStatus = (status: string): boolean => text.includes(`\t=${digitsOf(status)}`);
  return statuses.length === 0 || statuses.some(hasStatus) || MAY_BE_499.test(text);
}

function matches(request: Omit<LoggedRequest, "node">, filter: RequestFilter): boolean {
  const { client, method, scheme, domain, path, slot, task, id, status } = request;
  const { grep, statuses, scope } = filter;
  return (
    (scope === undefined || isInScope(scope, request)) &&
    (filter.domain === null || covers(filter.domain, domain)) &&
    (statuses.length === 0 || statuses.some((each) => `${status}`.startsWith(digitsOf(each)))) &&
    (grep === null ||
      [client, method, `${scheme}://${domain}${path}`, slot, `task=${task ?? ""}`, `id=${id ?? ""}`]
        .join(" ")
        .includes(grep))
  );
}

function isOfErrors({ statuses }: RequestFilter): boolean {
  return statuses.length > 0 && statuses.every((each) => each.startsWith("5"));
}

function digitsOf(status: string): string {
  return status.replace("xx", "");
}

/** Returns a text that each wanted line has as it is stored. The store then skips all others. */
function clueOf({ grep, statuses, domain }: RequestFilter): string | null {
  const words = grep?.replaceAll(/%.{0,2}|\w*[:=]/g, " ").match(/[\w.:-]{4,}/g) ?? [];
  const [longest] = words.toSorted((a, b) => b.length - a.length);
  if (longest !== undefined) return longest;
  const [only = "4", second] = statuses.map((status) => digitsOf(status));
  if (second === undefined && !"499".startsWith(only)) return `\t=${only}`;
  return domain === null ? null : `\t${domain}\t`.replace("\t*", "");
}
