import { staysWithAnonymous, volumesOn } from "./data/anonymous-volumes.ts";
import { present, unreachable } from "../../lib/assert.ts";
import { isFromNodeRange } from "../jobs/allocation.ts";
import { checkSpec } from "../tasks/check-task.ts";
import type { CommandOf, PlanAction } from "../command.ts";
import { isUnknown } from "../tasks/engine.ts";
import { same } from "../equal.ts";
import { type NodeId, slotName, taskId } from "../ids.ts";
import { type Job, retryVersion } from "../jobs/job.ts";
import { homeOfPrimary, isGentlyDrained, mayReturnTo } from "../tasks/maintenance.ts";
import { needsRollout } from "../jobs/old-tasks.ts";
import { inheritedCutOff } from "../jobs/unfinished-data.ts";
import { hasForerunner } from "../ingress/heirs.ts";
import { ingressHost } from "../overlay/membership.ts";
import { isOnceStep } from "../jobs/second-starts.ts";
import type { Reason } from "../tasks/reason.ts";
import { grantsOn } from "../services/devices.ts";
import { PRIMARY_SLOT } from "../schemas/services/sidecar.ts";
import { isBatch, isGlobal, hasChangingSlots, mayHaveSlot } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Change, Tables } from "../tables/tables.ts";
import { isLive, isSuccessor, isTerminal, type Task } from "../tasks/task.ts";
import { anonymousData, dataMounts } from "../tasks/volume.ts";
import { taskAddress } from "./overlay/addresses.ts";
import { applyJobRemove, finishRemoval } from "./jobs/removal.ts";
import { stopTask } from "./stop-task.ts";
import { failMove, openMove, withFreshMove } from "./tasks/moves.ts";
import { outlastsRun } from "./tasks/one-start.ts";
import { mayUseData, recordData, updateData, usedVolumes } from "./data/volumes.ts";
import { type TaskVersion, versionAfter, versionBeside } from "../jobs/rollout.ts";
import { advanceRollout, promote, retire } from "./jobs/rollout-steps.ts";
import { recordCanary } from "./jobs/canary.ts";
import { failStep } from "./jobs/step-failure.ts";
import { openRuns, runOfSlot, timetableKey } from "../services/timetable.ts";
import { PRIORITY_GAP, taskPriority } from "../jobs/priority.ts";
import { withActivity } from "../tasks/active.ts";
import { withoutCode } from "../tasks/report-code.ts";
import { holdOn, isReplicaSet } from "../data/disruption.ts";
import { asSidecar, resumed } from "./tasks/resume.ts";
import { inheritedImage } from "../jobs/other-image.ts";
import { mayRun, hasRoom, isWanted } from "./tasks/fit.ts";
import { awaitedSnapshots } from "../job-snapshots/snapshots.ts";
import { makeDue } from "./data/snapshot-requests.ts";
import { predates } from "../replay-rules.ts";
import { mirroredOn } from "./data/mirrored-mounts.ts";

type ActionOf<Kind extends PlanAction["kind"]> = Extract<PlanAction, { kind: Kind }>;

/**
 * Carries out the scheduler's actions. The state may have changed since the scheduler read it, so
 * each action is checked again. An action that no longer fits is skipped, and the next pass of the
 * scheduler decides again. Returns whether anything changed.
 */
export function applyPlan(tables: Tables, command: CommandOf<"plan">, change: Change): boolean {
  let changed = false;
  let created = 0;
  for (const action of command.actions) {
    if (action.kind === "create") {
      if (!create(tables, action, change, created)) continue;
      created += 1;
      changed = true;
    } else if (action.kind === "timetable") {
      changed = putTimetable(tables, action, change) || changed;
    } else if (action.kind === "rollout") {
      changed = advanceRollout(tables, action, change) || changed;
    } else if (action.kind === "canary") {
      changed = recordCanary(tables, action, change) || changed;
    } else if (action.kind === "step-failed") {
      changed = failStep(tables, action, change) || changed;
    } else if (action.kind === "expire") {
      if (tables.jobs.rows.get(action.job)?.modifiedIndex !== action.jobIndex) continue;
      applyJobRemove(tables, { kind: "job-remove", job: action.job, force: true }, change);
      changed = true;
    } else {
      changed = applyToTask(tables, action, change) || changed;
    }
  }
  return changed;
}

