import { followAnonymous } from "../data/anonymous-volumes.ts";
import type { CommandOf } from "../../command.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isTerminal, type Task } from "../../tasks/task.ts";
import { compareCreation } from "../../tables/task-table.ts";
import { areFree, asksOf } from "../../services/devices.ts";
import { stopTask } from "../stop-task.ts";
import { hasRoom, isWanted, mayRun } from "./fit.ts";
import { dataElsewhere, mayUseData } from "../data/volumes.ts";
import { removedFile } from "../configs/pins.ts";
import type { Job } from "../../jobs/job.ts";
import { isForRollout } from "../../jobs/old-tasks.ts";
import { counts, hasOldVersion, isOutdated } from "../../jobs/rollout.ts";
import { hasData } from "../../jobs/first-start.ts";
import { startsFirst } from "../../jobs/update-order.ts";
import { isBatch } from "../../services/slots.ts";
import { isAvoided } from "../../nodes/degradation.ts";
import { predates } from "../../replay-rules.ts";

const SICK_NODE = "that node works badly, and a healthy task has taken its place";
const NO_LEASE = "its service has become at-most-one, and the task has no lease";

/**
 * Called when a node that was declared down returns and its worker reports lost tasks as still
 * running. Decides for each of these tasks whether it is kept. In an `at-least-one` service, the
 * slot's older task is kept and its replacement is stopped. In an `at-most-one` service, the task
 * is kept only if no replacement was placed on a node.
 */
export function reinstate(
  tables: Tables,
  node: NodeRecord,
  { stillRunning, unready = [], looksSick }: CommandOf<"node-liveness">,
  change: Change,
): void {
  for (const id of stillRunning) {
    const lost = tables.tasks.all.get(id);
    if (lost?.state !== "lost" || lost.node !== node.id) continue;
    // Its next report comes only after the scheduler has judged it.
    const task = { ...lost, healthy: unready.includes(id) ? false : null };
    // The data of a task is worth more than the health of its node.
    const givesWay =
      (looksSick ?? isAvoided(node)) && !hasData(task) && counts(activeTaskOf(tables, task));
    const refusal = refusalReason(tables, task) ?? (givesWay ? SICK_NODE : null);
    if (refusal === null) reinstateTask(tables, node, task, change);
    else if (mustStopOnItsNode(tables, task)) reinstateToStop(tables, node, task, NO_LEASE, change);
    else if (mayDrain(tables, task)) reinstateToStop(tables, node, task, refusal, change);
    else {
      const message = `its node ${node.name} is back, but ${refusal}`;
      tables.putTask({ ...lost, message, modifiedIndex: change.index }, change, message);
    }
  }
}

function reinstateTask(tables: Tables, node: NodeRecord, task: Task, change: Change): void {
  const active = activeTaskOf(tables, task);
  // Another task of the slot may have just returned, and made the replacement the current one.
  const isBehind =
    !predates(tables.cluster.featureLevel, "returned-drain") &&
    active?.currentIndex === change.index;
  const taken: Task = {
    ...task,
    ...(isBehind && { currentIndex: change.index }),
    state: "running",
    pause: null,
    message: "",
    reinstatedIndex: change.index,
    finishedAtMs: null,
    modifiedIndex: change.index,
  };
  const instead = active === undefined ? "" : `; ${active.id}, which took its place, is stopped`;
  tables.putTask(
    taken,
    change,
    `reinstated: its node ${node.name} is back and still has it${instead}`,
  );
  followAnonymous(tables, taken, change);
  if (active === undefined) return;
  stopTask(
    tables,
    active,
    `the slot's older task ${task.id} is back with its node ${node.name}`,
    change,
  );
}

/**
 * Whether the service became `at-most-one` after this task was created without a lease. Such a task
 * is reinstated only to be stopped. Until it has ended, its slot gets no other task.
 */
function mustStopOnItsNode(tables: Tables, task: Task): boolean {
  const service = tables.jobs.rows
    .get(task.job)
    ?.spec.services.find((candidate) => candidate.name === task.service);
  return task.spec.partition === "at-least-one" && service?.partition === "at-most-one";
}

/**
 * Whether a task that is not kept gets the usual stop. Otherwise it loses its address at once, and
 * with it the requests that it still has. It must be in no other task's way meanwhile.
 */
function mayDrain(tables: Tables, task: Task): boolean {
  const { spec, address, desired, trial, hasVolumes } = task;
  const job = tables.jobs.rows.get(task.job);
  if (predates(tables.cluster.featureLevel, "returned-drain") || job === undefined || job.removing)
    return false;
  const serves = address !== null && desired === "running" && trial === undefined && !isBatch(spec);
  if (!serves || hasVolumes === true) return false;
  const active = activeTaskOf(tables, task);
  const isSlotSettled = active === undefined ? !isWanted(job, task) : active.node !== null;
  const next = active?.spec ?? spec;
  return (
    isSlotSettled &&
    next.update?.order !== "stop-first" &&
    startsFirst(job, { ...task, state: "running" }, next, null) &&
    whyUnfit(tables, task) === null
  );
}

function reinstateToStop(
  tables: Tables,
  node: NodeRecord,
  task: Task,
  why: string,
  change: Change,
): void {
  const active = activeTaskOf(tables, task);
  // Stop a replacement that has no node yet. Otherwise it could be placed while this task still
  // runs.
  if (active !== undefined && active.node === null) stopTask(tables, active, why, change);
  // Any other replacement stays the current task of the slot.
  else if (active !== undefined)
    tables.putTask({ ...active, currentIndex: change.index }, change, null);
  const ending: Task = {
    ...task,
    state: "running",
    desired: "stopped",
    address: isAddressTaken(tables, task) ? null : task.address,
    pause: null,
    message: "",
    reinstatedIndex: change.index,
    finishedAtMs: null,
    modifiedIndex: change.index,
  };
  const message = `told to stop: its node ${node.name} is back and still runs it, but ${why}`;
  tables.putTask(ending, change, message);
}

