import { type DataState, isOpen, operationsOn } from "./records.ts";
import type { Job } from "../jobs/job.ts";
import { isOutdated, mayAdvance, openRollout } from "../jobs/rollout.ts";
import { isGlobal } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import { isUnknown } from "../tasks/engine.ts";
import { isFaltering, isSuccessor, isTerminal, isUp, type Task } from "../tasks/task.ts";
import { recordsOfTask } from "../tasks/volume.ts";

/*
 * Decides whether orch may take a replica away for an update, a move or a reboot (decision 0105).
 * The scheduler asks, and `apply` asks again, so two plans that are each safe never add up.
 */

/** Why a task must stay for now. `slot` is the other replica. */
export interface Hold {
  /**
   * - `unhealthy`: that replica is missing, has failed its last check, or is being replaced.
   * - `active-last`: the task is active, and that replica has to go too.
   */
  readonly code: "unhealthy" | "active-last";
  readonly slot: number;
}

/** Whether the replicas of the service depend on each other, so that they go one at a time. */
export function isReplicaSet({ active, startsEmptyAfterMs }: ServiceSpec): boolean {
  return (active ?? startsEmptyAfterMs) !== undefined;
}

/**
 * Returns why the task may not be taken away now, or null if it may. `isDue` says whether another
 * task is about to be taken away too, so that an active task waits for it.
 */
export function holdOn(
  state: DataState,
  task: Task,
  isDue: (other: Task) => boolean = (other) => isAboutToGo(state, other),
): Hold | null {
  const job = state.jobs.get(task.job);
  const service = job?.spec.services.find(({ name }) => name === task.service);
  if (job === undefined || service === undefined || !isReplicaSet(service)) return null;
  // A task cannot stay on a machine that shuts down.
  const isDoomed = task.node !== null && state.nodes.get(task.node)?.shutdown !== undefined;
  if (isDoomed || !mayServe(task)) return null;
  const others = otherReplicas(state, job, service, task.slot);
  const unhealthy = others.find(({ isHealthy }) => !isHealthy);
  if (unhealthy !== undefined) return { code: "unhealthy", slot: unhealthy.slot };
  // A task on trial has its turn already.
  if (task.isActive !== true || task.trial !== undefined) return null;
  const first = others.find(({ current }) => current && !current.isActive && isDue(current));
  return first === undefined ? null : { code: "active-last", slot: first.slot };
}

/** Completes the sentence "It waits for". */
export function holdText({ job, service }: Task, { code, slot }: Hold): string {
  const other = `${job}.${service}.${slot}`;
  return code === "unhealthy"
    ? `${other} to be healthy, because only one replica may be away`
    : `${other} to go first, because the active replica goes last`;
}

/** After a restart of its node, a task may work although nobody has seen that yet. */
function mayServe(task: Task): boolean {
  if (task.desired === "stopped" || task.state !== "running") return false;
  return isUp(task) || task.pause === "unseen";
}

interface Replica {
  readonly slot: number;
  readonly current: Task | undefined;
  readonly isHealthy: boolean;
}

/** Returns the slots that the service should have, except one. */
export function otherReplicas(
  state: DataState,
  job: Job,
  service: ServiceSpec,
  except: number,
): readonly Replica[] {
  const tasks = state.slotsOfJob(job.name).get(service.name) ?? new Map<number, readonly Task[]>();
  const slots = isGlobal(service)
    ? [...tasks].flatMap(([slot, all]) => (isExpected(state, all.at(-1)) ? slot : []))
    : Array.from({ length: service.replicas }, (_, i) => i + 1);
  return slots
    .filter((slot) => slot !== except)
    .map((slot) => {
      const all = tasks.get(slot) ?? [];
      const current = all.at(-1);
      const isReplaced = all.some((each) => isSuccessor(each) && each.isCheck !== true);
      return { slot, current, isHealthy: !isReplaced && works(state, job, current) };
    });
}

/** A global service keeps the ended tasks of nodes on which it should no longer run. */
function isExpected({ nodes }: DataState, task: Task | undefined): boolean {
  if (task === undefined || (task.node !== null && !nodes.has(task.node))) return false;
  return task.desired === "running" || task.hasTurn === true || !isTerminal(task.state);
}

/** Nobody ends the trial of an outdated task, so it has to count as it is. */
function works(state: DataState, job: Job, task: Task | undefined): boolean {
  if (task === undefined || task.node === null || !isUp(task) || task.pause !== null) return false;
  if (isFaltering(task)) return false;
  const node = state.nodes.get(task.node);
  if (isUnknown(task, node) || node?.shutdown !== undefined) return false;
  if (node?.reboot?.phase === "rebooting") return false;
  // A task that was lost comes back without the result of its health check.
  const [check = "NONE"] = task.spec.health?.test ?? [];
  if (check !== "NONE" && task.healthy === null && task.reinstatedIndex !== null) return false;
  return task.trial === undefined || isOutdated(job, task);
}

/** Whether an update, a move, or the emptying of its node is going to replace the task. */
function isAboutToGo(state: DataState, task: Task): boolean {
  const job = state.jobs.get(task.job);
  if (job && isOutdated(job, task) && mayAdvance(openRollout(job, task.service), task.slot))
    return true;
  // A task that should move may have nowhere to go. If it has, its turn comes first anyway.
  if (state.slotsOfJob(task.job).get(task.service)?.get(task.slot)?.some(isSuccessor)) return true;
  if (task.node !== null && state.nodes.get(task.node)?.emptyByMs !== undefined) return true;
  const records = recordsOfTask((key) => state.volumes.get(key), task);
  return operationsOn(state, records).some((each) => isOpen(each) && each.request.kind === "move");
}
