import { followAnonymous } from "../data/anonymous-volumes.ts";
import { isWorking } from "../../tasks/check-task.ts";
import type { PlanAction } from "../../command.ts";
import { type Job, serviceVersion } from "../../jobs/job.ts";
import { missingRollout } from "../../jobs/old-tasks.ts";
import type { Reason } from "../../tasks/reason.ts";
import {
  counts,
  isOutdated,
  openCanary,
  openRollout,
  type Rollout,
  rulesOf,
  updatesAhead,
} from "../../jobs/rollout.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isTerminal, isUp, type Task } from "../../tasks/task.ts";
import { stopTask } from "../stop-task.ts";
import { withoutMove } from "../tasks/moves.ts";
import { beginLateRollout } from "./late-rollout.ts";
import { updatedFrom } from "./rollback-scope.ts";
import { rollBack } from "./rollback.ts";
import { holdOn } from "../../data/disruption.ts";
import { predates } from "../../replay-rules.ts";
import { holdRollback } from "./comparison.ts";

type ActionOf<Kind extends PlanAction["kind"]> = Extract<PlanAction, { kind: Kind }>;

/** Ends the trial of a task. In the same step, the task that it replaces is told to stop. */
export function promote(
  tables: Tables,
  task: Task,
  { version, attempts }: ActionOf<"promote">,
  change: Change,
): boolean {
  const job = tables.jobs.rows.get(task.job);
  const { trial, ...promoted } = withoutMove(task);
  if (job?.version !== version || trial === undefined || task.attempts !== attempts) return false;
  if (task.isCheck === true || (!isUp(task) && task.state !== "complete")) return false;
  const others = tables.tasks.ofSlot(task.job, task.service, task.slot);
  if (trial === "alone" && others.at(-1) !== task) return false;
  if (trial === "beside" && isWayBack(tables, job, others, change)) return false;
  const { index, timeMs } = change;
  const next = { ...promoted, currentIndex: index, promotedAtMs: timeMs, modifiedIndex: index };
  tables.putTask(next, change, "has passed its trial");
  followAnonymous(tables, next, change);
  for (const other of others)
    if (other !== task) stopTask(tables, other, whyReplaced(job, other), change);
  return true;
}

/** Stops a task before its replacement starts, unless that breaks the promised healthy count. */
export function retire(
  tables: Tables,
  task: Task,
  { version, promised }: ActionOf<"retire">,
  change: Change,
): boolean {
  const job = tables.jobs.rows.get(task.job);
  const slots = tables.tasks.services(task.job).get(task.service);
  if (job?.version !== version || slots?.get(task.slot)?.at(-1) !== task) return false;
  if (task.hasTurn === true || (task.moving === undefined && !isOutdated(job, task))) return false;
  // Work that has ended since the plan needs no move, and a turn would run it again.
  const isOver = isTerminal(task.state) && !isOutdated(job, task);
  if (isOver && !predates(tables.cluster.featureLevel, "ended-work")) return false;
  // A lost task may be reinstated. It would then keep its turn for ever, because nothing stops it.
  if (task.state === "lost") return false;
  if (holdOn(tables.data, task) !== null) return false;
  if (isWayBack(tables, job, [task], change)) return false;
  if (promised > 0 && counts(task)) {
    const healthy = [...slots.values()].filter((tasks) => counts(tasks.at(-1))).length;
    if (healthy <= promised) return false;
  }
  const { moveFailure: _earlier, ...rest } = task;
  const isMove =
    !predates(tables.cluster.featureLevel, "move-trials") &&
    task.moving !== undefined &&
    isWorking(task);
  const movedFrom = task.movedFrom ?? (isMove ? task.node : null);
  const next: Task = { ...rest, hasTurn: true, ...(movedFrom !== null && { movedFrom }) };
  if (!stopTask(tables, next, whyReplaced(job, task), change)) tables.putTask(next, change, null);
  return true;
}