/** Returns why the lost task is not reinstated, or null if it is. */
function refusalReason(tables: Tables, task: Task): string | null {
  const job = tables.jobs.rows.get(task.job);
  if (task.desired === "stopped") return "it was told to stop";
  const isNeeded = job !== undefined && isStillNeeded(tables, job, task);
  if (job === undefined || !(isNeeded || mayRun(job, task))) return "its job no longer needs it";
  const slot = tables.tasks.ofSlot(task.job, task.service, task.slot);
  const active = activeTaskOf(tables, task);
  const last = slot.at(-1);
  if (task.trial === "beside" || (task.trial === "alone" && !mayResumeTrial(tables, task, slot)))
    return "it had not passed its trial";
  if (!isNeeded && last !== undefined && isOutdated(job, task) && !isOutdated(job, last))
    return "its slot has been updated";
  if (task.spec.partition === "at-most-one") {
    const placed = slot.findLast((other) => isLater(other, task) && other.node !== null) ?? active;
    if (placed !== undefined && placed.node !== null) return `${placed.id} has taken its place`;
  } else if (active !== undefined) {
    if (!isLater(active, task)) return `the slot's older task ${active.id} is running`;
    const hasMoved =
      !predates(tables.cluster.featureLevel, "move-trials") &&
      task.moving !== undefined &&
      counts(active);
    if (hasMoved) return `it has moved, and ${active.id} runs`;
  } else if (!isNeeded && last !== undefined && last.id !== task.id && !isUnreplaced(last)) {
    return `${last.id}, which took its place, is ${last.state}`;
  }
  return whyUnfit(tables, task);
}

function mayResumeTrial(tables: Tables, task: Task, slot: readonly Task[]): boolean {
  if (slot.at(-1)?.id === task.id) return true;
  // A task may be converting its data, so a replacement that only waits for that data gives way.
  if (predates(tables.cluster.featureLevel, "first-start") || !hasData(task)) return false;
  return slot.every((other) => !isLater(other, task) || other.node === null);
}

/** Returns what the task no longer has on its node, or null if it has everything. */
function whyUnfit(tables: Tables, task: Task): string | null {
  if (task.node === null) return "it was never placed";
  const data = dataElsewhere(tables, task.job, task.spec, task.slot, task.node);
  if (data !== null) return `its volume ${data.name} is on ${data.nodeName} now`;
  if (!mayUseData(tables, task, task.node)) return "its data is being replaced";
  if (isAddressTaken(tables, task)) return "another task has its address now";
  if (!hasItsDevices(tables, task)) return "its devices are no longer free";
  return hasRoom(tables, task.node, task.spec, task.ports)
    ? null
    : "the node no longer has room for it";
}

/**
 * Whether the task is outdated, but no later version has worked in its place. It then serves on,
 * until a rollout replaces it. One that does not work itself must not delay a fix.
 */
function isStillNeeded(tables: Tables, job: Job, task: Task): boolean {
  if (predates(tables.cluster.featureLevel, "late-rollouts") || !isForRollout(job, task))
    return false;
  if (task.startedAtMs === null || mustStopOnItsNode(tables, task)) return false;
  if (removedFile(tables, job.name, [task.spec]) !== undefined) return false;
  const slot = tables.tasks.ofSlot(task.job, task.service, task.slot);
  const active = activeTaskOf(tables, task);
  const isStarting = active !== undefined && active.node !== null && active.released !== null;
  if (task.healthy === false && isStarting) return false;
  // A node that was away for long must not bring back a version that the other slots have left.
  const rivals = hasOldVersion(job, task)
    ? slot
    : [...(tables.tasks.services(task.job).get(task.service)?.values() ?? [])].flat();
  const hasWorked = (other: Task): boolean =>
    other.version > task.version && (counts(other) || other.promotedAtMs !== undefined);
  return !slot.some(counts) && !rivals.some(hasWorked);
}

function hasItsDevices(tables: Tables, { node: id, spec, devices = [] }: Task): boolean {
  const node = id === null ? undefined : tables.nodes.rows.get(id);
  if (node === undefined) return false;
  const own = devices.filter(
    ({ ask }) => node.gpuUse !== "shared" || asksOf(spec)[ask]?.mayShare !== true,
  );
  return areFree(node, tables.tasks.allocated(node.id).devices, own);
}

function isAddressTaken(tables: Tables, { node, address }: Task): boolean {
  return node !== null && address !== null && tables.tasks.allocated(node).addresses.has(address);
}

/** The task that should run in the slot now. */
function activeTaskOf(tables: Tables, { job, service, slot }: Task): Task | undefined {
  return tables.tasks
    .ofSlot(job, service, slot)
    .find(
      ({ state, desired, trial }) =>
        !isTerminal(state) && desired === "running" && trial !== "beside",
    );
}

function isLater(other: Task, task: Task): boolean {
  return compareCreation(other.id, task.id) > 0;
}

/** Whether the slot still needs another task because this one was lost, orphaned or rejected. */
function isUnreplaced({ state }: Task): boolean {
  return state === "lost" || state === "orphaned" || state === "rejected";
}