function applyToTask(
  tables: Tables,
  action: Exclude<
    PlanAction,
    { kind: "create" | "timetable" | "rollout" | "canary" | "step-failed" | "expire" }
  >,
  change: Change,
): boolean {
  const task = tables.tasks.all.get(action.task);
  if (task === undefined) return false;
  switch (action.kind) {
    case "assign":
      return assign(tables, task, action, change);
    case "claim":
      return applyClaim(tables, task, action, change);
    case "explain": {
      if (task.state !== "pending" || same(task.message, action.reason)) return false;
      const explained = { ...task, message: action.reason, modifiedIndex: change.index };
      tables.putTask(explained, change, action.reason);
      return true;
    }
    case "stop":
      if (action.reason.code === "scaled-down" && isScaledUp(tables, task)) return false;
      if (isSuperseded(tables, task, action.reason)) return false;
      if (action.reason.code === "node-emptied" && mayStay(tables, task, change)) return false;
      if (action.reason.code === "overdue")
        return stopTask(tables, { ...task, isOverdue: true }, action.reason, change);
      if (isDisplaced(tables, task, action.reason))
        return stopTask(tables, { ...task, mustRestart: true }, action.reason, change);
      return stopTask(tables, asSidecar(tables, task, action.reason), action.reason, change);
    case "promote":
      return promote(tables, task, action, change);
    case "retire":
      return retire(tables, task, action, change);
    case "move":
      return markMoving(tables, task, action.reason, change);
    case "move-failed":
      return failMove(tables, task, action, change);
    case "lose":
      return lose(tables, task, action.reason, change);
    case "release": {
      if (isTerminal(task.state) || task.desired === "stopped" || task.node === null) return false;
      const waits = task.released === null || task.pause === "order";
      if (!waits || task.released === task.attempts) return false;
      if (task.released === null && !task.isCheck && awaitsSnapshot(tables, task.job, task.service))
        return makeDue(tables, task.job, change);
      const released = { ...task, released: task.attempts, modifiedIndex: change.index };
      const time = task.trial === undefined ? {} : { releasedAtMs: change.timeMs };
      tables.putTask({ ...released, ...time }, change, action.reason);
      return true;
    }
    case "forget": {
      if (!mayForget(tables, task)) return false;
      tables.removeTask(task, change);
      finishRemoval(tables, task.job, change);
      return true;
    }
    default:
      return unreachable(action);
  }
}

function awaitsSnapshot(tables: Tables, job: string, service: string): boolean {
  return (
    tables.dataOperations.rows.size > 0 && awaitedSnapshots(tables.data, job, service).length > 0
  );
}

/** Since the plan, the task may have begun to serve, or a version with a rollout may have come. */
function isSuperseded(tables: Tables, task: Task, reason: ActionOf<"stop">["reason"]): boolean {
  if (reason.code !== "outdated") return false;
  const job = tables.data.jobs.get(task.job);
  if (job === undefined) return false;
  if (!predates(tables.cluster.featureLevel, "late-rollouts") && needsRollout(job, task))
    return true;
  if (job.version <= reason.version) return false;
  return job.spec.services.some((each) => each.name === task.service && isReplicaSet(each));
}

/** A replica that others need stays on a node that must become empty, until the node's deadline. */
function mayStay(tables: Tables, task: Task, { timeMs }: Change): boolean {
  const node = task.node === null ? undefined : tables.nodes.rows.get(task.node);
  // The node has no deadline if its user has called off the force since the plan was made.
  return timeMs < (node?.emptyByMs ?? Infinity) && holdOn(tables.data, task) !== null;
}

