import type { Millis } from "../../lib/millis.ts";
import type { Task } from "./task.ts";

/** Returns the task with the result of its active check. */
export function withActivity(task: Task, isActive: boolean, nowMs: Millis): Task {
  if (isActive === (task.isActive === true)) return task;
  const { isActive: _before, ...rest } = task;
  return isActive ? { ...rest, isActive } : { ...rest, activeUntilMs: nowMs };
}

/** Whether the task has an active check, and does not pass it. */
export function isPassive({ spec, isActive }: Task): boolean {
  return spec.active !== undefined && isActive !== true;
}
