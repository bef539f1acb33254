import { inBatches, lastOf } from "../../../io/batches.ts";
import { mergeByTime, type TimedSource } from "../../../io/merge.ts";
import { mapParallel } from "../../../io/parallel.ts";
import { within } from "../../../io/waits.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { type Moment, momentMs } from "../../../lib/moment.ts";
import type { LogLine, LogOptions, LogOrigin } from "../../../runtime/engine.ts";
import type { Engines } from "../../../runtime/engines.ts";
import type { Worker } from "../../../runtime/worker/worker.ts";
import { type TaskId, taskId } from "../../../state/ids.ts";
import { readSegments } from "../../storage/lines/segments.ts";
import { isCurrent, type OutputArchive, type Saved, savedLine } from "./archive.ts";
import type { FullDisks } from "./full-disks.ts";
import { isInScope, partsOfSlot, type Scope, scopeOfTask } from "./scope.ts";

const PARALLEL_CONTAINERS = 8;
/** A slow engine must not make its node seem silent. */
const ENGINE_MS = 3_000;
const UNKNOWN_SLOT = "a slot";
const FROM_START = { follow: false, tail: null, since: null } as const;

export type OutputEngines = Pick<Engines, "logs" | "logOrigin" | "tasks">;

export interface Search extends Omit<LogOptions, "signal"> {
  readonly until: Moment | null;
  /** What a line must contain. `tail` counts only such lines. */
  readonly grep: string | null;
}

export interface FoundLine extends LogLine {
  readonly task: string;
  readonly slot: string;
}

/** Some lines, or the tasks whose output could not be read. */
export interface Found {
  readonly lines: readonly FoundLine[];
  readonly missing: readonly {
    readonly task: string;
    readonly slot: string;
    readonly why: string;
  }[];
}

/** What a node has of the output in a scope. */
export interface Extent {
  /** The slots that may have lines in the range. */
  readonly slots: readonly string[];
  readonly beginsAtMs: number | null;
  /** Lines of the range may be gone up to this time. */
  readonly lostUntilMs: number | null;
  /** When a disk last became full while a task of the scope may have printed in the range. */
  readonly diskFullAtMs: number | null;
}

/** A container, or its saved output. `origin` is null if the engine does not answer. */
type Part = { readonly task: string; readonly slot: string } & (
  | { readonly saved: Saved }
  | { readonly origin: LogOrigin | null }
);

/** Reads the output of this node's tasks, from their containers and from the archive. */
export class LocalOutput {
  readonly #archive: OutputArchive;
  readonly #engines: OutputEngines;
  readonly #worker: () => Pick<Worker, "assignments" | "unfinished">;
  readonly #fullDisks: Pick<FullDisks, "lastIn">;

  constructor(
    archive: OutputArchive,
    engines: OutputEngines,
    worker: () => Pick<Worker, "assignments" | "unfinished">,
    fullDisks: Pick<FullDisks, "lastIn">,
  ) {
    this.#fullDisks = fullDisks;
    this.#archive = archive;
    this.#engines = engines;
    this.#worker = worker;
  }

  /** Yields the output of one task. Throws OrchError `not-found` if this node has none. */
  async *read(task: string, options: LogOptions): AsyncGenerator<LogLine, void, undefined> {
    const search = { ...options, until: null, grep: null };
    const parts = await this.#parts(scopeOfTask(task), options.follow);
    if (parts.length === 0 && !this.#worker().unfinished.some((each) => each.task === task)) {
      const message = `This node no longer has the output of task ${task}`;
      throw new OrchError(fault("not-found", message, ""));
    }
    for (const part of parts)
      for await (const lines of this.#batches(part, search, options.signal)) yield* lines;
  }

  /** Yields the matching lines of all tasks by time. Only a single task can be followed. */
  async *search(scope: Scope, search: Search, signal: AbortSignal): AsyncGenerator<Found> {
    const missing: Found["missing"][number][] = [];
    const parts = await this.#parts(scope, search.follow, (task) =>
      missing.push({ task, slot: UNKNOWN_SLOT, why: "its engine does not answer" }),
    );
    const sources = parts.map((part): TimedSource<FoundLine> => {
      const { task, slot } = part;
      const batches = this.#batches(part, search, signal);
      return {
        firstMs: "saved" in part ? (part.saved.segments[0]?.firstMs ?? 0) : 0,
        async *[Symbol.asyncIterator]() {
          try {
            for await (const lines of batches) yield lines.map((line) => ({ task, slot, ...line }));
          } catch (error) {
            missing.push({ task, slot, why: messageOf(error) });
          }
        },
      };
    });
    for await (const lines of mergeByTime(sources)) yield { lines, missing: [] };
    if (missing.length > 0) yield { lines: [], missing };
  }

