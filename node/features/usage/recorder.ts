import { availableParallelism, totalmem } from "node:os";
import type { RouteCounts } from "../../../contract/requests.ts";
import { within } from "../../../io/waits.ts";
import { messageOf } from "../../../lib/errors.ts";
import type { TaskUsage, Usage } from "../../../runtime/engine.ts";
import { every } from "../../../runtime/pulse.ts";
import { loadUsage, saveUsage } from "./files.ts";
import { MachineMeter, type OwnTask, RouteMeter, type Rows, ServiceMeter } from "./meters.ts";
import { type Kind, MINUTE_MS, type Row, UsageTable } from "./table.ts";

/** A look at the machines reads only what the node has in memory anyway. */
export const LOOK_MS = 5_000;
/** A quiet machine writes this rarely. A strained one may soon die, so it writes every minute. */
const SAVE_MINUTES = 5;
const STRAINED = { cpu: 0.5, memory: 0.85 } as const;
/** How long a question waits for the engine. Before Docker 25, it answers once a second. */
const PEEK_MS = 1_500;
/** How long a node that stops waits for its disk. */
const STOP_MS = 2_000;

export interface Heard {
  readonly node: string;
  readonly usage: Usage;
  readonly ageMs: number;
}

/** What a node can measure. */
export interface Sources {
  readonly self: string;
  /** The cluster's date, so that the minutes of all nodes begin together. */
  dateMs(): number;
  steadyMs(): number;
  /** This machine, and on a log holder all others that are alive. */
  machines(): readonly Heard[];
  holdsLog(): boolean;
  tasks(): readonly OwnTask[];
  measure(tasks: readonly string[]): Promise<readonly TaskUsage[]>;
  routeCounts(): { readonly counts: readonly RouteCounts[]; readonly atMs: number };
}

/** Keeps a node's part of the usage history: a row for each minute. See decision 0110. */
export class UsageRecorder {
  readonly table = new UsageTable();
  readonly #sources: Sources;
  readonly #folder: string;
  readonly #log: (line: string) => void;
  readonly #routes = new RouteMeter();
  #machines = new MachineMeter();
  #services: ServiceMeter | null = null;
  #minute: number | null = null;
  #unsavedFrom = Infinity;
  #isFailing = false;
  #loading: Promise<void> = Promise.resolve();
  #measuring: Promise<void> | null = null;
  #saving: Promise<void> | null = null;
  #peek: { readonly atMs: number; readonly done: Promise<void> } | null = null;

  constructor(sources: Sources, folder: string, log: (line: string) => void) {
    this.#sources = sources;
    this.#folder = folder;
    this.#log = log;
  }

  /** Returns a function that ends the recording, and saves the rest. */
  start(): () => Promise<void> {
    const { table } = this;
    this.#services = new ServiceMeter(this.#sources.tasks(), this.#sources.steadyMs());
    this.#loading = loadUsage(this.#folder, table, Math.floor(this.#sources.dateMs() / MINUTE_MS));
    const stop = every(LOOK_MS, () => void this.look());
    return async () => {
      stop();
      if (this.#minute === null) return;
      this.#putMachines(this.#minute);
      const last = this.#minute;
      const saved = Promise.resolve(this.#saving).then(() => this.#save(last));
      await within(saved, STOP_MS);
    };
  }

  /** Notes the machines. In a new minute, also completes the last one. Never rejects. */
  async look(): Promise<void> {
    const sources = this.#sources;
    const [ended, minute] = [this.#minute, Math.floor(sources.dateMs() / MINUTE_MS)];
    const isNew = minute !== ended;
    this.#minute = minute;
    if (isNew && ended !== null) {
      this.#putMachines(ended);
      this.#putRoutes(ended);
      this.#machines = new MachineMeter();
    }
    if (isNew || !this.#routes.isCounting) {
      const { counts, atMs } = sources.routeCounts();
      this.#routes.mark(counts, atMs);
    }
    for (const { node, usage, ageMs } of sources.machines()) this.#machines.add(node, usage, ageMs);
    if (!isNew) return;
    this.table.prune(minute);
    // An engine or a disk that hangs gets no second call.
    this.#measuring ??= this.#putServices(ended, true).finally(() => (this.#measuring = null));
    await within(this.#measuring, MINUTE_MS / 2);
    if (ended === null || !(minute - this.#unsavedFrom >= SAVE_MINUTES || this.#isStrained)) return;
    this.#saving ??= this.#save(minute - 1).finally(() => (this.#saving = null));
    await this.#saving;
  }

  /** Waits for the files. With `isLive`, also fills in the present minute as far as it has come. */
  async prepare(kind: Kind, isLive: boolean): Promise<void> {
    await this.#loading;
    const minute = this.#minute;
    if (!isLive || minute === null) return;
    this.#putMachines(minute);
    this.#putRoutes(minute);
    if (kind !== "service") return;
    const atMs = this.#sources.steadyMs();
    if (this.#measuring === null && atMs - (this.#peek?.atMs ?? -Infinity) >= LOOK_MS / 2)
      this.#peek = { atMs, done: this.#putServices(minute, false) };
    await within(Promise.all([this.#measuring, this.#peek?.done]), PEEK_MS);
  }

  get #isStrained(): boolean {
    const [cpuMilli = 0, memoryMib = 0] = this.#machines.rows.get(this.#sources.self) ?? [];
    return (
      cpuMilli > STRAINED.cpu * availableParallelism() * 1_000 ||
      memoryMib > (STRAINED.memory * totalmem()) / 2 ** 20
    );
  }

  #putMachines(minute: number): void {
    const { rows, sum } = this.#machines;
    this.#putAll("node", minute, rows);
    if (rows.size > 0 && this.#sources.holdsLog()) this.#put("cluster", "", minute, sum);
  }

  #putRoutes(minute: number): void {
    const { counts, atMs } = this.#sources.routeCounts();
    const rates = this.#routes.rows(counts, atMs);
    if (rates === null) return;
    this.#putAll("route", minute, rates.routes);
    this.#put("proxy", "", minute, rates.sum);
  }

  async #putServices(minute: number | null, isEnd: boolean): Promise<void> {
    const tasks = this.#sources.tasks();
    // An engine that fails leaves a gap, and is a condition of its own.
    const usages = await this.#sources.measure(tasks.map(({ task }) => task)).catch(() => null);
    if (usages === null || this.#services === null || (!isEnd && minute !== this.#minute)) return;
    const nowMs = this.#sources.steadyMs();
    if (minute !== null) {
      // A task that has moved since the last peek now counts on its new node.
      this.table.clear("service", minute);
      this.#putAll("service", minute, this.#services.rows(tasks, usages, nowMs));
    }
    if (isEnd) this.#services.mark(tasks, usages, nowMs);
  }

  #putAll(kind: Kind, minute: number, rows: Rows): void {
    for (const [name, row] of rows) this.#put(kind, name, minute, row);
  }

  #put(kind: Kind, name: string, minute: number, row: Row): void {
    this.table.put(kind, name, minute, row);
    this.#unsavedFrom = Math.min(this.#unsavedFrom, minute);
  }

  async #save(last: number): Promise<void> {
    let first = this.#unsavedFrom;
    this.#unsavedFrom = last + 1;
    try {
      await saveUsage(this.#folder, this.table, first, last, (saved) => (first = saved + 1));
      this.#isFailing = false;
    } catch (error) {
      this.#unsavedFrom = Math.min(this.#unsavedFrom, first);
      if (!this.#isFailing)
        this.#log(`The usage history stays in memory until it can be saved: ${messageOf(error)}`);
      this.#isFailing = true;
    }
  }
}
