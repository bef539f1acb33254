import type { Millis } from "../../lib/millis.ts";
import { goalOf, STEPS, updateReport, type WorkerTask } from "./task.ts";

const NOT_AGAIN = "its container was removed or stopped after it may have started";

/**
 * Whether the task starts once, and that start may have happened. The report has a start time from
 * the first doubt on.
 */
export function mayHaveStarted({ assignment, report }: WorkerTask): boolean {
  return assignment?.startsOnce === true && report.startedAtMs !== null;
}

/**
 * Fails a task whose next step could start its work a second time. A start without an answer may be
 * repeated on the same container, because the engine knows whether that container has run.
 */
export function refuseSecondStart(task: WorkerTask, now: Millis): void {
  if (!mayHaveStarted(task)) return;
  const next = STEPS[goalOf(task)][task.container];
  if (next !== "create" && next !== "start") return;
  const mayBeNew = task.container === "created" || task.container === "unknown";
  if (mayBeNew && task.report.state !== "running") return;
  const end = { healthy: null, pause: null, message: NOT_AGAIN, finishedAtMs: now };
  updateReport(task, { state: "failed", ...end });
}
