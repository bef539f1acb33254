import { once } from "node:events";

import { stripVTControlCharacters } from "node:util";
import { isAway } from "../../conditions/machines.ts";
import type { LogBatch, Subject } from "../../contract/page.ts";
import { lastOf } from "../../io/batches.ts";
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
const MAX_LINE_CHARACTERS = 2_000;
const MAX_NOTES = 5;
const RETRY_MS = 2_000;

type Range = Omit<Extract<Subject, { kind: "logs" }>, "kind" | "name">;

/** Reads the merged output of a job, service or task for one page. */
export class LogFeed {
  readonly #client: Client;
  readonly #target: string;
  readonly #selection: Selection;
  #progress = new Progress();
  /** What the search has remarked. Null until it has ended. */
  #remarks: readonly string[] | null = null;
  #isFirst = true;
  #lines: LogBatch["lines"][number][] = [];
  #dropped = 0;
  /** By the id of their task. A note goes when its task has output again. */
  #notes = new Map<string | null, string>();
  /** The notes of the last batch. */
  #told = "";

  constructor(client: Client, target: string, { sinceMs, untilMs, grep }: Range = {}) {
    this.#client = client;
    this.#target = target;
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
    watcher: Pick<Watcher, "connection" | "snapshot">,
    send: (batch: LogBatch) => boolean,
    signal: AbortSignal,
  ): Promise<void> {
    const batches = setInterval(() => this.#flush(send, watcher.snapshot), BATCH_MS);
    while (!signal.aborted) {
      const failed = new AbortController();
      const until = AbortSignal.any([signal, watcher.connection, failed.signal]);
      void this.#follow(until)
        .catch((error: unknown) => {
          const { message, hint } = faultOf(error);
          if (!until.aborted) this.#notes.set(null, sentences(message, hint));
        })
        // Without a note, the output of a single task has ended with the task.
        .then(() => this.#notes.size > 0 && setTimeout(() => failed.abort(), RETRY_MS).unref());
      // A read on a dead machine may hang for long, so the next attempt does not wait for this one.
      await once(until, "abort");
    }
    clearInterval(batches);
  }

  async #follow(until: AbortSignal): Promise<void> {
    const { since, until: end, grep, follow } = this.#selection;
    const isSearch = (since ?? end ?? grep) !== null;
    const target = await findTarget(this.#client, this.#target);
    const current = follow ? await tasksOf(this.#client, target) : null;
    if (isSearch && this.#remarks === null) await this.#search(until);
    until.throwIfAborted();
    this.#notes.delete(null);
    if (current === null) return;
    const tail = isSearch
      ? null
      : Math.floor(MAX_BATCH_LINES / 2 / Math.max(1, current.tasks.length));
    await followLogs(
      this.#client,
      target,
      current,
      { ...this.#selection, tail },
      {
        progress: this.#progress,
        take: async (lines) => {
          for await (const line of lines) this.#add(line);
        },
        onMissing: (missing) => {
          const [{ task }, note] = [missing, sentences(missingText(missing))];
          this.#notes = new Map([...this.#notes.set(task.id, note)].slice(-MAX_NOTES));
        },
        until,
      },
    );
  }

  /** Takes the last lines of the range at once, so that an interrupted search can be repeated. */
  async #search(signal: AbortSignal): Promise<void> {
    const selection = { ...this.#selection, tail: MAX_BATCH_LINES + 1 };
    const search = await OutputSearch.begin(this.#client, this.#target, selection);
    const progress = new Progress();
    const all = async function* all(): AsyncGenerator<TaskLine> {
      for await (const lines of search.lines(signal, progress)) yield* lines;
    };
    const last = await Array.fromAsync(lastOf(all(), selection.tail));
    signal.throwIfAborted();
    for (const line of last.slice(-MAX_BATCH_LINES)) this.#add(line);
    this.#progress = progress;
    this.#remarks = search.remarks().map(({ text }) => text);
    if (last.length > MAX_BATCH_LINES)
      this.#remarks = [
        ...this.#remarks,
        "The range has more lines than the page shows. These are its last ones.",
      ];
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
    const away = nodes
      .filter((node) => this.#progress.nodes.has(node.id) && isAway(node))
      .map(({ name }) => name);
    const notes = [...(this.#remarks ?? []), ...this.#notes.values()];
    if (away.length > 0)
      notes.push(
        `There is no answer from ${someInWords(away)}, so no new output comes from there.`,
      );
    if (!this.#isFirst && this.#lines.length === 0 && notes.join() === this.#told) return;
    if (!send({ isFirst: this.#isFirst, lines: this.#lines, dropped: this.#dropped, notes }))
      return;
    [this.#isFirst, this.#lines, this.#dropped, this.#told] = [false, [], 0, notes.join()];
  }
}