function create(
  tables: Tables,
  action: ActionOf<"create">,
  change: Change,
  created: number,
): boolean {
  const job = tables.jobs.rows.get(action.job);
  const version = job === undefined ? null : versionFor(tables, job, action, change);
  if (job === undefined || version === null) return false;
  const service = version.spec;
  if (action.node !== null) {
    const { node, ports } = action;
    if (!hasRoom(tables, node, service, ports)) return false;
    if (isDrained(tables, node, service, action)) return false;
    if (!mayUseData(tables, { job: job.name, spec: service, slot: action.slot }, node))
      return false;
  }
  const batch = batchFields(tables, job, service, action.slot, change);
  if (batch === null) return false;
  // An old version has run before, and must not wait for the updates of other services.
  const isOrdered =
    service.dependsOn.length > 0 ||
    (!version.isCheck && awaitsSnapshot(tables, job.name, service.name));
  const isFree = !isOrdered || version.version < job.version;
  const slot = tables.tasks.ofSlot(job.name, service.name, action.slot);
  const fresh: Task = {
    id: taskId(`${change.index.toString(36)}-${created}`),
    job: job.name,
    service: service.name,
    slot: action.slot,
    node: action.node,
    ports: action.node === null ? [] : action.ports,
    address: action.node === null ? null : taskAddress(tables, action.node, service),
    usedVolumes: action.node === null ? [] : usedVolumes(tables, job.name, service, action.slot),
    state: action.node === null ? "pending" : "assigned",
    desired: "running",
    healthy: null,
    pause: null,
    released: isFree && service.oneOff === undefined ? 0 : null,
    attempts: 0,
    isFailing: false,
    exitCode: null,
    message: action.reason,
    previous: action.previous,
    reinstatedIndex: null,
    rejections: action.rejections,
    createdAtMs: change.timeMs,
    startedAtMs: null,
    finishedAtMs: null,
    modifiedIndex: change.index,
    // These come last, because V8 adds each field after a spread slowly.
    ...version,
    ...taskDevices(tables, action.node, service),
    ...batch,
    ...volumesOn(tables, action, action.node, change),
    ...mirroredOn(tables, { ...action, spec: service }, action.node, change),
    ...inheritedCutOff(slot, { node: action.node, spec: service }, change.timeMs),
    ...(action.decision && { decision: action.decision }),
    ...(tables.cluster.featureLevel >= 5 && isOnceStep(job.spec, service) && { isOnce: true }),
    ...inheritedImage(slot, service),
  };
  const task = resumed(tables, slot.at(-1), fresh) ?? fresh;
  const current = action.previous === null ? undefined : tables.tasks.all.get(action.previous);
  if (task.trial === "beside" && current !== undefined)
    tables.putTask({ ...current, currentIndex: change.index }, change, null);
  tables.putTask(task, change, task.message);
  moveCursor(tables, task);
  recordData(tables, task, change);
  return true;
}

/** Returns the version of the task that an action creates. Null if the slot needs no such task. */
function versionFor(
  tables: Tables,
  job: Job,
  action: ActionOf<"create">,
  change: Change,
): (TaskVersion & ReturnType<typeof openMove>) | null {
  const service = job.spec.services.find((candidate) => candidate.name === action.service);
  if (service === undefined || job.version !== action.version) return null;
  if (job.stopped.includes(service.name) || !mayHaveSlot(service, action.slot)) return null;
  const slot = tables.tasks.ofSlot(job.name, service.name, action.slot);
  const last = slot.at(-1);
  if ((last?.id ?? null) !== action.previous || last?.currentIndex === change.index) return null;
  if (action.isSuccessor === undefined) {
    if (slot.some((task) => isLive(task) && !isSuccessor(task) && !outlastsRun(tables, task)))
      return null;
    const next = versionAfter(job, service, last);
    if (predates(tables.cluster.featureLevel, "move-trials")) return next;
    // A move is on trial even if a paused rollout keeps the slot at its old version.
    if ((next.trial ?? last?.movedFrom) !== undefined)
      return { ...next, trial: "alone", ...openMove(last) };
    const { featureLevel } = tables.cluster;
    const histories = { featureLevel, versionsOf: (name: string) => tables.history.of(name) };
    const isHeir = hasForerunner(histories, job, next.spec, tables.tasks.services(job.name));
    return isHeir ? { ...next, trial: "alone" } : next;
  }
  if (last === undefined || !isLive(last) || action.node === null || slot.some(isSuccessor))
    return null;
  const next = versionBeside(job, service, last);
  if (action.isCheck === undefined) return next;
  const spec = checkSpec({ ...last, spec: next.spec }, (key) => tables.volumes.rows.get(key));
  return { ...next, spec, isCheck: true };
}

