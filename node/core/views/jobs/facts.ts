import { isReplicaSet } from "../../../../state/data/disruption.ts";
import { isRescued } from "../../../../state/data/verdict.ts";
import { Clock } from "../../../../conditions/condition.ts";
import type { JobFacts } from "../../../../conditions/jobs.ts";
import type { OtherImage } from "../../../../conditions/other-image.ts";
import type { Stray } from "../../../../conditions/roles.ts";
import { closedPort, type TaskFacts } from "../../../../conditions/tasks.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { replaceAt } from "../../../../scheduler/reconcile.ts";
import { wantedSlots } from "../../../../scheduler/slots.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { undoneGuards } from "../../../../state/ingress/guards.ts";
import {
  differing,
  rollbackTarget,
  automaticRollback,
} from "../../../../state/jobs/job-history.ts";
import { hasFailedStep, serviceVersion, type Job } from "../../../../state/jobs/job.ts";
import { isOutdated, openRollout } from "../../../../state/jobs/rollout.ts";
import { stepsOf, isBehindFailedStep } from "../../../../state/jobs/steps.ts";
import { keepsData, unfinishedBefore } from "../../../../state/jobs/unfinished-data.ts";
import { isWorker } from "../../../../state/nodes/role.ts";
import { constraintsOf, holds, isOfRole } from "../../../../state/services/constraint.ts";
import { isBatch } from "../../../../state/services/slots.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { isSpentStep } from "../../../../state/tasks/one-start.ts";
import { retryVersionOf } from "../../../../state/jobs/second-starts.ts";
import { isFaltering, isLive, isTerminal, isUp, type Task } from "../../../../state/tasks/task.ts";
import { volumeFacts } from "../data/facts.ts";
import { rescueOf } from "../data/rescue.ts";
import { forgetArguments } from "../data/forget.ts";
import { jobView } from "./job.ts";
import { shownState } from "../tasks/one-start.ts";
import { workOf } from "./schedule.ts";
import { taskView } from "../tasks/task.ts";
import { vacanciesOf } from "./vacancies.ts";
import { isPassive } from "../../../../state/tasks/active.ts";
import { takeOverFacts } from "../data/take-over.ts";
import { snapshotFacts } from "../data/snapshots.ts";
import { hasData } from "../../../../state/data/has-data.ts";

