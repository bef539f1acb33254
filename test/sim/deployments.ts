import { ConditionCache } from "../../node/core/views/condition-cache.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { same } from "../../state/equal.ts";
import { taskId } from "../../state/ids.ts";
import type { Deployment } from "../../state/jobs/job-history.ts";
import type { Job } from "../../state/jobs/job.ts";
import { isOutdated } from "../../state/jobs/rollout.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";
import { Violation } from "./violation.ts";

/* The rules for the outcomes of deployments. They read only the state, and not conditions/. */

const CACHE_EVERY = 40;
/** Only the routes of jobs whose names begin so can fail. answers-drill.ts judges their answers. */
export const SITE = "answering";
const HOUR_MS = 3_600_000;

/** What the log has shown since a deployment began. An outcome may be some entries late. */
interface Witness {
  deployment: Deployment;
  hasWorked: boolean;
  /** The tasks that were seen in trouble. */
  readonly troubled: Set<string>;
}

/** Checks, while the log is replayed, that each deployment has one outcome, and the right one. */
export class DeploymentCheck {
  readonly #state: ClusterState;
  readonly #cache: ConditionCache;
  readonly #witnesses: Map<string, Witness> = new Map();

  constructor(state: ClusterState) {
    this.#state = state;
    this.#cache = new ConditionCache(state, false);
  }

  /** Call this after each entry. */
  applied(index: number): void {
    const state = this.#state;
    for (const job of state.jobs.values()) {
      const deployment = state.deploymentOf(job.name);
      if (deployment === undefined) continue;
      let seen = this.#witnesses.get(job.name);
      if (seen?.deployment.index !== deployment.index)
        this.#witnesses.set(
          job.name,
          (seen = { deployment, hasWorked: false, troubled: new Set() }),
        );
      const what = `version ${deployment.version} of ${job.name} at ${index}`;
      if (seen.deployment.end !== null && !same(seen.deployment, deployment))
        throw new Violation("one outcome", `the outcome changes for ${what}`);
      if (deployment.end === null) {
        seen.hasWorked ||= works(state, job, deployment);
        for (const task of state.tasksOfJob(job.name))
          if (isTroubled(state, task)) seen.troubled.add(task.id);
      } else if (seen.deployment.end === null) checkEnd(state, job, { ...seen, deployment }, what);
      seen.deployment = deployment;
      if (hasRecovered(state, job, deployment))
        throw new Violation("no false failure", `the failed task is replaced in ${what}`);
    }
    if (index % CACHE_EVERY === 0) this.#checkCache(state.timeMs);
  }

  /** Checks that time ends every wait, unless something still happens. */
  finish(): void {
    this.#checkCache(this.#state.timeMs + HOUR_MS);
    for (const [name, judgement] of this.#cache.judgements) {
      const job = this.#state.jobs.get(name);
      if (judgement === "in-progress" && job && !isBusy(this.#state, job))
        throw new Violation("no wait in vain", `the deployment of ${name} would never end`);
    }
  }

  #checkCache(timeMs: number): void {
    const [kept, fresh] = [this.#cache, new ConditionCache(this.#state, false)].map((cache) => {
      for (const job of cache.outdated(timeMs)) cache.ofJob(job, timeMs);
      return [...this.#state.jobs.keys()].map((job) => [
        cache.ofJob(job, timeMs).map(({ subject, code, severity }) => [subject, code, severity]),
        typeof cache.judgements.get(job) === "object" || cache.judgements.get(job),
      ]);
    });
    if (!same(kept, fresh))
      throw new Violation(
        "condition cache",
        `${JSON.stringify(kept)} is not ${JSON.stringify(fresh)}`,
      );
  }
}

function checkEnd(state: ClusterState, job: Job, seen: Witness, what: string): void {
  const { version, end } = seen.deployment;
  const failure = end?.failure ?? null;
  const hasGoneBack = job.version > version;
  if (failure === null) {
    if (seen.hasWorked && !hasGoneBack) return;
    throw new Violation("no false success", `${what} has never worked as a whole`);
  }
  const isTrue: Readonly<Record<string, boolean>> = {
    "update-rolled-back": hasGoneBack,
    "update-paused": job.rollouts?.some((each) => each.state === "paused") === true,
    stopped: job.stopped.length === job.spec.services.length,
    "canary-undecided": hasUndecidedCanary(state, job),
    "not-served": job.name.startsWith(SITE),
  };
  if (isTrue[failure.code] === true || seen.troubled.has(failure.task ?? "")) return;
  const task = state.tasks.get(taskId(failure.task ?? ""));
  const keepsCutOff =
    task?.cutOffAtMs !== undefined && task.attempts <= 2 && !isOutdated(job, task);
  if (failure.code === "unhealthy" && keepsCutOff) return;
  throw new Violation(
    "no false failure",
    `${what} fails at a ${task?.state} task: ${failure.cause}`,
  );
}

