import type { Millis } from "../../lib/millis.ts";
import type { DataOf } from "../schemas/data-of.ts";
import type {
  taskPortSchema,
  taskReportSchema,
  taskSchema,
  taskStateSchema,
} from "../schemas/tasks/task.ts";

/** One placement of one slot on one node, in the replicated state. */
export interface Task extends DataOf<typeof taskSchema> {}
export interface TaskPort extends DataOf<typeof taskPortSchema> {}
export interface TaskReport extends DataOf<typeof taskReportSchema> {}
export type TaskState = DataOf<typeof taskStateSchema>;

/** The longest message that a worker reports about a task, and that the state keeps. */
export const MAX_MESSAGE_CHARACTERS = 1000;
/** Begins the message of a task that runs again. The cause of the failure follows. */
export const RESTARTED = "restarted after a failure: ";

const ENDS = ["complete", "failed", "stopped", "lost", "rejected", "orphaned"] as const;

/**
 * The states to which a task can change from each state. A worker may report several steps at once,
 * so each state leads to all later ones. A task never returns to an earlier state, with two
 * exceptions: a lost task is reinstated if its node returns and the task still runs there
 * (apply/tasks/reinstate.ts), and a user's start resumes an ended one (apply/tasks/resume.ts).
 */
export const TRANSITIONS: Readonly<Record<TaskState, readonly TaskState[]>> = {
  pending: ["assigned", "stopped"],
  assigned: ["preparing", "starting", "running", "stopping", ...ENDS],
  preparing: ["starting", "running", "stopping", ...ENDS],
  starting: ["running", "stopping", ...ENDS],
  running: ["stopping", ...ENDS],
  stopping: [...ENDS],
  complete: [],
  failed: [],
  stopped: [],
  lost: [],
  rejected: [],
  orphaned: [],
};

/** Whether a task in this state has ended. */
export function isTerminal(state: TaskState): boolean {
  return TRANSITIONS[state].length === 0;
}

/** Whether the task has not ended and was not told to stop. */
export function isLive({ state, desired }: Task): boolean {
  return desired === "running" && !isTerminal(state);
}

/** Whether the task should run, does run, and is not unhealthy. */
export function isUp(task: Pick<Run, "desired" | "state" | "healthy">): boolean {
  return task.desired === "running" && task.state === "running" && task.healthy !== false;
}

/** What a task and its view say about the present run of its container. */
export interface Run extends Pick<Task, "desired" | "healthy" | "pause" | "startedAtMs"> {
  readonly state: TaskState | "unknown";
}

/** Whether the task is up, and has run for `forMs` since its last start. */
export function hasLasted(task: Run, forMs: number, now: Millis): boolean {
  return now >= lastsAt(task, forMs);
}

/** Returns from when on `hasLasted` holds, unless the task changes. It may be Infinity. */
export function lastsAt(task: Run, forMs: number): Millis {
  if (!isUp(task) || task.pause !== null) return Infinity;
  return (task.startedAtMs ?? (forMs === 0 ? 0 : Infinity)) + forMs;
}

/** Whether the task is still up, although its last health check has failed. */
export function isFaltering(task: Task): boolean {
  return isUp(task) && task.code === "check-failed";
}

/** Whether the task is on trial beside its slot's current task. */
export function isSuccessor(task: Task): boolean {
  return task.trial === "beside" && isLive(task);
}
