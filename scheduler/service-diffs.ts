import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import { inStartOrder, mustOutlast } from "../state/jobs/dependencies.ts";
import { isUnknown } from "../state/tasks/engine.ts";
import { isRemoved, type Job } from "../state/jobs/job.ts";
import { heirOf } from "../state/ingress/heirs.ts";
import { counts, isOutdated } from "../state/jobs/rollout.ts";
import type { Reason } from "../state/tasks/reason.ts";
import type { ServiceSpec } from "../state/spec.ts";
import { isTerminal, isUp, type Task } from "../state/tasks/task.ts";
import { isBatch, mayHaveSlot } from "../state/services/slots.ts";
import { reconcileBatch } from "./batch/reconcile.ts";
import { writersFirst } from "../state/data/groups.ts";
import { wantedSlots } from "./slots.ts";
import { forgetUnderPressure } from "./disk-pressure.ts";
import { diffStopped, reconcile, type ServiceDiff } from "./reconcile.ts";
import { firstWait, updatedAt } from "./start-order.ts";
import { stopLeftBehind } from "./sidecars.ts";

export const NO_SLOTS: ReadonlyMap<number, readonly Task[]> = new Map();

/**
 * Yields each service of the job with the difference between its desired and its actual state. The
 * service is null if its tasks should not run.
 */
export function* diffsOf(
  state: ClusterState,
  job: Job,
  now: Millis,
): Generator<[ServiceSpec | null, ServiceDiff]> {
  const slots = state.slotsOfJob(job.name);
  const wanted = new Set(job.spec.services.map(({ name }) => name));
  for (const name of job.stopped) wanted.delete(name);
  const hasEnded = (task: Task): boolean =>
    isUnknown(task, task.node === null ? undefined : state.nodes.get(task.node));
  const isAway = ({ node }: Task): boolean =>
    node !== null && state.nodes.get(node)?.liveness === "down";
  // Stops come first, because a new service may use the data of one that was removed.
  for (const [name, tasks] of slots) {
    if (wanted.has(name)) continue;
    const reason: Reason = job.stopped.includes(name)
      ? { code: "service-stopped" }
      : { code: "service-removed", version: job.version };
    const isHeld = mustOutlast(job, name, slots, hasEnded) || waitsForHeir(state, job, tasks);
    const diff = diffStopped(job, name, tasks, { reason, isHeld, isAway, now });
    forgetRemoved(diff, job, null, tasks);
    yield [null, diff];
  }
  // A waiting task keeps its reservation. So place each service before the services that wait for
  // it.
  for (const service of inStartOrder(writersFirst(job.spec))) {
    if (wanted.has(service.name) && !goesFirst(service))
      yield [service, diffOf(state, job, service, now)];
  }
}

/** Whether a removed service still answers a port or route for the service that takes it over. */
function waitsForHeir(state: ClusterState, job: Job, slots: typeof NO_SLOTS): boolean {
  const serving = [...slots.values()].flat().find(isUp);
  const heir = serving && heirOf(state, job, serving);
  if (heir === undefined) return false;
  const next = state.slotsOfJob(job.name).get(heir.name)?.values() ?? [];
  const current = [...next].flatMap((tasks) => tasks.slice(-1));
  // The heir, or a service that it waits for, may need the room of the removed service.
  const lacksRoom =
    (current.length > 0 && current.every(({ node }) => node === null)) ||
    firstWait(state, job, heir)?.isPending === true;
  return !lacksRoom && !current.some(counts);
}

/**
 * Global services are placed before all others, because they cannot choose another node. One that
 * waits for other services must not take their room.
 */
export function goesFirst({ type, dependsOn }: ServiceSpec): boolean {
  return type === "system" && dependsOn.length === 0;
}

export function diffOf(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  now: Millis,
): ServiceDiff {
  const slots = state.slotsOfJob(job.name);
  const wait = service.dependsOn.length === 0 ? null : firstWait(state, job, service);
  const updateMs = updatedAt(job, wait);
  const mayUpdate = updateMs !== null && updateMs <= now;
  const diff = isBatch(service)
    ? reconcileBatch(state, job, service, now)
    : reconcile(job, service, slots.get(service.name) ?? NO_SLOTS, now, {
        mayUpdate,
        wanted: wantedSlots(state, job, service),
      });
  if (updateMs !== null && !mayUpdate) {
    diff.wakeAtMs = Math.min(diff.wakeAtMs ?? updateMs, updateMs);
  }
  if (!isBatch(service)) giveUpReplaced(state, job, slots.get(service.name) ?? NO_SLOTS, diff);
  stopLeftBehind(state, job, service, diff);
  forgetUnderPressure(diff, slots.get(service.name)?.values() ?? [], state.nodes, now);
  forgetRemoved(diff, job, service, slots.get(service.name) ?? NO_SLOTS);
  return diff;
}

/** A step that nobody can observe cannot confirm its stop. It is given up for its replacement. */
function giveUpReplaced(
  { nodes }: ClusterState,
  job: Job,
  slots: typeof NO_SLOTS,
  { losses }: ServiceDiff,
): void {
  for (const tasks of slots.values()) {
    const task = tasks.at(-1);
    if (task?.isOnce !== true || task.desired !== "stopped" || isTerminal(task.state)) continue;
    const isAsked = task.mustRestart === true || isOutdated(job, task);
    const node = task.node === null ? undefined : nodes.get(task.node);
    // Only its engine can say that a leased task has ended, unless its whole node is down.
    const mayGo = node?.liveness === "down" || task.spec.partition === "at-least-one";
    if (isAsked && isUnknown(task, node) && mayGo) losses.push(task);
  }
}

/** As in Swarm, the tasks of a removed service disappear when they have ended. */
function forgetRemoved(
  { forgets }: ServiceDiff,
  job: Job,
  successor: ServiceSpec | null,
  slots: typeof NO_SLOTS,
): void {
  if (job.removed === undefined || job.removed.length === 0) return;
  const planned = new Set(forgets);
  for (const [slot, tasks] of slots) {
    // The next task of a slot needs the record of the newest one.
    const isNeeded = successor !== null && mayHaveSlot(successor, slot);
    for (const task of isNeeded ? tasks.slice(0, -1) : tasks)
      if (isTerminal(task.state) && isRemoved(job, task) && !planned.has(task)) forgets.push(task);
  }
}