/** Whether a canary has had its time, and neither passed nor failed. */
function hasUndecidedCanary({ timeMs }: ClusterState, { spec, rollouts }: Job): boolean {
  return spec.services.some(({ name, canary: terms }) => {
    const canary = rollouts?.find(({ service }) => service === name)?.canary;
    if (terms === undefined || canary?.attemptAtMs === undefined) return false;
    return canary.outcome === undefined && timeMs >= canary.attemptAtMs + terms.forMs;
  });
}

/** Whether the task that was said to have failed for good was replaced, although nobody asked. */
function hasRecovered(state: ClusterState, job: Job, { end, version }: Deployment): boolean {
  if (end?.failure?.code !== "task-failed" || job.version !== version) return false;
  const task = state.tasks.get(taskId(end.failure.task ?? ""));
  if (task === undefined || task.mustRestart === true) return false;
  return state.tasksOfSlot(task.job, task.service, task.slot).at(-1)?.previous === task.id;
}

function runs({ state, desired, healthy, pause }: Task): boolean {
  return state === "running" && desired === "running" && healthy !== false && pause === null;
}

function isTroubled(state: ClusterState, task: Task): boolean {
  const node = task.node === null ? undefined : state.nodes.get(task.node);
  if (isTerminal(task.state)) return task.state !== "complete";
  if (node?.liveness !== "ready" || node.engineLostAtMs !== null) return true;
  return task.released === null || (task.attempts > 0 && !runs(task));
}

function works(state: ClusterState, job: Job, { firstVersion }: Deployment): boolean {
  return job.spec.services.every(({ name, type, replicas, schedule }) => {
    const since = job.serviceVersions[name] ?? 0;
    const rollout = job.rollouts?.find(({ service }) => service === name)?.state;
    const isStep = job.spec.services.some(({ dependsOn }) =>
      dependsOn.some(({ service, condition }) => service === name && condition === "completed"),
    );
    if (job.stopped.includes(name) || schedule !== undefined) return true;
    if (isStep && job.failedSteps !== undefined && since < firstVersion) return true;
    if (rollout === "running" || (rollout === "paused" && since >= firstVersion)) return false;
    return Array.from({ length: type.startsWith("system") ? 0 : replicas }).every((_, at) => {
      const task = state.tasksOfSlot(job.name, name, at + 1).at(-1);
      if (task === undefined || (task.version < since && rollout !== "paused")) return false;
      return task.state === "complete" || (runs(task) && type === "service" && !isStep);
    });
  });
}

/** Whether a worker or the scheduler will still change something. A rollout has a deadline. */
function isBusy(state: ClusterState, job: Job): boolean {
  if (job.rollouts?.some((each) => each.state === "running" && !job.stopped.includes(each.service)))
    return true;
  return state.tasksOfJob(job.name).some((task) => {
    const { spec, service, slot, released, desired } = task;
    const isShortLived = spec.image === "missing" || spec.command?.[0] === "exit";
    if (spec.schedule !== undefined) return false;
    if (!isTerminal(task.state)) {
      if (task.state === "pending") return spec.type.endsWith("batch") || isShortLived;
      return desired === "stopped" || (released !== null && (isShortLived || !runs(task)));
    }
    const isNewest = state.tasksOfSlot(job.name, service, slot).at(-1) === task;
    return (
      isNewest && (task.state === "rejected" || state.timeMs - (task.finishedAtMs ?? 0) < 10_000)
    );
  });
}

/** Says which deployment is still in progress although all its tasks work. */
export function openDeployment(state: ClusterState, job: Job): string | null {
  const deployment = state.deploymentOf(job.name);
  if (deployment?.end !== null || !works(state, job, deployment) || isBusy(state, job)) return null;
  return state.tasksOfJob(job.name).every(isPlain)
    ? `the deployment of ${job.name} has no outcome`
    : null;
}

function isPlain(task: Task): boolean {
  return isTerminal(task.state) || (runs(task) && task.attempts <= 1);
}
