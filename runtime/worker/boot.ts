import type { Millis } from "../../lib/millis.ts";
import type { TaskId } from "../../state/ids.ts";
import type { VolumeSpec } from "../../state/spec.ts";
import { writtenData } from "../../state/tasks/volume.ts";
import type { WorkerTask } from "./task.ts";

/**
 * How long a task with data waits for a manager after a boot. Then it starts anyway, because the
 * cluster may have no majority. This is less than ORDER_WAIT_MS, so that a database still starts
 * before the services that depend on it.
 */
export const BOOT_WAIT_MS = 45_000;

/**
 * Holds back the tasks with data that the worker knows only from its disk. While the machine was
 * off, a user may have recovered their data on another node, and whatever they wrote here would be
 * lost. A lease ends the wait, because only a node with current assignments gets one.
 */
export class BootWait {
  readonly #held: Set<TaskId> = new Set();
  /** Null until the engine has listed its containers. */
  #untilMs: Millis | null = null;

  /** `remembered`: the tasks of the checkpoint. */
  constructor(remembered: Iterable<WorkerTask>) {
    for (const task of remembered) if (hasData(task)) this.#held.add(task.id);
  }

  get needsLease(): boolean {
    return this.#held.size > 0;
  }

  /** Called when this process gets a lease. */
  end(): void {
    this.#held.clear();
  }

  /**
   * Returns until when the task must not start, or null if it may. Call this only once the
   * containers are listed. A task that is found running has only lost its node's process.
   */
  heldUntilMs({ id, container }: WorkerTask, now: Millis): Millis | null {
    this.#untilMs = Math.min(this.#untilMs ?? Infinity, now + BOOT_WAIT_MS);
    if (container === "running" || now >= this.#untilMs) this.#held.delete(id);
    return this.#held.has(id) ? this.#untilMs : null;
  }
}

function hasData({ spec, report }: WorkerTask): boolean {
  if (spec === null) return false;
  return report.hasVolumes === true || writtenData(spec).length > 0 || spec.volumes.some(mayMove);
}

/** A task that only reads such a mount would answer with outdated data. */
function mayMove(mount: VolumeSpec): boolean {
  if (mount.kind !== "named" && mount.kind !== "bind") return mount.kind === "anonymous";
  return !mount.shared && (mount.kind === "named" || mount.relative !== undefined);
}