/** Collects what the state knows for the conditions of a job. `timeMs`: by the cluster clock. */
export function jobFacts(
  state: ClusterState,
  job: Job,
  timeMs: Millis,
  clock: Clock = new Clock(timeMs + state.dateOffsetMs),
): Omit<JobFacts, "routes"> {
  const services = new Map(job.spec.services.map((service) => [service.name, service]));
  const steps = awaitedSteps(job);
  const tasks: TaskFacts[] = [];
  for (const [name, slots] of state.slotsOfJob(job.name)) {
    const service = job.stopped.includes(name) ? undefined : services.get(name);
    const wanted = service && wantedSlots(state, job, service);
    const mustComplete = service !== undefined && (isBatch(service) || steps.has(name));
    const all = [...slots.values()].flat();
    const opened = new Set(
      all.flatMap((task) => (isOutdated(job, task) ? [] : (task.listens ?? []))),
    );
    const isQueue = service !== undefined && isBatch(service) && all.some(isPending);
    const own = { mustComplete, isTooLarge: isQueue && !fitsEmptyNode(state, service) };
    const add = (task: Task, more: Partial<TaskFacts>): void => {
      tasks.push({ ...taskFacts(state, task), ...own, ...more });
    };
    // Views are costly, so the youngest of the tasks that plainly work stands for all of them.
    let plain: Task | undefined;
    for (const task of all) {
      if (isTerminal(task.state)) {
        if (service && wanted?.has(task.slot) && slots.get(task.slot)?.at(-1) === task)
          add(task, {
            isReplaced: isReplaced(state, job, service, task) || isRescued(state, task),
          });
        continue;
      }
      const listens = task.listens === undefined ? [] : task.listens;
      const port = isPassive(task) ? undefined : closedPort(task, [], listens, opened);
      const isPlain = isUp(task) && task.attempts <= 1 && task.pause === null && port === undefined;
      const falters = isFaltering(task) && service !== undefined && isReplicaSet(service);
      const isDoubted = falters || (task.cutOffAtMs ?? unfinishedBefore(task, state.tasks));
      if (!isPlain || isDoubted || shownState(state, task) !== "running")
        add(task, {
          closedPort: port,
          isFaltering: falters,
          forget: forgetArguments(state, task),
          rescue: rescueOf(state, task, timeMs, clock),
        });
      else if ((task.startedAtMs ?? 0) >= (plain?.startedAtMs ?? 0)) plain = task;
    }
    if (plain !== undefined) add(plain, {});
  }
  const failedSteps = failedStepsOf(job, steps, tasks);
  const versions = state.versionsOf(job.name);
  const hasFailed = versions.at(-1)?.hasFailed === true;
  return {
    job: jobView(state, job, timeMs),
    tasks: tasks.map((task) => withFailedStep(task, failedSteps)),
    rollback: automaticRollback(versions),
    unguarded: state.featureLevel < 5 ? undoneGuards(versions) : [],
    flags: versions.findLast(({ stamp }) => stamp?.flags)?.stamp?.flags,
    hasFailed,
    deployedAtMs: state.deploymentOf(job.name)?.end?.atMs,
    delicate: hasFailed || isPaused(job) ? delicate(state, job, steps) : [],
    ...snapshotFacts(state, job),
    ...takeOverFacts(state, job.name),
    failedSteps,
    failedRuns: failedRunsOf(state, job),
    vacancies: vacanciesOf(state, job),
    strays: straysOf(state, job),
    otherImages: otherImagesOf(state, job),
    volumes: volumeFacts(state, job, timeMs, clock),
  };
}

function withFailedStep(task: TaskFacts, failedSteps: ReadonlyMap<string, number>): TaskFacts {
  const { reason } = task;
  if (reason?.code !== "waits-for" || !failedSteps.get(reason.service)) return task;
  return { ...task, reason: { ...reason, trouble: reason.trouble || "it has failed" } };
}

function straysOf(state: ClusterState, { spec }: Job): readonly Stray[] {
  return spec.services.flatMap((service) => {
    if (!constraintsOf(service).some((each) => isOfRole(each) && each.value === "manager"))
      return [];
    for (const task of [
      ...(state.slotsOfJob(spec.name).get(service.name)?.values() ?? []),
    ].flat()) {
      const node = task.node === null ? undefined : state.nodes.get(task.node);
      if (node === undefined || !isWorker(node) || !isUp(task)) continue;
      const isMoving = task.moving !== undefined;
      return { service: service.name, task: task.id, nodeName: node.name, isMoving };
    }
    return [];
  });
}

function otherImagesOf(state: ClusterState, { name }: Job): readonly OtherImage[] {
  return [...state.slotsOfJob(name)].flatMap(([service, slots]) => {
    const task = [...slots.values()].flat().find((each) => each.otherImage && isLive(each));
    return task?.otherImage === undefined ? [] : { service, task: task.id, id: task.otherImage };
  });
}

function awaitedSteps({ spec }: Job): ReadonlySet<string> {
  const awaited = spec.services.flatMap(({ dependsOn }) => dependsOn);
  return new Set(awaited.flatMap((each) => (each.condition === "completed" ? each.service : [])));
}

function failedRunsOf(state: ClusterState, job: Job): readonly TaskFacts[] {
  return job.spec.services.flatMap(({ name, schedule }) => {
    const slots = schedule && state.slotsOfJob(job.name).get(name);
    const failed = [...(slots?.values() ?? [])].flat().filter((task) => task.state === "failed");
    const [newest] = failed.toSorted((a, b) => b.createdAtMs - a.createdAtMs);
    return newest === undefined ? [] : taskView(state, newest);
  });
}

