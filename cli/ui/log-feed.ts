import { once } from "node:events";

import { stripVTControlCharacters } from "node:util";
import { isAway } from "../../conditions/machines.ts";
import type { LogBatch, Subject } from "../../contract/page.ts";
import { lastOf } from "../../io/batches.ts";
import { pause } from "../../io/waits.ts";
import { faultOf } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import type { Client } from "../client/client.ts";
import { followLogs, Progress } from "../logs/follow.ts";
import { missingText, type Selection, type TaskLine } from "../logs/lines.ts";
import { OutputSearch } from "../logs/search.ts";
import { tasksOf } from "../logs/tasks.ts";
import { findTarget } from "../target.ts";
import type { Snapshot } from "./snapshot.ts";
import type { Watcher } from "./watcher.ts";
import { sentences } from "../../lib/words.ts";

const BATCH_MS = 200;
/** More lines in one batch are left out. Waiting for the page would make the output fall behind. */
const MAX_BATCH_LINES = 2_000;
/** How many lines a search shows at once, and how many on each side of `aroundMs`. */
const SHOWN_LINES = { search: 1_000, around: 100 } as const;
const MAX_LINE_CHARACTERS = 2_000;
const MAX_NOTES = 5;
const RETRY_MS = 2_000;

type Watched = Pick<Watcher, "connection" | "snapshot" | "link">;
type Range = Omit<Extract<Subject, { kind: "logs" }>, "kind" | "name">;

/** Searches all output of a job, service or task for one page, and then follows it. */
export class LogFeed {
  readonly #client: Client;
  readonly #target: string;
  readonly #selection: Selection;
  readonly #aroundMs: number | undefined;
  #progress = new Progress();
  /** Null until the search has ended. */
  #found: { readonly search: OutputSearch; readonly hasEarlier: boolean } | null = null;
  #isFirst = true;
  #lines: LogBatch["lines"][number][] = [];
  #dropped = 0;
  /** By the id of their task. A note goes when its task has output again. */
  #notes = new Map<string | null, string>();
  /** The notes of the last batch. */
  #told = "";

