import { z } from "zod";
import { Repeated } from "../../../io/repeated.ts";
import { type Fault, fault, faultOf, messageOf, OrchError } from "../../../lib/errors.ts";
import type { LogLine, LogOrigin } from "../../../runtime/engine.ts";
import type { Worker } from "../../../runtime/worker/worker.ts";
import type { TaskId } from "../../../state/ids.ts";
import type { LocalNode } from "../../local-node.ts";
import type { OutputArchive } from "./archive.ts";
import type { OutputEngines } from "./local-output.ts";
import { indexOfTask, partsOfSlot } from "./scope.ts";

/** The new tasks of an update start first, and one pass saves all that have ended meanwhile. */
const SAVE_AFTER_MS = 5_000;
const CHECK_AFTER_MS = 1_000;
const RETRY_MS = 10_000;
const HOUR_MS = 3_600_000;
const READ_MS = 5_000;
/** Saving fails if the engine sends nothing for this long. */
const SILENCE_MS = 30_000;
/** A container is removed without its output after this many failures of its engine. */
const MAX_ATTEMPTS = 3;
/** Saving a task ends after this time, which includes its wait for others. */
const SAVE_MS = 180_000;
const MAX_REMOVED_JOBS = 1_000;

const jobSchema = z.object({ createdIndex: z.number().default(0) });

type SavedRun = Pick<LogOrigin, "startedAtMs"> & { readonly resumptions: number };

interface SaverParts {
  readonly archive: OutputArchive;
  readonly engines: OutputEngines;
  readonly local: Pick<LocalNode, "request"> & {
    readonly node: {
      readonly worker: Pick<Worker, "isListed" | "assignments" | "unfinished">;
    };
  };
  readonly log: (line: string) => void;
}

/** Saves the output of tasks that have ended, and deletes that of jobs that were removed. */
export class OutputSaver {
  readonly #parts: SaverParts;
  readonly #upkeep = new Repeated(() => this.#run().catch(() => RETRY_MS));
  readonly #stopped = new AbortController();
  /** Ended tasks that still have a container, with the run up to which it is saved. */
  readonly #seen = new Map<TaskId, SavedRun>();
  readonly #failures = new Map<TaskId, number>();
  /** The jobs that may have been removed. */
  readonly #doubted = new Set<string>();
  /** For each removed job, the log index before which its tasks were created. */
  readonly #removed = new Map<string, number>();
  readonly #checking = new Map<string, Promise<boolean>>();
  #checkAllAtMs = 0;

  constructor(parts: SaverParts) {
    this.#parts = parts;
  }

  /** Returns a function that stops the work. */
  start(): () => void {
    this.soon();
    return () => {
      this.#upkeep.stop();
      this.#stopped.abort();
    };
  }

  /** Call this when a task may have ended. */
  soon(): void {
    this.#upkeep.runWithin(SAVE_AFTER_MS);
  }

