import type { EngineStep } from "../../runtime/engine.ts";
import type { MemoryMachine } from "../../runtime/memory/engine.ts";
import type { TaskId } from "../../state/ids.ts";

/** For so long after a boot, the manual lets no task with data start without a manager. */
const WAIT_MS = 45_000;

/** Follows which tasks a machine has started right after a boot, without word from a manager. */
export class Boots {
  readonly #blind: Set<TaskId> = new Set();
  #stopped: ReadonlySet<TaskId> = new Set();
  #sinceMs = 0;

  /** Called when a process of the node starts. All times are by that process's clock. */
  begin({ containers }: MemoryMachine, now: number): void {
    const stopped = containers.entries().filter(([, { status }]) => status.state !== "running");
    [this.#stopped, this.#sinceMs] = [new Set(stopped.map(([task]) => task)), now];
  }

  performs(step: EngineStep, hasHeardManager: () => boolean, now: number): void {
    if (step.kind !== "start") return;
    const isEarly = this.#stopped.has(step.task) && now < this.#sinceMs + WAIT_MS;
    if (isEarly && !hasHeardManager()) this.#blind.add(step.task);
    else this.#blind.delete(step.task);
  }

  isBlind(task: TaskId): boolean {
    return this.#blind.has(task);
  }
}