function isPaused({ rollouts = [] }: Job): boolean {
  return rollouts.some(({ state }) => state === "paused");
}

function isPending({ state }: Task): boolean {
  return state === "pending";
}

function fitsEmptyNode({ nodes }: ClusterState, service: ServiceSpec): boolean {
  const { cpuMilli, memoryMib, diskMib } = service.reservations;
  const constraints = constraintsOf(service);
  return [...nodes.values()].some(
    (node) =>
      node.liveness === "ready" &&
      node.resources.cpuMilli >= cpuMilli &&
      node.resources.memoryMib >= memoryMib &&
      node.resources.diskMib >= diskMib &&
      constraints.every((each) => holds(each, node)),
  );
}

/** An optional step gets the version 0, because it fails no deployment. */
function failedStepsOf(
  job: Job,
  steps: ReadonlySet<string>,
  tasks: readonly TaskFacts[],
): ReadonlyMap<string, number> {
  const failing = new Set(
    tasks.flatMap(({ service, state, isReplaced: isRetried, pause, rejections, reason }) => {
      const isStuck =
        isRetried === false ||
        pause === "restart" ||
        (state !== "running" && (rejections || reason?.code === "waits-for"));
      return isStuck && state !== "complete" ? service : [];
    }),
  );
  // The record of a failure stays while a user tries the step again.
  const isStill = [...steps].some(
    (name) => hasFailedStep(job, name) && (failing.has(name) || job.stopped.includes(name)),
  );
  const required = new Set(job.spec.services.flatMap(stepsOf));
  const found = new Map<string, number>();
  for (const step of job.spec.services) {
    const { name } = step;
    if (!steps.has(name)) continue;
    if (isStill && (hasFailedStep(job, name) || isBehindFailedStep(job, step)))
      found.set(name, serviceVersion(job, name));
    else if (
      !required.has(name) &&
      failing.has(name) &&
      tasks.some((each) => each.service === name && each.attempts > 0)
    )
      found.set(name, 0);
  }
  return found;
}

function delicate(
  state: ClusterState,
  job: Job,
  steps: ReadonlySet<string>,
): readonly string[] | null {
  const target = rollbackTarget(state.versionsOf(job.name), job);
  const risky = target?.services.filter(
    (each) =>
      hasData(state, job.name, each) || steps.has(each.name) || (isBatch(each) && !each.schedule),
  );
  return risky === undefined ? null : differing(risky, job.spec.services);
}

/** Whether the scheduler starts afresh after this ended task. A retry after a rejection is not. */
function isReplaced(state: ClusterState, job: Job, service: ServiceSpec, task: Task): boolean {
  if (task.mustRestart === true) return true;
  if (task.state === "rejected") return isOutdated(job, task) && !openRollout(job, service.name);
  if (isBatch(service)) return workOf(state, job, service, [task]).result === null;
  if (task.hasTurn === true && !isSpentStep(task)) return true;
  if (!isOutdated(job, task)) return replaceAt(task, service, retryVersionOf(job, task)) !== null;
  return (
    openRollout(job, service.name)?.state !== "paused" || replaceAt(task, task.spec, 0) !== null
  );
}

function taskFacts(state: ClusterState, task: Task): TaskFacts {
  const { rejections, forgivenAttempts } = task;
  const cutOffAtMs = cutOffOf(state, task);
  const unfinished = unfinishedBefore(task, state.tasks);
  return { ...taskView(state, task), rejections, forgivenAttempts, cutOffAtMs, unfinished };
}

/** When the task's first start was cut off, unless its service has left that data since. */
function cutOffOf(state: ClusterState, task: Task): Millis | undefined {
  if (task.cutOffAtMs === undefined) return undefined;
  const service = state.jobs.get(task.job)?.spec.services.find(({ name }) => name === task.service);
  return keepsData(task, service ?? task.spec) ? task.cutOffAtMs + state.dateOffsetMs : undefined;
}
