import type { StepKind, WorkerTask } from "./task.ts";

/**
 * How many containers may be created or started at the same time. Without a limit, hundreds of new
 * assignments would overload the engine.
 */
export const MAX_STARTING = 12;

/**
 * How many containers may be created at the same time. This is less than MAX_STARTING, so that some
 * room is always left for starts. These are fast and must not wait until images are pulled.
 */
export const MAX_CREATING = 8;

/**
 * The limited places for creating and starting containers, shared by the node's jobs. A job gets
 * another place only if it holds fewer places than are free. So one job gets at most half of them,
 * and a job that pulls images for many minutes does not block the others.
 */
export class StartPlaces {
  readonly #all: Places = new Places(MAX_STARTING);
  readonly #creates: Places = new Places(MAX_CREATING);

  /** `tasks` are all tasks of the node. Those that are being created or started have a place. */
  constructor(tasks: Iterable<WorkerTask>) {
    for (const { job, step } of tasks) this.#add(job, step);
  }

  /** Takes a place for a step of this job. Returns false if the job must wait. */
  take(job: string, step: "create" | "start"): boolean {
    const isOpen = this.#all.isOpenTo(job) && (step === "start" || this.#creates.isOpenTo(job));
    if (isOpen) this.#add(job, step);
    return isOpen;
  }

  #add(job: string, step: StepKind | null): void {
    if (step === "create" || step === "start") this.#all.add(job);
    if (step === "create") this.#creates.add(job);
  }
}

class Places {
  #free: number;
  readonly #taken: Map<string, number> = new Map();

  constructor(size: number) {
    this.#free = size;
  }

  isOpenTo(job: string): boolean {
    return this.#free > (this.#taken.get(job) ?? 0);
  }

  add(job: string): void {
    this.#free -= 1;
    this.#taken.set(job, (this.#taken.get(job) ?? 0) + 1);
  }
}
