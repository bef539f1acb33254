import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { stripVTControlCharacters } from "node:util";
import type { LogBatch } from "../../contract/page.ts";
import { faultOf } from "../../lib/errors.ts";
import type { Client } from "../client/client.ts";
import { followLogs } from "../logs/follow.ts";
import type { TaskLine } from "../logs/lines.ts";
import { tasksOf } from "../logs/tasks.ts";
import { findTarget } from "../target.ts";
import type { Watcher } from "./watcher.ts";
import { sentences } from "./words.ts";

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
  #isFirst = true;
  #lines: LogBatch["lines"][number][] = [];
  #dropped = 0;
  /** By the id of their task. A note goes when its task has output again. */
  #notes = new Map<string | null, string>();
  #hasNews = false;

  constructor(client: Client, target: string) {
    this.#client = client;
    this.#target = target;
  }

  /** Runs until `signal` aborts. `send` returns false if the page cannot take a batch now. */
  async run(
    watcher: Pick<Watcher, "connection">,
    send: (batch: LogBatch) => boolean,
    signal: AbortSignal,
  ): Promise<void> {
    const batches = setInterval(() => this.#flush(send), BATCH_MS);
    while (!signal.aborted) {
      const until = AbortSignal.any([signal, watcher.connection]);
      try {
        await this.#follow(until);
      } catch (error) {
        const { message, hint } = faultOf(error);
        if (!until.aborted)
          [this.#notes, this.#hasNews] = [new Map([[null, sentences(message, hint)]]), true];
        await delay(RETRY_MS, null, { signal: until }).catch(() => null);
      }
    }
    clearInterval(batches);
  }

  async #follow(until: AbortSignal): Promise<void> {
    const target = await findTarget(this.#client, this.#target);
    const tasks = await tasksOf(this.#client, target);
    until.throwIfAborted();
    [this.#isFirst, this.#lines, this.#dropped, this.#notes] = [true, [], 0, new Map()];
    this.#hasNews = true;
    const tail = String(Math.floor(MAX_BATCH_LINES / 2 / Math.max(1, tasks.length)));
    await followLogs(
      this.#client,
      target,
      tasks,
      { follow: true, tail, since: null },
      {
        take: async (lines) => {
          for await (const line of lines) this.#add(line);
        },
        onMissing: ({ task, why }) => {
          const note = sentences(`The output of ${task.slot} (task ${task.id}) is missing: ${why}`);
          this.#notes = new Map([...this.#notes.set(task.id, note)].slice(-MAX_NOTES));
          this.#hasNews = true;
        },
        until,
      },
    );
    // The output of a single task has ended with the task.
    if (!until.aborted) await once(until, "abort");
  }

  #add({ source: { id, slot }, stream, time, text: whole }: TaskLine): void {
    const cut =
      whole.length > MAX_LINE_CHARACTERS ? `${whole.slice(0, MAX_LINE_CHARACTERS)}…` : whole;
    this.#hasNews = true;
    this.#notes.delete(id);
    if (
      this.#lines.push({ slot, stream, time, text: stripVTControlCharacters(cut) }) >
      MAX_BATCH_LINES
    )
      this.#dropped += this.#lines.splice(0, MAX_BATCH_LINES / 10).length;
  }

  #flush(send: (batch: LogBatch) => boolean): void {
    const batch = {
      isFirst: this.#isFirst,
      lines: this.#lines,
      dropped: this.#dropped,
      notes: [...this.#notes.values()],
    };
    if (!this.#hasNews || !send(batch)) return;
    [this.#isFirst, this.#lines, this.#dropped, this.#hasNews] = [false, [], 0, false];
  }
}
