import type { Millis } from "../../lib/millis.ts";
import { updateReport, type WorkerTask } from "./task.ts";

/**
 * The wait between two reports about one pull. It grows with the age of the pull, because each
 * report becomes a log entry.
 */
const GAP_MS = { min: 2_000, max: 30_000 } as const;

/**
 * Reports a pull's progress as the reason why the task is `preparing`, unless the last report is
 * too recent.
 */
export function onPullProgress(task: WorkerTask, text: string, now: Millis): void {
  if (task.step !== "create" || task.report.state !== "preparing" || task.assignment === null)
    return;
  const { sinceMs, nextMs } = task.pull ?? { sinceMs: now, nextMs: now };
  if (now < nextMs) return;
  const gapMs = Math.min(GAP_MS.max, Math.max(GAP_MS.min, (now - sinceMs) / 4));
  task.pull = { sinceMs, nextMs: now + gapMs };
  updateReport(task, {
    code: "pulling",
    message: `pulls ${task.assignment.container.image}: ${text}`,
  });
}

/** Called when a step has ended. The task may stay `preparing`, but not because of a pull. */
export function endPull(task: WorkerTask): void {
  task.pull = null;
  if (task.report.code === "pulling") updateReport(task, { message: "" });
}

/**
 * Puts the first task of each image before all others. Otherwise the replicas of one service would
 * take all places while they wait for one pull, and the images would be pulled one by one.
 */
export function imagesFirst(tasks: readonly WorkerTask[]): ReadonlySet<WorkerTask> {
  const firsts = new Map<unknown, WorkerTask>();
  for (const task of tasks) {
    const image = task.assignment?.container.image;
    if (!firsts.has(image)) firsts.set(image, task);
  }
  return new Set([...firsts.values(), ...tasks]);
}
