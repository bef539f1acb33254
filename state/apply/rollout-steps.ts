import { isWorking } from "../tasks/check-task.ts";
import type { PlanAction } from "../command.ts";
import { same } from "../equal.ts";
import { withoutMissing } from "../jobs/dependencies.ts";
import { type Job, serviceVersion } from "../jobs/job.ts";
import { mayJoinOverlay } from "../overlay/networks.ts";
import type { Reason } from "../tasks/reason.ts";
import { counts, isOutdated, openRollout, type Rollout, rulesOf } from "../jobs/rollout.ts";
import { jobSpecSchema } from "../schemas/job.ts";
import type { Change, Tables } from "../tables/tables.ts";
import { isUp, type Task } from "../tasks/task.ts";
import { joinOverlay } from "./job-overlay.ts";
import { withFreeRoutes } from "./job-routes.ts";
import { stopTask } from "./jobs.ts";
import { withoutMove } from "./moves.ts";
import { withoutSecondStarts } from "./one-start.ts";
import { startRollouts } from "./rollout-start.ts";
import { checkSwarmNames } from "./swarm-names.ts";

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
  const { index, timeMs } = change;
  const next = { ...promoted, currentIndex: index, promotedAtMs: timeMs, modifiedIndex: index };
  tables.putTask(next, change, "has passed its trial");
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
  // A lost task may be reinstated. It would then keep its turn for ever, because nothing stops it.
  if (task.state === "lost") return false;
  if (promised > 0 && counts(task)) {
    const healthy = [...slots.values()].filter((tasks) => counts(tasks.at(-1))).length;
    if (healthy <= promised) return false;
  }
  const { moveFailure: _earlier, ...rest } = task;
  const isMove = tables.cluster.featureLevel >= 2 && task.moving !== undefined && isWorking(task);
  const movedFrom = task.movedFrom ?? (isMove ? task.node : null);
  const next: Task = { ...rest, hasTurn: true, ...(movedFrom !== null && { movedFrom }) };
  if (!stopTask(tables, next, whyReplaced(job, task), change)) tables.putTask(next, change, null);
  return true;
}

function whyReplaced(job: Job, task: Task): Reason {
  return task.moving ?? { code: "outdated", version: job.version };
}

/** Records a failure of a running rollout and takes its `failure_action`, or ends the rollout. */
export function advanceRollout(
  tables: Tables,
  action: ActionOf<"rollout">,
  change: Change,
): boolean {
  const job = tables.jobs.rows.get(action.job);
  if (job?.version !== action.version) return false;
  const service = job.spec.services.find(({ name }) => name === action.service);
  const rollout = openRollout(job, action.service);
  if (service === undefined || rollout?.state !== "running") return false;
  const put = (changes: Partial<Rollout>, what: string): boolean => {
    const others = job.rollouts?.filter((each) => each !== rollout) ?? [];
    const rollouts = [...others, { ...rollout, ...changes }];
    const message = `the ${rollout.kind} of ${service.name} ${what}`;
    tables.putJob({ ...job, rollouts, modifiedIndex: change.index }, change, service.name, message);
    return true;
  };
  const { step } = action;
  if (step === "done")
    return put({ state: "done", from: null, finishedAtMs: change.timeMs }, "is complete");
  if (step === "pause") return put({ state: "paused" }, "is paused: only failed slots are left");
  if (rollout.failedSlots.includes(step.slot)) return false;
  const version = serviceVersion(job, service.name);
  const failure = { ...step, service: service.name, version };
  const failed = { failure, failedSlots: [...rollout.failedSlots, step.slot] };
  const { failureAction, maxFailureRatio } = rulesOf(service, rollout);
  if (failureAction === "continue" || failed.failedSlots.length / action.slots <= maxFailureRatio)
    return put(failed, `goes on, although slot ${step.slot} has failed`);
  if (failureAction === "rollback" && rollBack(tables, job, failure, change)) return true;
  return put({ ...failed, state: "paused" }, `is paused, because slot ${step.slot} has failed`);
}

/**
 * Gives the job a new version in which the failed service is as it was. So are the services whose
 * updates waited for it. Returns false if there is no old version, or it no longer fits the job.
 */
function rollBack(
  tables: Tables,
  job: Job,
  failure: NonNullable<Rollout["failure"]>,
  change: Change,
): boolean {
  const fromOf = (name: string): Rollout["from"] => {
    const rollout = openRollout(job, name);
    return rollout?.kind === "update" ? rollout.from : null;
  };
  const from = fromOf(failure.service);
  if (from === null) return false;
  const names = new Set([failure.service]);
  // A set also visits the names that are added during the loop.
  for (const failed of names)
    for (const { name, dependsOn } of job.spec.services)
      if (dependsOn.some(({ service }) => service === failed) && fromOf(name) !== null)
        names.add(name);
  const earlier = job.spec.services.map((service) =>
    names.has(service.name) ? (fromOf(service.name)?.spec ?? service) : service,
  );
  const services = withFreeRoutes(tables, job, earlier);
  // Only `service-remove` makes dependencies optional. An old version cannot work without a service
  // that the failed file has dropped.
  const wanted = {
    ...job.spec,
    services: job.removed?.[0] === undefined ? services : withoutMissing(services),
  };
  if (!jobSpecSchema.safeParse(wanted).success) return false;
  if (checkSwarmNames(tables, wanted) !== null) return false;
  // The other services keep their tasks, which would have no addresses in the overlay.
  const staysOutside = job.spec.services.some(
    (each) => mayJoinOverlay(each) && each.overlay === undefined,
  );
  const spec = joinOverlay(tables, { ...job, spec: wanted }, wanted, { ...job, staysOutside });
  if ("code" in spec) return false;
  const version = job.version + 1;
  const serviceVersions = { ...job.serviceVersions };
  for (const name of names) serviceVersions[name] = version;
  const times = { updatedAtMs: change.timeMs, modifiedIndex: change.index };
  const next = { ...withoutSecondStarts(tables, job), ...times, version, spec, serviceVersions };
  const started = startRollouts(tables, job, next, { kind: "rollback", failure }, change);
  const message = `version ${version} rolls ${failure.service} back to version ${from.version}, because slot ${failure.slot} has failed`;
  // Later commits may have left the service as it was, and changed others.
  const equal = tables.history.of(job.name).findLast((each) => same(each.services, spec.services));
  const stamp = tables.history.stampFrom(job.name, equal?.version ?? from.version);
  tables.putJob(started, change, null, message, stamp);
  return true;
}
