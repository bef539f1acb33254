import type { Millis } from "../../lib/millis.ts";
import type { Assignment } from "../../runtime/worker/checkpoint.ts";
import type { Worker } from "../../runtime/worker/worker.ts";
import type { TaskId } from "../../state/ids.ts";
import { HANDOVER_MS } from "../../state/tasks/maintenance.ts";
import { writtenData } from "../../state/tasks/volume.ts";
import type { Effect, NodeInput } from "./effect.ts";
import type { AssignmentUpdate } from "./message.ts";

/** A manager that is silent for this long will not help. An election takes less time. */
const SILENT_MS = 5_000;
/** After this time, all tasks are told to stop, even if those before them have not ended. */
const ORDER_MS = 15_000;

/** The longest time that a shutdown takes. A task may use its grace for open requests first. */
export function longestShutdownMs(tasks: readonly Assignment[]): number {
  const graceMs = Math.max(0, ...tasks.map(({ container }) => container.stopGraceMs));
  return HANDOVER_MS + SILENT_MS + ORDER_MS + 2 * graceMs;
}

/**
 * A node's own part in the shutdown of its machine. It waits while the manager moves tasks away,
 * and then stops the others. The worker learns nothing of these stops. So no task counts as failed,
 * and the next process finds them as after any other reboot (decision 0106).
 */
export class MachineShutdown {
  readonly #push: (effect: Effect) => void;
  #mustReboot = false;
  #beganAtMs: Millis | null = null;
  /** When the stops begin at the latest. */
  #stopAtMs: Millis = Infinity;
  /** The tasks that have not ended. Null before the stops begin. */
  #left: Map<TaskId, Assignment> | null = null;
  readonly #told: Set<TaskId> = new Set();

  constructor(push: (effect: Effect) => void) {
    this.#push = push;
  }

  get isStopping(): boolean {
    return this.#left !== null;
  }

  get isOver(): boolean {
    return this.#left?.size === 0;
  }

  /** `bootId`: that of this node's facts. */
  ordered(
    { isHandedOver, rebootOf }: AssignmentUpdate,
    bootId: string | undefined,
    now: Millis,
  ): void {
    const mustReboot = rebootOf !== undefined && rebootOf === bootId;
    if (mustReboot && !this.#mustReboot) this.#push({ kind: "reboot" });
    this.#mustReboot = mustReboot;
    if (isHandedOver === true && this.#beganAtMs !== null)
      this.#stopAtMs = Math.min(this.#stopAtMs, now);
  }

  /**
   * Call this only while the machine shuts down. `silentMs`: how long the manager has been silent.
   * Null if no manager can move tasks.
   */
  tick(worker: Pick<Worker, "unfinished">, silentMs: number | null, now: Millis): void {
    this.#beganAtMs ??= now;
    const waitMs = (silentMs ?? Infinity) >= SILENT_MS ? 0 : HANDOVER_MS + SILENT_MS;
    this.#stopAtMs = Math.min(this.#stopAtMs, now + waitMs);
    if (now < this.#stopAtMs) return;
    if (this.#left === null) {
      this.#left = new Map(worker.unfinished.map((each) => [each.task, each]));
      if (now - this.#beganAtMs >= HANDOVER_MS)
        this.#push({ kind: "note", text: "Some tasks have not moved in time, so they stop now" });
    }
    const left = [...this.#left.values()];
    const turn = now >= this.#stopAtMs + ORDER_MS ? Infinity : Math.min(...left.map(turnOf));
    for (const assignment of left) {
      const { task, container } = assignment;
      if (turnOf(assignment) > turn || this.#told.has(task)) continue;
      this.#told.add(task);
      this.#push({ kind: "note", text: `Stopping ${container.slot}` });
      this.#push({ kind: "engine", step: { kind: "stop", task, graceMs: container.stopGraceMs } });
    }
  }

  /** Passes on an effect of the worker, unless it could start a task again. */
  fromWorker(effect: Effect): void {
    if (effect.kind !== "engine" || !this.isStopping) this.#push(effect);
  }

  /** A stop that has failed is not repeated, because the engine's own shutdown follows. */
  fromEngine(input: NodeInput): void {
    if (input.kind === "step-done" && input.step === "stop") this.#left?.delete(input.task);
  }
}

/** Tasks without data stop first. Of the others, those with `depends_on` may need the rest. */
function turnOf({ container, isOrdered }: Assignment): number {
  if (writtenData(container).length === 0) return 0;
  return isOrdered ? 1 : 2;
}
