import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import { isUnknown } from "../state/tasks/engine.ts";
import { type Job, retryVersion, serviceVersion } from "../state/jobs/job.ts";
import type { Reason } from "../state/tasks/reason.ts";
import { hasOneStart } from "../state/tasks/one-start.ts";
import { resultOf } from "./batch-result.ts";
import { wantedSlots } from "./slots.ts";
import type { Dependency, ServiceSpec } from "../state/spec.ts";
import { isTerminal, isUp, type Task } from "../state/tasks/task.ts";
import { openRollout, updatesAhead } from "../state/jobs/rollout.ts";
import { isBehindFailedStep, isCleared, isStep } from "../state/jobs/steps.ts";
import { isPassive } from "../state/tasks/active.ts";
import { isReplicaSet } from "../state/data/disruption.ts";
import { snapshotOperations } from "../state/data/records.ts";

/*
 * Services of a job that depend on others (`depends_on`). Their tasks are placed at once, so that
 * their images are pulled, but start only when the manager releases them.
 */

/**
 * If a task's service has run before, the task waits at most this long for a dependency to start or
 * become healthy. A service that has worked must not stay down for a missing dependency that it may
 * hardly need. There is no timeout for a dependency that must complete, because it may be a
 * migration.
 */
const LATE_MS = 60_000;

/** Whether the manager knows from the task's own node that the task runs. */
export type IsSeenRunning = (task: Task) => boolean;

/** Something that a service waits for. */
export interface Wait {
  readonly service: string;
  readonly condition: Dependency["condition"];
  /** Why the wait will not end by itself. Empty if it may. */
  readonly trouble: string;
  /** Whether a task of that service is pending, because no node can take it now. */
  readonly isPending: boolean;
}

/** Whether the task waits until the manager releases it. */
export function isWaiting(task: Task): boolean {
  if (isTerminal(task.state) || task.desired === "stopped" || task.node === null) return false;
  if (task.released === null) return true;
  return task.pause === "order" && task.released < task.attempts;
}

/**
 * Returns a dependency that is not ready, or null if all are ready. Dependencies that must complete
 * come first, because the wait for them has no timeout.
 */
export function firstWait(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  isSeen: IsSeenRunning = () => true,
): Wait | null {
  // The version that serves does not need the steps of one that has failed.
  const skipsSteps = isCleared(job, service.name) && isBehindFailedStep(job, service);
  const waits = service.dependsOn.flatMap((dependency) => {
    if (skipsSteps && dependency.condition === "completed") return [];
    if (isServed(state, job, dependency, isSeen) && hasRun(tasksOf(state, job, service))) return [];
    const wait = waitFor(state, job, dependency, isSeen);
    return wait !== null && (dependency.isRequired || wait.trouble === "") ? [wait] : [];
  });
  return waits.find(({ condition }) => condition === "completed") ?? waits[0] ?? null;
}

/** Whether an active task works. A service that has run needs nothing of the other replicas. */
function isServed(
  state: ClusterState,
  job: Job,
  { service: name, condition }: Dependency,
  isSeen: IsSeenRunning,
): boolean {
  const service = job.spec.services.find((each) => each.name === name);
  if (service?.active === undefined || openRollout(job, name) !== null) return false;
  const version = serviceVersion(job, name);
  return tasksOf(state, job, service).some(
    (task) => task.isActive === true && isReady(state, task, condition, version, isSeen),
  );
}

export function tasksOf(state: ClusterState, job: Job, { name }: ServiceSpec): readonly Task[] {
  return [...(state.slotsOfJob(job.name).get(name)?.values() ?? [])].flat();
}

function hasRun(tasks: readonly Task[]): boolean {
  return tasks.some(({ startedAtMs }) => startedAtMs !== null);
}

/** The reason for users why a task waits. */
export function waitReason({ service, condition, trouble }: Wait): Reason {
  return { code: "waits-for", service, condition, trouble };
}

function waitFor(
  state: ClusterState,
  job: Job,
  { service: name, condition, isRequired }: Dependency,
  isSeen: IsSeenRunning,
): Wait | null {
  const wait = { service: name, condition, trouble: "", isPending: false };
  const service = job.spec.services.find((candidate) => candidate.name === name);
  if (service === undefined) return { ...wait, trouble: "the job does not have it" };
  const version = serviceVersion(job, name);
  const slots = state.slotsOfJob(job.name).get(name);
  let ready = 0;
  let pending = 0;
  let missing: Task | null = null;
  const wanted = wantedSlots(state, job, service);
  for (const slot of wanted) {
    const task = slots?.get(slot)?.at(-1);
    if (task !== undefined && isReady(state, task, condition, version, isSeen)) ready += 1;
    else if (task?.state === "pending") pending += 1;
    else missing ??= task ?? null;
  }
  // Its name leads nowhere until one of its tasks is active.
  const isVacant = (): boolean => tasksOf(state, job, service).filter(isUp).every(isPassive);
  if (condition === "healthy" && ready > 0 && missing === null && isVacant()) return wait;
  if (ready === wanted.size) return null;
  // If all other replicas are ready, a replica that fits on no node does not block dependent
  // services.
  if (condition !== "completed" && ready > 0 && ready + pending === wanted.size) return null;
  if (job.stopped.includes(name)) return { ...wait, trouble: "it was stopped" };
  // Most services restart without a limit, so their tasks never reach the state `failed`.
  if (!isRequired && missing !== null && missing.version >= version && hasJustFailed(missing))
    return null;
  const trouble = missing === null ? "" : troubleOf(state, job, service, missing, condition);
  return { ...wait, trouble, isPending: pending > 0 };
}

