import { once } from "node:events";

import { stripVTControlCharacters } from "node:util";
import { isAway } from "../../conditions/machines.ts";
import type { LogBatch } from "../../contract/page.ts";
import { faultOf } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import type { Client } from "../client/client.ts";
import { type Begun, followLogs } from "../logs/follow.ts";
import type { TaskLine } from "../logs/lines.ts";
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

/** Reads the merged output of a job, service or task for one page. */
export class LogFeed {
  readonly #client: Client;
  readonly #target: string;
  readonly #begun: Begun = new Map();
  #isFirst = true;
  #lines: LogBatch["lines"][number][] = [];
  #dropped = 0;
  /** By the id of their task. A note goes when its task has output again. */
  #notes = new Map<string | null, string>();
  /** The notes of the last batch. */
  #told = "";

  constructor(client: Client, target: string) {
    this.#client = client;
    this.#target = target;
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
    const target = await findTarget(this.#client, this.#target);
    const tasks = await tasksOf(this.#client, target);
    until.throwIfAborted();
    this.#notes.delete(null);
    const tail = String(Math.floor(MAX_BATCH_LINES / 2 / Math.max(1, tasks.length)));
    await followLogs(
      this.#client,
      target,
      tasks,
      { follow: true, tail, since: null },
      {
        begun: this.#begun,
        take: async (lines) => {
          for await (const line of lines) this.#add(line);
        },
        onMissing: ({ task, why }) => {
          const note = sentences(`The output of ${task.slot} (task ${task.id}) is missing: ${why}`);
          this.#notes = new Map([...this.#notes.set(task.id, note)].slice(-MAX_NOTES));
        },
        until,
      },
    );
  }

  #add({ source: { id, slot }, stream, time, text: whole }: TaskLine): void {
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
    const sources = new Set(this.#begun.values().map(({ task }) => task.node));
    const away = nodes
      .filter((node) => sources.has(node.id) && isAway(node))
      .map(({ name }) => name);
    const notes = [...this.#notes.values()];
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