  async extent(scope: Scope, range: Pick<Search, "since" | "until">): Promise<Extent> {
    const { sinceMs, untilMs } = timesOf(range);
    const signal = AbortSignal.timeout(2 * ENGINE_MS);
    const slots = new Set<string>();
    const parts = await this.#parts(scope, false, () => slots.add(UNKNOWN_SLOT));
    let [beginsAtMs, lostUntilMs] = [Infinity, 0];
    await mapParallel(parts, PARALLEL_CONTAINERS, async (part) => {
      const firstMs =
        "saved" in part ? part.saved.segments[0]?.firstMs : await this.#firstMs(part.task, signal);
      beginsAtMs = Math.min(beginsAtMs, firstMs ?? Infinity);
      if ("origin" in part && part.origin?.mayBeRotated === true)
        lostUntilMs = Math.max(lostUntilMs, firstMs ?? Date.now());
      const hasLines =
        "origin" in part ||
        part.saved.segments.some((each) => each.lastMs >= sinceMs && each.firstMs < untilMs);
      if (hasLines) slots.add(part.slot);
    });
    const named = scope.slot ?? (scope.task === null ? undefined : parts[0]?.slot);
    const { job, service } = named === undefined ? scope : partsOfSlot(named);
    if (job !== null)
      lostUntilMs = Math.max(lostUntilMs, this.#archive.lostUntilMs(job, service, scope.fromIndex));
    return {
      slots: [...slots],
      beginsAtMs: beginsAtMs === Infinity ? null : beginsAtMs,
      lostUntilMs: lostUntilMs > sinceMs ? lostUntilMs : null,
      diskFullAtMs: parts.length === 0 ? null : this.#fullDisks.lastIn(sinceMs, untilMs),
    };
  }

  async #firstMs(task: string, signal: AbortSignal): Promise<number | undefined> {
    const first = async (): Promise<number | undefined> => {
      for await (const line of this.#engines.logs(taskId(task), { ...FROM_START, signal }))
        return line.timeMs;
      return undefined;
    };
    // The search itself says why a container cannot be read.
    if (signal.aborted) return undefined;
    return (
      (await within(
        first().catch(() => undefined),
        ENGINE_MS,
      )) ?? undefined
    );
  }

  /**
   * Saved output is faster to read than its container, unless a part of it was deleted.
   * `onUnknown` gets the containers that may be meant, but whose slot only their engine knows.
   */
  async #parts(
    scope: Scope,
    prefersContainers: boolean,
    onUnknown?: (task: string) => unknown,
  ): Promise<Part[]> {
    const slots = new Map(
      this.#worker().assignments.map((each) => [each.task, each.container.slot]),
    );
    const mayBeMeant = (task: TaskId): boolean => {
      const slot = slots.get(task);
      return slot === undefined ? (scope.task ?? task) === task : isInScope(scope, task, slot);
    };
    const asked = this.#engines.tasks.filter(mayBeMeant);
    const origins = new Map<string, LogOrigin | null>();
    const asking = mapParallel(asked, PARALLEL_CONTAINERS, (task) =>
      this.#engines.logOrigin(task).then(
        (origin) => origins.set(task, origin),
        () => undefined,
      ),
    );
    await within(asking, ENGINE_MS);
    // This comes last, because a container is removed only after its output was saved.
    const stored = await this.#archive.list();
    const all = stored.filter(({ task, slot }) => isInScope(scope, task, slot));
    const containers: Part[] = [];
    const replaced = new Set<Saved>();
    for (const task of asked) {
      const origin = origins.get(task);
      const slot = origin?.slot ?? slots.get(task);
      if (origin !== null && slot === undefined && !stored.some((each) => each.task === task))
        onUnknown?.(task);
      if (origin === null || slot === undefined || !isInScope(scope, task, slot)) continue;
      const saved = all.findLast(
        (each) => each.task === task && each.container === (origin?.container ?? each.container),
      );
      const isWhole = saved !== undefined && saved.segments.length === saved.segmentCount;
      if (isWhole && (origin === undefined || (isCurrent(saved, origin) && !prefersContainers)))
        continue;
      if (saved !== undefined) replaced.add(saved);
      containers.push({ task, slot, origin: origin ?? null });
    }
    const kept = all.filter((saved) => !replaced.has(saved));
    return [...kept.map((saved) => ({ task: saved.task, slot: saved.slot, saved })), ...containers];
  }

  async *#batches(
    part: Part,
    search: Search,
    signal: AbortSignal,
  ): AsyncGenerator<readonly LogLine[]> {
    const saved =
      "saved" in part ? part.saved : yield* this.#ofContainer(part.task, search, signal);
    if (saved === undefined) return;
    const { grep, tail } = search;
    const filter = { ...timesOf(search), tail, text: grep };
    // The text may have been found in the name of the stream.
    const exact = grep === null ? filter : { ...filter, keep: hasText(grep) };
    for await (const lines of readSegments(saved.segments, exact, signal))
      yield lines.map(savedLine);
  }

  /** Returns the saved output if the container was removed before it could be read. */
  async *#ofContainer(
    task: string,
    search: Search,
    signal: AbortSignal,
  ): AsyncGenerator<readonly LogLine[], Saved | undefined> {
    const isThere = (): boolean => this.#engines.tasks.includes(taskId(task));
    const lines = isThere() ? this.#containerLines(task, search, signal) : null;
    let isEmpty = true;
    for await (const batch of lines === null
      ? []
      : search.follow
        ? singly(lines)
        : inBatches(lines)) {
      isEmpty = false;
      yield batch;
    }
    if (!isEmpty || search.tail === 0 || isThere()) return undefined;
    return (await this.#archive.list()).findLast((saved) => saved.task === task);
  }

  #containerLines(task: string, search: Search, signal: AbortSignal): AsyncIterable<LogLine> {
    const { follow, since, until, grep, tail } = search;
    if (grep === null && until === null)
      return this.#engines.logs(taskId(task), { follow, since, tail, signal });
    const options = { follow, since, tail: follow ? tail : null, signal };
    const lines = matching(this.#engines.logs(taskId(task), options), search);
    return lastOf(lines, follow ? null : tail);
  }
}

async function* singly(lines: AsyncIterable<LogLine>): AsyncGenerator<readonly LogLine[]> {
  for await (const line of lines) yield [line];
}

function hasText(grep: string): (line: { timeMs: number; text: string }) => boolean {
  return (line) => savedLine(line).text.includes(grep);
}

async function* matching(lines: AsyncIterable<LogLine>, search: Search): AsyncGenerator<LogLine> {
  const { untilMs } = timesOf(search);
  for await (const line of lines) {
    if (line.timeMs >= untilMs) return;
    if (line.text.includes(search.grep ?? "")) yield line;
  }
}

function timesOf({
  since,
  until,
}: Pick<Search, "since" | "until">): Record<"sinceMs" | "untilMs", number> {
  return {
    sinceMs: since === null ? 0 : momentMs(since, Date.now()),
    untilMs: until === null ? Infinity : momentMs(until, Date.now()),
  };
}