function hasJustFailed({ pause, exitCode }: Task): boolean {
  return pause === "restart" && exitCode !== 0;
}

function isReady(
  state: ClusterState,
  task: Task,
  condition: Dependency["condition"],
  version: number,
  isSeen: IsSeenRunning,
): boolean {
  if (task.version < version) return false;
  if (task.state === "complete") return condition !== "healthy";
  if (condition === "completed" || task.state !== "running" || task.desired === "stopped")
    return false;
  const node = task.node === null ? undefined : state.nodes.get(task.node);
  if (isUnknown(task, node) || !isSeen(task)) return false;
  // A service that keeps crashing counts as started, as under Docker Compose.
  if (condition === "started") return task.pause === null || task.pause === "restart";
  return task.pause === null && task.healthy === true;
}

function troubleOf(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  task: Task,
  condition: Dependency["condition"],
): string {
  const why = typeof task.message === "string" && task.message !== "" ? `: ${task.message}` : "";
  if (hasOneStart(task) && task.isOverdue !== true) {
    const result = resultOf(state, job, task, undefined);
    if (result === "unknown") return "its outcome is unknown";
    if (result === "failed") return `it has failed${why}`;
  }
  const isRetried = task.version < retryVersion(job, task.service);
  if (task.state === "failed") return isRetried ? "" : `it has failed${why}`;
  if (task.isOverdue === true) return isRetried ? "" : "its deadline has passed";
  if (condition !== "healthy") return "";
  if (task.state === "complete" && service.restart.condition !== "any") return "it has ended";
  const lacksCheck = task.state === "running" && task.pause === null && task.healthy === null;
  return lacksCheck ? "it has no health check" : "";
}

/**
 * Returns when `wait` times out and the task is released anyway. Null if the task must wait until
 * the dependency is ready. `tasks` are all tasks of the waiting service.
 */
export function releasedAt(
  job: Job,
  task: Task,
  wait: Wait,
  tasks: readonly Task[],
): Millis | null {
  // After a reboot the worker ends the wait itself, because it may be unable to reach the manager.
  if (task.pause === "order") return null;
  if (wait.condition === "completed") return isRolledBackPast(job, task, wait) ? 0 : null;
  // The update of a replica set takes long, and its switch would interrupt a migration.
  const needed = job.spec.services.find(({ name }) => name === wait.service);
  const isSwitching =
    needed && isReplicaSet(needed) && openRollout(job, wait.service)?.state === "running";
  if (isSwitching && isStep(job.spec, task.service)) return null;
  if (!hasRun(tasks)) return null;
  // An update has waited already, while the earlier task still ran.
  const previous = tasks.find(({ id }) => id === task.previous);
  const version = serviceVersion(job, task.service);
  const isUpdate = previous !== undefined && previous.version < version;
  return Math.min(task.createdAtMs, isUpdate ? job.updatedAtMs : Infinity) + LATE_MS;
}

/** Whether the task waits for a migration of the failed version, which its own does not need. */
function isRolledBackPast(job: Job, task: Task, wait: Wait): boolean {
  const rollout = job.rollouts?.find(({ service }) => service === task.service);
  if (rollout?.kind !== "rollback" || rollout.failure === null) return false;
  const { version } = rollout.failure;
  return (
    version >= serviceVersion(job, wait.service) &&
    version < (job.serviceVersions[task.service] ?? 0)
  );
}

/**
 * Returns when tasks of an earlier version may be replaced. Until then they keep running, because
 * the new tasks could not start. Null if `wait` has no timeout.
 */
export function updatedAt(job: Job, wait: Wait | null): Millis | null {
  if (wait?.condition === "completed") return null;
  // If a service waits for room, the update may be what makes room.
  if (wait === null || wait.isPending) return 0;
  return job.updatedAtMs + LATE_MS;
}

/**
 * Whether the rollout of a service may begin further turns. An update waits for the updates of the
 * services that it depends on, because it is given up if one of them fails. A rollback waits only
 * for a migration, and only if it replaces a version that works.
 */
export function mayRollOut(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  now: Millis,
): boolean {
  const rollout = openRollout(job, service.name);
  // The old tasks serve while most of the data is copied. A required snapshot may yet call the
  // whole release off, so then the services without data wait too.
  const isPreparing = snapshotOperations(state, job.name).some(
    ({ request, phase, results }) =>
      request.kind === "snapshot" &&
      (phase === "queued" || (phase === "precopy" && results.length === 0)) &&
      (request.isRequired || request.awaiting.includes(service.name)),
  );
  if (isPreparing && rollout?.failure === null) return false;
  const wait = firstWait(state, job, service);
  if (rollout?.kind === "rollback") return rollout.from === null || wait?.condition !== "completed";
  if (wait?.isPending !== true && updatesAhead(job, service).length > 0) return false;
  return (updatedAt(job, wait) ?? Infinity) <= now;
}