  /** Asks the manager whether a job still exists, or with null, whether each job does. */
  async check(job: string | null): Promise<void> {
    if (job === null) this.#checkAllAtMs = 0;
    else if ((await this.#parts.archive.jobs()).has(job)) this.#doubted.add(job);
    else return;
    void this.#upkeep.now();
  }

  /** Call this before a container is removed. Returns a fault if the removal must wait. */
  async beforeRemoval(task: TaskId): Promise<Fault | null> {
    const { archive, engines, log } = this.#parts;
    const attempts = (this.#failures.get(task) ?? 0) + 1;
    const mayRetry = (error: unknown): boolean =>
      this.#stopped.signal.aborted ||
      (faultOf(error).code === "engine-unavailable" && attempts < MAX_ATTEMPTS);
    let origin: LogOrigin | null = null;
    try {
      origin = await engines.logOrigin(task);
      if (origin !== null && this.#seen.get(task)?.startedAtMs !== origin.startedAtMs) {
        await this.#checkOnce(partsOfSlot(origin.slot).job);
        await this.#save(task, origin, (error) => !mayRetry(error));
      }
    } catch (error) {
      this.#failures.set(task, attempts);
      if (mayRetry(error)) return faultOf(error);
      // This is a container whose log driver keeps nothing.
      if (faultOf(error).code !== "engine-refused") {
        log(`Output of task ${task} is lost, because it could not be saved: ${messageOf(error)}`);
        if (origin !== null) await archive.noteLoss(task, origin.slot);
      }
    }
    this.#failures.delete(task);
    this.#seen.delete(task);
    if (origin !== null) {
      // The containers of a job are removed after the job itself.
      this.#doubted.add(partsOfSlot(origin.slot).job);
      this.#upkeep.runWithin(CHECK_AFTER_MS);
    }
    return null;
  }

  /** All containers of a job that are removed together share one question to the manager. */
  #checkOnce(job: string): Promise<boolean> {
    const checking =
      this.#checking.get(job) ??
      this.#forgetIfRemoved(job)
        .catch(() => false)
        .finally(() => this.#checking.delete(job));
    this.#checking.set(job, checking);
    return checking;
  }

  /** Throws if the output cannot be read. If `isFinal` says so, the lines until then are kept. */
  async #save(
    task: TaskId,
    origin: LogOrigin,
    isFinal: (error: unknown) => boolean,
  ): Promise<void> {
    const { archive, engines } = this.#parts;
    const { job } = partsOfSlot(origin.slot);
    if (origin.startedAtMs === null || indexOfTask(task) < (this.#removed.get(job) ?? 0)) return;
    const limit = AbortSignal.any([AbortSignal.timeout(SAVE_MS), this.#stopped.signal]);
    const failures: unknown[] = [];
    await archive.save(task, origin, async function* lines() {
      try {
        yield* wholeOutput(engines, task, limit);
      } catch (error) {
        if (faultOf(error).code === "engine-refused" || !isFinal(error)) throw error;
        failures.push(error);
      }
    });
    if (failures.length > 0) throw failures[0];
  }

  /** Returns the wait before the next run. */
  async #run(): Promise<number> {
    const { archive, local } = this.#parts;
    if (performance.now() >= this.#checkAllAtMs) {
      this.#checkAllAtMs = performance.now() + HOUR_MS;
      for (const job of await archive.jobs()) this.#doubted.add(job);
      await archive.trim();
    }
    for (const job of this.#doubted) if (!(await this.#forgetIfRemoved(job))) break;
    if (local.node.worker.isListed) await this.#saveEnded();
    return this.#doubted.size > 0 || !local.node.worker.isListed ? RETRY_MS : HOUR_MS;
  }

  async #saveEnded(): Promise<void> {
    const { engines, local } = this.#parts;
    const { assignments, unfinished } = local.node.worker;
    const live = new Set(unfinished.map(({ task }) => task));
    const present = new Set(engines.tasks);
    for (const task of this.#seen.keys()) if (!present.has(task)) this.#seen.delete(task);
    for (const { task, resumptions = 0 } of assignments) {
      if (live.has(task) || this.#seen.get(task)?.resumptions === resumptions) continue;
      try {
        const origin = await engines.logOrigin(task);
        if (origin === null) continue;
        await this.#save(task, origin, () => false);
        this.#seen.set(task, { startedAtMs: origin.startedAtMs, resumptions });
      } catch {
        // The container still has the output, and its removal tries again.
      }
    }
  }

  /** Returns false if no manager answers. */
  async #forgetIfRemoved(job: string): Promise<boolean> {
    const { archive, local } = this.#parts;
    // These tasks were created before the manager answers. Later ones may be those of a new job.
    const known = [...this.#parts.engines.tasks, ...(await archive.tasksOf(job))];
    const nextIndex = known.reduce((most, task) => Math.max(most, indexOfTask(task)), 0) + 1;
    this.#doubted.delete(job);
    const query = { kind: "job-created", job } as const;
    const response = await local.request({ kind: "read", query, stale: false }, READ_MS);
    if (response.kind === "refused" && response.fault.code !== "not-found") {
      this.#doubted.add(job);
      return false;
    }
    const body = response.kind === "ok" ? response.body : null;
    const beforeIndex = body === null ? nextIndex : jobSchema.parse(body).createdIndex;
    this.#removed.delete(job);
    this.#removed.set(job, beforeIndex);
    const [oldest = ""] = this.#removed.keys();
    if (this.#removed.size > MAX_REMOVED_JOBS) this.#removed.delete(oldest);
    await archive.forget(job, beforeIndex);
    return true;
  }
}

/** Throws if `limit` aborts, or the engine falls silent. */
async function* wholeOutput(
  engines: OutputEngines,
  task: TaskId,
  limit: AbortSignal,
): AsyncGenerator<LogLine> {
  limit.throwIfAborted();
  const silent = new AbortController();
  const signal = AbortSignal.any([silent.signal, limit]);
  const silence = new OrchError(fault("engine-unavailable", "The engine sends no output", ""));
  let isMoving = true;
  const watch = setInterval(
    () => (isMoving ? (isMoving = false) : silent.abort(silence)),
    SILENCE_MS,
  );
  try {
    for await (const line of engines.logs(task, {
      follow: false,
      tail: null,
      since: null,
      signal,
    })) {
      isMoving = true;
      yield line;
      signal.throwIfAborted();
    }
  } finally {
    clearInterval(watch);
  }
  signal.throwIfAborted();
}
