import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { PlanAction } from "../../state/command.ts";
import { type Job, retryVersion } from "../../state/jobs/job.ts";
import { isOutdated, openRollout, type RolloutFailure } from "../../state/jobs/rollout.ts";
import { stepsOf } from "../../state/jobs/steps.ts";
import { isBatch } from "../../state/services/slots.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isSpentStep } from "../../state/tasks/one-start.ts";
import { retryVersionOf } from "../../state/jobs/second-starts.ts";
import { isLive, isTerminal, type Task } from "../../state/tasks/task.ts";
import { resultOf } from "../batch-result.ts";
import { mayRetry, replaceAt, RETRIES } from "../reconcile.ts";
import { wantedSlots } from "../slots.ts";
import { firstWait, isWaiting, releasedAt, waitReason } from "../start-order.ts";

/** How long a step may keep restarting, unless it has a progress deadline. */
const RESTARTS_MS = 30_000;

type Failure = Omit<RolloutFailure, "slot">;

/** Finds a step that has failed for good. Each version may bring new services that wait for it. */
export function stepFailure(
  state: ClusterState,
  job: Job,
  now: Millis,
  wakeAt: (atMs: Millis) => void,
): PlanAction | null {
  const { version, spec, stopped, failedSteps = [] } = job;
  const isDue = (atMs: Millis): boolean => {
    if (atMs > now) wakeAt(atMs);
    return atMs <= now;
  };
  const awaited = new Set(
    spec.services.flatMap((each) => (stopped.includes(each.name) ? [] : stepsOf(each))),
  );
  for (const known of failedSteps) {
    // A user may have restarted the failed task. If the new one fails too, the record names that.
    const newest = state.tasksOfSlot(job.name, known.step, known.slot).at(-1);
    const isRestarted =
      known.task !== undefined && newest !== undefined && newest.id !== known.task;
    if (known.version === version && !isRestarted) awaited.delete(known.step);
  }
  for (const step of spec.services.filter(({ name }) => awaited.has(name)))
    for (const slot of wantedSlots(state, job, step)) {
      const newest = state.tasksOfSlot(job.name, step.name, slot).at(-1);
      const task = newest && !isOutdated(job, newest) ? newest : undefined;
      const how = failureOf(state, job, step, task, isDue);
      if (how === null) continue;
      const failure = { ...how, slot, step: step.name, version, ...(task && { task: task.id }) };
      return { kind: "step-failed", job: job.name, failure };
    }
  return null;
}

function failureOf(
  state: ClusterState,
  job: Job,
  step: ServiceSpec,
  task: Task | undefined,
  isDue: (atMs: Millis) => boolean,
): Failure | null {
  if (task?.state === "complete") return null;
  if (task?.mustRestart === true) return null;
  if (job.stopped.includes(step.name)) return { cause: "ended", detail: "it was stopped" };
  if (task === undefined) return null;
  const detail = task.message;
  // Without a limit on its restarts, a task never gives up.
  if (task.pause === "restart" && isLive(task) && step.restart.maxAttempts === null)
    return task.attempts > RETRIES &&
      isDue(task.createdAtMs + (step.progressDeadlineMs ?? RESTARTS_MS))
      ? { cause: "ended", detail }
      : null;
  if (!isTerminal(task.state)) return isWaiting(task) ? endlessWait(state, job, step, task) : null;
  const since = retryVersion(job, step.name);
  if (task.state === "rejected")
    return mayRetry(task) || task.version < since ? null : { cause: "rejected", detail };
  const isFinal = isBatch(step)
    ? resultOf(state, job, task, undefined) === "failed"
    : (task.hasTurn !== true || isSpentStep(task)) &&
      replaceAt(task, step, retryVersionOf(job, task)) === null;
  return isFinal ? { cause: "ended", detail } : null;
}

/** A step that has never run waits without a timeout, also for a service that will not be ready. */
function endlessWait(state: ClusterState, job: Job, step: ServiceSpec, task: Task): Failure | null {
  const wait = firstWait(state, job, step);
  if (wait === null || wait.condition === "completed" || task.released !== null) return null;
  const slotsOf = (name: string): readonly (readonly Task[])[] => [
    ...(state.slotsOfJob(job.name).get(name)?.values() ?? []),
  ];
  if (releasedAt(job, task, wait, slotsOf(step.name).flat()) !== null) return null;
  const rollout = openRollout(job, wait.service);
  if (rollout?.state === "paused")
    return { cause: "rejected", detail: waitReason({ ...wait, trouble: "its rollout is paused" }) };
  const isReplaced = slotsOf(wait.service).some((all) => all.every((one) => isOutdated(job, one)));
  if (wait.trouble === "" || rollout !== null || isReplaced) return null;
  return { cause: "rejected", detail: waitReason(wait) };
}