  constructor(client: Client, target: string, { aroundMs, ...range }: Range = {}) {
    const { sinceMs, untilMs, grep }: Range =
      aroundMs === undefined ? range : { untilMs: aroundMs + 1 };
    this.#client = client;
    this.#target = target;
    this.#aroundMs = aroundMs;
    this.#selection = {
      follow: untilMs === undefined,
      tail: null,
      since: sinceMs === undefined ? null : { kind: "at", ms: sinceMs },
      until: untilMs === undefined ? null : { kind: "at", ms: untilMs },
      grep: grep ?? null,
    };
  }

  /** Runs until `signal` aborts. `send` returns false if the page cannot take a batch now. */
  async run(
    watcher: Watched,
    send: (batch: LogBatch) => boolean,
    signal: AbortSignal,
  ): Promise<void> {
    // Logs matter most in an outage. The watcher shares the client, and must still ask a manager.
    const stale = this.#client.staleTwin();
    const choose = (): Client => (watcher.link.kind === "no-manager" ? stale : this.#client);
    while (!signal.aborted) {
      const [client, failed] = [choose(), new AbortController()];
      const until = AbortSignal.any([signal, watcher.connection, failed.signal]);
      const batches = setInterval(() => {
        this.#flush(send, watcher.snapshot);
        // Streams that are open go on without a manager.
        if (choose() !== client && (this.#found === null || client === stale)) failed.abort();
      }, BATCH_MS);
      void this.#follow(client, until, () => failed.abort())
        .catch((error: unknown) => {
          const { message, hint } = faultOf(error);
          if (!until.aborted) this.#notes.set(null, sentences(message, hint));
        })
        // Without a note, the output of a single task has ended with the task.
        .then(() => this.#notes.size > 0 && setTimeout(() => failed.abort(), RETRY_MS).unref());
      // A read on a dead machine may hang for long, so the next attempt does not wait for this one.
      await once(until, "abort");
      clearInterval(batches);
    }
    await stale.close();
  }

  /** Calls `restart` when a node answers again whose output the search has lacked. */
  async #awaitNodes(client: Client, until: AbortSignal, restart: () => void): Promise<void> {
    const silent = this.#found?.search.silentNodes ?? [];
    while (silent.length > 0 && !until.aborted) {
      const now = await OutputSearch.begin(client, this.#target, this.#selection).catch(() => null);
      if (
        !until.aborted &&
        now !== null &&
        silent.some((name) => !now.silentNodes.includes(name))
      ) {
        this.#found = null;
        restart();
      }
      await pause(RETRY_MS, until);
    }
  }

  async #follow(client: Client, until: AbortSignal, restart: () => void): Promise<void> {
    if (this.#found === null) await this.#search(client, until);
    void this.#awaitNodes(client, until, restart);
    const target = await findTarget(client, this.#target);
    const current = this.#selection.follow
      ? await tasksOf(client, target).catch((error: unknown) => {
          // The nodes may still have the output of what the cluster has forgotten.
          if (faultOf(error).code === "not-found" && this.#found?.search.isEmpty === false)
            return null;
          throw error;
        })
      : null;
    until.throwIfAborted();
    this.#notes.delete(null);
    if (current === null) return;
    await followLogs(client, target, current, this.#selection, {
      progress: this.#progress,
      take: async (lines) => {
        for await (const line of lines) this.#add(line);
      },
      onMissing: (missing) => {
        const [{ task }, note] = [missing, sentences(missingText(missing))];
        this.#notes = new Map([...this.#notes.set(task.id, note)].slice(-MAX_NOTES));
      },
      until,
    });
  }

  /** Takes the last lines of the range at once, so that an interrupted search can be repeated. */
  async #search(client: Client, signal: AbortSignal): Promise<void> {
    const count = this.#aroundMs === undefined ? SHOWN_LINES.search : SHOWN_LINES.around;
    const selection = { ...this.#selection, tail: count + 1 };
    const search = await OutputSearch.begin(client, this.#target, selection);
    const progress = new Progress();
    const all = async function* all(): AsyncGenerator<TaskLine> {
      for await (const lines of search.lines(signal, progress)) yield* lines;
    };
    const last = await Array.fromAsync(lastOf(all(), selection.tail));
    const later = this.#aroundMs === undefined ? [] : await this.#linesAfter(client, signal);
    signal.throwIfAborted();
    [this.#isFirst, this.#lines, this.#dropped, this.#progress] = [true, [], 0, progress];
    this.#notes.clear();
    for (const line of [...last.slice(-count), ...later]) this.#add(line);
    this.#found = { search, hasEarlier: last.length > count };
  }

  /** Returns the first lines after the range. */
  async #linesAfter(client: Client, signal: AbortSignal): Promise<readonly TaskLine[]> {
    const selection = { ...this.#selection, since: this.#selection.until, until: null };
    const search = await OutputSearch.begin(client, this.#target, selection);
    const enough = new AbortController();
    let later: readonly TaskLine[] = [];
    for await (const lines of search.lines(AbortSignal.any([signal, enough.signal]), null)) {
      later = [...later, ...lines].slice(0, SHOWN_LINES.around);
      if (later.length === SHOWN_LINES.around) enough.abort();
    }
    return later;
  }

  #add({ task: id, slot, stream, time, text: whole }: TaskLine): void {
    // A progress bar draws each state over the last one.
    const last = whole.split("\r").findLast((part) => part !== "") ?? "";
    const cut = last.length > MAX_LINE_CHARACTERS ? `${last.slice(0, MAX_LINE_CHARACTERS)}…` : last;
    this.#notes.delete(id);
    if (
      this.#lines.push({ slot, stream, time, text: stripVTControlCharacters(cut) }) >
      MAX_BATCH_LINES
    )
      this.#dropped += this.#lines.splice(0, MAX_BATCH_LINES / 10).length;
  }

  #flush(send: (batch: LogBatch) => boolean, { nodes }: Snapshot): void {
    if (this.#found === null && this.#notes.size === 0) return;
    const away = nodes
      .filter((node) => this.#progress.nodes.has(node.id) && isAway(node))
      .map(({ name }) => name);
    const [extent, ...remarks] = this.#found?.search.remarks().map(({ text }) => text) ?? [];
    const notes = [...remarks, ...this.#notes.values()];
    if (away.length > 0)
      notes.push(
        `There is no answer from ${someInWords(away)}, so no new output comes from there.`,
      );
    if (!this.#isFirst && this.#lines.length === 0 && notes.join() === this.#told) return;
    const batch = { isFirst: this.#isFirst, lines: this.#lines, dropped: this.#dropped, notes };
    const hasEarlier = this.#found?.hasEarlier === true;
    if (!send({ ...batch, hasEarlier, ...(extent && { extent }) })) return;
    [this.#isFirst, this.#lines, this.#dropped, this.#told] = [false, [], 0, notes.join()];
  }
}
