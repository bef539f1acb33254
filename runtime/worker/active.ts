import type { Millis } from "../../lib/millis.ts";
import { argvOfTest } from "../../state/services/check-command.ts";
import type { EngineStep, StepOutcome } from "../engine.ts";
import { updateReport, type WorkerTask } from "./task.ts";

/*
 * The active check says whether a task belongs behind its service's name (decision 0105). It runs
 * beside the task's steps, and a failure restarts nothing.
 */

/** Returns when the task's next active check is due. Null if it needs none, or one is in flight. */
export function testAtMs(task: WorkerTask, now: Millis): Millis | null {
  const { assignment, report, testedAtMs } = task;
  if (assignment?.active === undefined || task.testedAttempt !== null) return null;
  const runs = report.state === "running" || report.state === "stopping";
  if (!runs || report.pause !== null || task.container !== "running") return null;
  // The clock may have been set back.
  return testedAtMs === null || testedAtMs > now ? now : testedAtMs + assignment.active.intervalMs;
}

/** Returns the check that is due now, if any, and counts it as in flight. */
export function beginTest(task: WorkerTask, now: Millis): readonly EngineStep[] {
  const check = task.assignment?.active;
  if (check === undefined || (testAtMs(task, now) ?? Infinity) > now) return [];
  task.testedAttempt = task.report.attempts;
  const { test, timeoutMs } = check;
  return [{ kind: "test", task: task.id, argv: argvOfTest(test), timeoutMs }];
}

/**
 * If the engine cannot tell, the last result stays, because a database works without its engine.
 * The overlay then prefers an active task on another node.
 */
export function endTest(task: WorkerTask, outcome: StepOutcome, now: Millis): void {
  const isCurrent = task.testedAttempt === task.report.attempts;
  task.testedAttempt = null;
  task.testedAtMs = now;
  if (isCurrent && outcome.kind === "done")
    updateReport(task, { isActive: outcome.hasPassed === true ? true : undefined });
}