function assign(tables: Tables, task: Task, action: ActionOf<"assign">, change: Change): boolean {
  const job = tables.jobs.rows.get(task.job);
  if (task.state !== "pending" || job === undefined || !mayRun(job, task)) return false;
  if (!hasRoom(tables, action.node, task.spec, action.ports)) return false;
  if (isDrained(tables, action.node, task.spec, task)) return false;
  if (!mayUseData(tables, task, action.node)) return false;
  const slot = tables.tasks.ofSlot(task.job, task.service, task.slot);
  const placed: Task = {
    ...task,
    ...(action.decision && { decision: action.decision }),
    state: "assigned",
    node: action.node,
    ports: action.ports,
    address: taskAddress(tables, action.node, task.spec),
    ...taskDevices(tables, action.node, task.spec),
    ...volumesOn(tables, task, action.node, change),
    ...mirroredOn(tables, task, action.node, change),
    ...inheritedCutOff(slot, { node: action.node, spec: task.spec }, change.timeMs),
    usedVolumes: usedVolumes(tables, task.job, task.spec, task.slot),
    message: action.reason,
    modifiedIndex: change.index,
  };
  const kept = slot.at(-1) === task ? resumed(tables, slot.at(-2), placed) : null;
  // The pending task has only stood in for the one that goes on.
  if (kept !== null) {
    stopTask(tables, task, `${kept.id} starts again in its place`, change);
    tables.removeTask(present(tables.tasks.all.get(task.id), "a stopped task is kept"), change);
  }
  const next = kept ?? placed;
  tables.putTask(next, change, next.message);
  moveCursor(tables, next);
  recordData(tables, next, change);
  return true;
}

export function markMoving(
  tables: Tables,
  task: Task,
  reason: Reason | null,
  change: Change,
): boolean {
  const { moving = null, ...unmarked } = task;
  if (isTerminal(task.state) || task.desired === "stopped" || task.node === null) return false;
  if (same(moving, reason)) return false;
  // A task that has just returned is marked again for the move that has failed.
  const marked = task.movedFrom === undefined ? withFreshMove(task) : task;
  const next = reason === null ? unmarked : { ...marked, moving: reason };
  tables.putTask({ ...next, modifiedIndex: change.index }, change, reason ?? "stays on its node");
  const isFirstMark = moving === null && reason?.code === "moves";
  const left =
    isFirstMark && !predates(tables.cluster.featureLevel, "anonymous-data-warning")
      ? anonymousData(task)
      : null;
  if (
    left !== null &&
    !staysWithAnonymous(tables, task) &&
    dataMounts(task.job, task.spec).length === 0
  )
    tables.putTask({ ...next, modifiedIndex: change.index }, change, `moves without ${left}`);
  return true;
}

/** Whether a task stops only because of its node. Its restart policy then does not count. */
function isDisplaced(tables: Tables, task: Task, reason: Reason): boolean {
  if (isBatch(task.spec) || (task.isOnce === true && task.released !== null)) return false;
  if (reason.code !== "primary-changed") return reason.code === "node-excluded";
  return tables.tasks.ofSlot(task.job, reason.service, PRIMARY_SLOT).at(-1)?.node !== task.node;
}

function lose(tables: Tables, task: Task, reason: Reason, change: Change): boolean {
  const node = task.node === null ? undefined : tables.nodes.rows.get(task.node);
  if (!isUnknown(task, node)) return false;
  // Only the lease of a node that is down is sure to expire.
  if (task.spec.partition === "at-most-one" && node?.liveness !== "down") return false;
  const end = { finishedAtMs: change.timeMs, modifiedIndex: change.index };
  const lost: Task = {
    ...withActivity(task, false, change.timeMs),
    state: "lost",
    healthy: null,
    pause: null,
    message: reason,
    ...end,
  };
  tables.putTask(withoutCode(lost), change, reason);
  updateData(tables, lost, change);
  return true;
}

/** Whether the slot of a task that a plan found surplus is needed again. */
function isScaledUp(tables: Tables, task: Task): boolean {
  const job = tables.jobs.rows.get(task.job);
  return job !== undefined && isWanted(job, task);
}

/** A plan may be older than a drain, whose user may already have seen that the node is empty. */
function isDrained(
  tables: Tables,
  id: NodeId,
  service: ServiceSpec,
  { job, slot }: Pick<Task, "job" | "slot">,
): boolean {
  const node = tables.nodes.rows.get(id);
  if (node === undefined || isGlobal(service)) return false;
  if (node.shutdown !== undefined) return true;
  if (node.availability !== "draining") return false;
  const home = homeOfPrimary(service, (name) =>
    tables.tasks.ofSlot(job, name, PRIMARY_SLOT).at(-1),
  );
  if (home === id && isGentlyDrained(node)) return false;
  return !mayReturnTo(node, tables.tasks.ofSlot(job, service.name, slot));
}

function taskDevices(tables: Tables, id: NodeId | null, spec: ServiceSpec): Pick<Task, "devices"> {
  const node = id === null ? undefined : tables.nodes.rows.get(id);
  if (node === undefined) return {};
  const devices = grantsOn(node, tables.tasks.allocated(node.id).devices, spec);
  return devices.length === 0 ? {} : { devices };
}