/** Whether the slot's task has proved its version since the plan. The next plan records that. */
function isWayBack(tables: Tables, job: Job, slot: readonly Task[], { timeMs }: Change): boolean {
  const service = job.spec.services.find(({ name }) => name === slot[0]?.service);
  if (predates(tables.cluster.featureLevel, "late-rollouts") || service === undefined) return false;
  return (missingRollout(job, service, [slot], timeMs)?.fallback ?? null) !== null;
}

function whyReplaced(job: Job, task: Task): Reason {
  return task.moving ?? { code: "outdated", version: job.version };
}

/** Begins or ends a rollout, or records a failure in it and takes its `failure_action`. */
export function advanceRollout(
  tables: Tables,
  action: ActionOf<"rollout">,
  change: Change,
): boolean {
  const job = tables.jobs.rows.get(action.job);
  if (job?.version !== action.version) return false;
  const service = job.spec.services.find(({ name }) => name === action.service);
  if (service === undefined) return false;
  const { step } = action;
  if (step === "begin") return beginLateRollout(tables, job, service, change);
  const rollout = openRollout(job, action.service);
  if (rollout?.state !== "running") return false;
  const jobWith = (changes: Partial<Rollout>): Job => {
    const others = job.rollouts?.filter((each) => each !== rollout) ?? [];
    const rollouts = [...others, { ...rollout, ...changes }];
    return { ...job, rollouts, modifiedIndex: change.index };
  };
  const put = (changes: Partial<Rollout>, what: string | null): boolean => {
    const message = what && `the ${rollout.kind} of ${service.name} ${what}`;
    tables.putJob(jobWith(changes), change, service.name, message);
    return true;
  };
  if (step === "done")
    return put({ state: "done", from: null, finishedAtMs: change.timeMs }, "is complete");
  const isJoint = !predates(tables.cluster.featureLevel, "joint-rollback");
  const ahead = updatesAhead(job, service).find(({ state }) => state === "paused");
  if (step === "pause" && isJoint && ahead !== undefined && rollout.failure === null)
    return put(
      { state: "paused", failure: ahead.failure },
      `is paused with that of ${ahead.service}`,
    );
  if (step === "pause") return put({ state: "paused" }, "is paused: only failed slots are left");
  if ("old" in step) return put({ answers: step }, null);
  if (rollout.failedSlots.includes(step.slot)) return false;
  const version = serviceVersion(job, service.name);
  const tasks =
    !predates(tables.cluster.featureLevel, "failed-task") &&
    step.cause !== "no-room" &&
    step.cause !== "not-beside"
      ? tables.tasks.ofSlot(job.name, service.name, step.slot)
      : [];
  const task = tasks.findLast((each) => !isOutdated(job, each))?.id;
  const failure = { ...step, service: service.name, version, ...(task && { task }) };
  const failed = { failure, failedSlots: [...rollout.failedSlots, step.slot] };
  const { failureAction, maxFailureRatio } = rulesOf(service, rollout);
  const isAccepted =
    failureAction === "continue" || failed.failedSlots.length / action.slots <= maxFailureRatio;
  // A canary stands for all slots.
  if (isAccepted && openCanary(rollout) === null)
    return put(failed, `goes on, although slot ${step.slot} has failed`);
  const paused = { ...failed, state: "paused" } as const;
  const { afterStep } = rollout.answers ?? {};
  if (afterStep?.hasAnswered === false && service.update?.failureAction === undefined) {
    const conversion = `the old version has failed too since the step ${afterStep.step}`;
    return put({ ...paused, conversion }, `is paused, because ${conversion}`);
  }
  const from = failureAction === "rollback" ? updatedFrom(job, service.name) : null;
  const incident = from && { failure, cause: service, failed: [from] };
  if (incident && holdRollback(tables, jobWith(paused), incident, change)) return true;
  if (incident && rollBack(tables, job, incident, change)) return true;
  const what = step.cause === "canary" ? "its canary" : `slot ${step.slot}`;
  return put(paused, `is paused, because ${what} has failed`);
}
