import type { Millis } from "../../lib/millis.ts";
import { COMPOSE_PROJECT_LABEL, usesEngine } from "../../state/jobs/compose-identity.ts";
import { STOPPED_OUTSIDE } from "../../state/tasks/report-code.ts";
import { updateReport, type WorkerTask } from "./task.ts";

/*
 * A backup tool stops a container through the engine's socket, copies its files, and starts it
 * again. An engine that shuts down stops containers in the same way, but it stops the tool too. So
 * a stopped container waits only while a possible tool has run since before the stop.
 */

/** The tool may have failed, and would then leave the service down for good. */
export const OUTSIDE_STOP_MS = 3_600_000;

/** Returns since when the oldest possible tool has run. Infinity if none runs. */
export function toolStartMs(tasks: Iterable<WorkerTask>): Millis {
  let oldestMs = Infinity;
  for (const { container, report, spec } of tasks)
    if (container === "running" && spec !== null && usesEngine(spec))
      oldestMs = Math.min(oldestMs, report.startedAtMs ?? Infinity);
  return oldestMs;
}

/** Returns until when the task must not start by itself, and reports why. Null if it may start. */
export function heldUntilMs(task: WorkerTask, toolMs: () => Millis, now: Millis): Millis | null {
  const { interruptedAtMs: sinceMs, spec } = task;
  if (sinceMs === null || now >= sinceMs + OUTSIDE_STOP_MS) return null;
  if (spec?.options.labels?.[COMPOSE_PROJECT_LABEL] === undefined || toolMs() > sinceMs)
    return null;
  updateReport(task, { message: STOPPED_OUTSIDE });
  return sinceMs + OUTSIDE_STOP_MS;
}