function moveCursor(tables: Tables, task: Task): void {
  if (task.node === null) return;
  const last = task.ports.findLast((_, i) => {
    const wanted = task.spec.ports[i];
    return wanted !== undefined && isFromNodeRange(wanted) && ingressHost(task.spec, i) === null;
  });
  if (last !== undefined) tables.tasks.movePortCursor(task.node, last.host);
}

/**
 * Whether the record of a task may be removed. While a slot should run, its newest task keeps its
 * record, because the next task depends on it. A lost task keeps its record until its node is back,
 * because the task may still run there and may be reinstated. A job that is being removed needs
 * none of its records.
 */
function mayForget(tables: Tables, task: Task): boolean {
  if (!isTerminal(task.state)) return false;
  const job = tables.jobs.rows.get(task.job);
  if (job?.removing === true) return true;
  const isNewest = tables.tasks.ofSlot(task.job, task.service, task.slot).at(-1) === task;
  const service = job?.spec.services.find(({ name }) => name === task.service);
  const isFixed = service !== undefined && !hasChangingSlots(service);
  if (isNewest && isFixed && job !== undefined && isWanted(job, task)) return false;
  return (
    task.state !== "lost" ||
    task.node === null ||
    tables.nodes.rows.get(task.node)?.liveness !== "down"
  );
}

/**
 * Stores the next revision of a timetable. Returns false if the timetable or its job has changed
 * since the scheduler read them. So a run begins once, even if two managers have planned it.
 */
function putTimetable(
  tables: Tables,
  { timetable, jobIndex, message }: Extract<PlanAction, { kind: "timetable" }>,
  change: Change,
): boolean {
  const { job, service, revision } = timetable;
  if (tables.jobs.rows.get(job)?.modifiedIndex !== jobIndex) return false;
  const old = tables.timetables.rows.get(timetableKey(job, service));
  if (revision !== (old?.revision ?? 0) + 1) return false;
  tables.putTimetable(timetable, change, message);
  return true;
}

/** Returns the run and the deadline of a slot's next task. Null if no run needs the task. */
function batchFields(
  tables: Tables,
  job: Job,
  service: ServiceSpec,
  slot: number,
  { timeMs }: Change,
): Pick<Task, "run" | "deadlineAtMs"> | null {
  const { name, schedule, deadlineMs } = service;
  if (schedule !== undefined) {
    const open = openRuns(tables.timetables.rows.get(timetableKey(job.name, name)));
    const run = runOfSlot(open, service, slot);
    if (run === undefined) return null;
    const deadline = deadlineMs === undefined ? {} : { deadlineAtMs: run.startedAtMs + deadlineMs };
    return { run: run.number, ...deadline };
  }
  if (deadlineMs === undefined) return {};
  // The replacement of a lost or rejected task gets no extra time.
  const previous = tables.tasks.ofSlot(job.name, name, slot).at(-1);
  const isSameWork =
    previous !== undefined &&
    previous.version >= retryVersion(job, name) &&
    previous.mustRestart !== true;
  const inheritedMs = isSameWork ? previous.deadlineAtMs : undefined;
  return { deadlineAtMs: inheritedMs ?? timeMs + deadlineMs };
}

/** Sets or clears the claim of a pending task, and stops its victims. Returns whether it did. */
function applyClaim(
  tables: Tables,
  task: Task,
  { claim, victims }: Extract<PlanAction, { kind: "claim" }>,
  change: Change,
): boolean {
  const { claim: before = null, ...rest } = { ...task, modifiedIndex: change.index };
  if (task.state !== "pending" || (same(before, claim) && victims.length === 0)) return false;
  if (claim === null) {
    tables.putTask(rest, change, "no longer claims a node");
    return true;
  }
  const priorityOf = (each: Task): number => taskPriority(tables.jobs.rows.get(each.job), each);
  const node = tables.nodes.rows.get(claim.node);
  const tasks = victims.flatMap((id) => tables.tasks.all.get(id) ?? []);
  if (node?.liveness !== "ready" || priorityOf(task) !== claim.priority) return false;
  if (tasks.some((each) => priorityOf(each) > claim.priority - PRIORITY_GAP)) return false;
  tables.putTask({ ...rest, claim }, change, `claims the room that becomes free on ${node.name}`);
  const by = slotName(task.job, task.service, task.slot);
  const preempted = { by, atMs: change.timeMs };
  for (const victim of tasks)
    stopTask(tables, { ...victim, preempted }, { code: "preempted", by }, change);
  return true;
}
