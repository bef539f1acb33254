import { type Fault, fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import type { NodeId } from "../ids.ts";
import { isBegunStep, isStep } from "../jobs/steps.ts";
import { isBatch } from "../services/slots.ts";
import { nameOfVolume, nodeOfVolume } from "../indexes.ts";
import { isUnknown } from "../tasks/engine.ts";
import { isLive, isTerminal, isUp, type Task } from "../tasks/task.ts";
import { recordsOfTask, type VolumeRecord } from "../tasks/volume.ts";
import { datasetOf, datasetsOf } from "./dataset.ts";
import { areNested, hasOutdated, isBeingDeleted, nodeOfDropped } from "./kept.ts";
import { awaited, recordsOf } from "./orders.ts";
import { isHostFolder, isRequiredByFile, pathOf, usesOf } from "./protection.ts";
import {
  openOperations,
  participleOf,
  type DataOperation,
  type DataRequest,
  type DataState,
  isOpen,
  isRescue,
  isStandingBy,
  replacesData,
  isUploading,
  siblingsOf,
  keyOf,
  operationsOn,
  type Phase,
  takesCapture,
  takesTurn,
  type VolumeId,
} from "./records.ts";
import { holdOn, holdText } from "./disruption.ts";
import { isReplicated } from "./replicas.ts";
import { fail, GO, type Verdict, WAIT } from "./step.ts";
import { breakFault } from "./lineage.ts";
import { spanInWords } from "../../lib/data-words.ts";
import { predates } from "../replay-rules.ts";
import { isUnmounted, lacksData, switchedSet } from "./mirror-sets.ts";
import { entryVerdict, switchVerdict } from "./mirror-switch.ts";

/* Decides whether an operation may leave its phase. The owner changes on entering `install`. */

const PHASES: Readonly<Record<DataRequest["kind"], readonly Phase[]>> = {
  move: ["precopy", "stop", "final", "install"],
  recover: ["stage", "stop", "install"],
  restore: ["download", "stop", "install"],
  copy: ["capture", "send"],
  backup: ["capture", "upload"],
  "state-backup": ["upload"],
  delete: ["remove"],
  snapshot: ["precopy", "capture"],
};

/** The services are down in these phases. In the others, a node gives up when its work stalls. */
const STOP_MS = 60_000;
const FINAL_MS = 1_800_000;
/** How long an operation waits for a node that still deletes older data of its volumes. */
export const DROP_MS = 600_000;
/** An install only renames, so one that takes longer has met an obstacle. */
const INSTALL_MS = 30_000;
/**
 * How long an automatic snapshot may hold up its deployment: until it is prepared, and then while
 * a service may be down.
 */
export const SNAPSHOT_MS = { preparation: 300_000, capture: 30_000 } as const;

/** A backup has a target if its data is on a worker. That full member uploads it. */
const BACKUP_OF_WORKER: readonly Phase[] = ["capture", "send", "upload"];

export function nextPhase({ request, phase, targets }: DataOperation): Phase {
  const isIndirect = request.kind === "backup" && targets.length > 0;
  const phases = isIndirect ? BACKUP_OF_WORKER : PHASES[request.kind];
  return phases[phases.indexOf(phase) + 1] ?? "done";
}

export function isReady(state: DataState, node: NodeId): boolean {
  return state.nodes.get(node)?.liveness === "ready";
}

/** Whether a task could start with the record's data now. */
export function isAvailable(state: DataState, record: VolumeRecord): boolean {
  return record.isMissing !== true && mayCapture(state, record);
}

/** Data that was reported as missing is tried too, because that notices its return. */
export function mayCapture(state: DataState, record: VolumeRecord): boolean {
  const node = state.nodes.get(record.node);
  if (node?.liveness !== "ready" || node.engineLostAtMs !== null) return false;
  if (record.lineage?.break !== undefined || isUnmounted(state, record)) return false;
  return record.isPartial !== true && !(record.isUsed && lacksData(node, record));
}

/** Whether the task was refused for data that an operation has since put in place. */
export function isRescued(state: DataState, task: Task): boolean {
  if (!["volume-missing", "path-missing", "anonymous-missing"].includes(task.code ?? ""))
    return false;
  return operationsOn(
    state,
    recordsOfTask((key) => state.volumes.get(key), task),
  ).some(
    (each) =>
      replacesData(each) &&
      each.phase === "done" &&
      each.phaseAtMs > (task.finishedAtMs ?? Infinity),
  );
}

/** For a queued operation, `targets` are those that the manager has chosen, if any. */
export function verdictOn(state: DataState, operation: DataOperation, now: Millis): Verdict {
  const own = ownVerdict(state, operation, now);
  if (own.kind !== "go" || operation.phase === "install") return own;
  // The nodes of a snapshot go through each phase together.
  const phases = ["queued", ...PHASES[operation.request.kind]];
  const isBehind = (other: DataOperation): boolean =>
    other.phase === operation.phase
      ? other.phase !== "queued" && ownVerdict(state, other, now).kind !== "go"
      : isOpen(other) && phases.indexOf(other.phase) < phases.indexOf(operation.phase);
  return siblingsOf(state, operation).some(isBehind)
    ? { kind: "wait", reason: "the job's data on other nodes" }
    : GO;
}

/**
 * Whether a snapshot can wait for the return of its node. It cannot if that keeps a rollback
 * waiting, or a service down on another node.
 */
function isPatient(state: DataState, { request, source }: DataOperation): boolean {
  if (request.kind !== "snapshot" || request.isUrgent) return false;
  const job = state.jobs.get(request.snapshot.job);
  if (job === undefined) return false;
  const waits = (task: Task): boolean =>
    isLive(task) && task.released === null && (task.node ?? source) !== source;
  return !Array.from(state.slotsOfJob(job.name)).some(([service, slots]) => {
    const tasks = [...slots.values()].flat();
    return tasks.some(waits) && !tasks.some(isUp) && !isStep(job.spec, service);
  });
}

export const JOB_REMOVED: Fault = fault("conflict", "The job was removed", "");

function snapshotVerdict(state: DataState, operation: DataOperation, now: Millis): Verdict {
  const { request, source, phase, phaseAtMs, dataAtMs, isScheduled, results } = operation;
  const node = source === null ? undefined : state.nodes.get(source);
  const mayWait = isPatient(state, operation);
  const sinceMs = Math.max(phaseAtMs, dataAtMs, mayWait ? (node?.livenessAtMs ?? 0) : 0);
  if (isScheduled && node?.liveness === "down") {
    const hurriedMs = mayWait ? Infinity : sinceMs + SNAPSHOT_MS.capture;
    if (now < Math.min(node.livenessAtMs + SNAPSHOT_MS.preparation, hurriedMs))
      return { kind: "wait", reason: `${node.name}, which is down` };
  }
  const failure = obstacleOf(state, operation) ?? results[0]?.failure;
  if (failure) return fail(failure);
  if (request.kind === "snapshot" && !state.jobs.has(request.snapshot.job))
    return fail(JOB_REMOVED);
  if (isStandingBy(operation)) return { kind: "wait", reason: "the deployment" };
  const isWorking = awaited(operation).length > 0;
  if (!isWorking && phase === "capture") return GO;
  const wait = isWorking ? WAIT : waitForTurn(state, operation, now);
  if (wait?.kind !== "wait") return wait ?? waitForStops(state, operation, now) ?? GO;
  if (request.kind !== "snapshot" || request.awaiting.length === 0) return wait;
  if (request.isRequired && isDemanded(state, operation)) return wait;
  const isUrgent = phase === "capture" || results.length > 0 || "isUrgent" in request;
  const limitMs = isUrgent ? SNAPSHOT_MS.capture : SNAPSHOT_MS.preparation;
  const hint = "With `snapshot: required`, the deployment waits for it.";
  return now < sinceMs + limitMs
    ? wait
    : fails(`It has taken more than ${spanInWords(limitMs)}`, hint);
}

/** Whether a snapshot is required by its file. Below feature level 5, no other one is required. */
export function isDemanded(state: DataState, operation: DataOperation): boolean {
  const all = [operation, ...siblingsOf(state, operation)];
  return (
    state.featureLevel < 5 || all.some((each) => isRequiredByFile(state, recordsOf(state, each)))
  );
}

/** A service that stops anyway is captured after its clean stop. */
function waitForStops(state: DataState, operation: DataOperation, now: Millis): Verdict | null {
  const task = tasksOf(state, operation).find(
    ({ desired, spec }) =>
      desired === "stopped" && now < operation.dataAtMs + spec.stopGraceMs + SNAPSHOT_MS.capture,
  );
  if (task === undefined || operation.phase === "queued") return null;
  return { kind: "wait", reason: `the stop of ${task.job}.${task.service}` };
}

function ownVerdict(state: DataState, operation: DataOperation, now: Millis): Verdict {
  if (operation.request.kind === "snapshot") return snapshotVerdict(state, operation, now);
  const { phase, results } = operation;
  const open = awaited(operation);
  // These may have happened at any time, so only the node's word or its removal ends them.
  if (phase === "install" || phase === "remove") {
    const [removed] = open.filter((node) => !state.nodes.has(node));
    if (removed !== undefined) return fail(awayFault(state, removed));
    if (open.length > 0) return WAIT;
  } else if (phase === "send" && operation.request.kind === "copy") {
    // Copies that have arrived count, whatever happens to the other nodes.
    const isServed = operation.source !== null && isReady(state, operation.source);
    return isServed && open.some((node) => isReady(state, node)) ? WAIT : GO;
  } else {
    const failure = obstacleOf(state, operation);
    if (failure !== null) return fail(failure);
  }
  const failure = results.find((each) => each.failure !== undefined)?.failure;
  if (failure !== undefined) return fail(failure);
  if (phase === "final" && now > operation.phaseAtMs + FINAL_MS)
    return fails(
      `The last changes were not sent within ${FINAL_MS / 60_000} minutes`,
      "Try again when less is written.",
    );
  if (open.length > 0) return WAIT;
  return (
    (phase === "queued" ? waitForTurn(state, operation, now) : null) ??
    entryVerdict(state, operation, now) ??
    switchVerdict(state, operation) ??
    waitForTasks(state, operation, now) ??
    GO
  );
}

export function fails(message: string, hint: string): Verdict {
  return fail(fault("conflict", message, hint));
}

export function awayFault(state: DataState, node: NodeId): Fault {
  const name = state.nodes.get(node)?.name;
  const message =
    name === undefined ? "A node was removed from the cluster" : `Node ${name} is down`;
  return fault("unreachable", message, "`orch node ls` shows the nodes.", { node });
}

/** Returns why the operation can no longer do what it was asked for. */
export function obstacleOf(state: DataState, operation: DataOperation): Fault | null {
  const { request, source, targets, volumes } = operation;
  const records = recordsOf(state, operation);
  const isSame = (record: VolumeRecord): boolean =>
    record.node === source && record.createdAtMs <= operation.createdAtMs;
  const isWhole = replacesData(operation) && operation.origins === undefined;
  const dataset = isWhole && records[0] ? datasetOf(state, records[0]).records : [];
  if (
    records.filter(isSame).length < volumes.length ||
    dataset.some((each) => !records.includes(each))
  )
    return fault("conflict", "The services have got other volumes meanwhile", "Try again.");
  // Compose may use the plain files next, so they must stay the current ones.
  const isEntering = request.kind === "move" && request.isMirrored === true;
  if (isEntering && records.every((each) => usesOf(state, each).every(({ job }) => job.removing)))
    return fault("conflict", "The job was removed", "");
  const needed = [
    ...(source === null || isRescue(operation) ? [] : [source]),
    ...(request.kind === "copy" ? [] : targets),
  ];
  const away = needed.find((node) => !isReady(state, node));
  if (away !== undefined) return awayFault(state, away);
  // An upload has its capture already, and that may be the last good data.
  const readsLive = !isRescue(operation) && request.kind !== "delete" && !isUploading(operation);
  for (const { name, lineage } of readsLive ? records : [])
    if (lineage?.break !== undefined) return breakFault(name, lineage.break);
  if (
    request.kind === "recover" &&
    !request.despiteOwner &&
    records.every((each) => isAvailable(state, each))
  )
    return fault(
      "conflict",
      `Node ${records[0]?.nodeName} is up, and has the newest data`,
      "Nothing needs to be recovered.",
    );
  const [target] = targets;
  if (!replacesData(operation) || target === undefined || target === source) return null;
  if (switchedSet(operation) !== undefined) return null;
  const emptied = records.find(
    (each, i) => volumes[i]?.isCovered === false && each.isUsed && isAvailable(state, each),
  );
  if (emptied !== undefined) {
    const message = `The services also use ${emptied.name}, which would stay behind on ${emptied.nodeName}`;
    return fault(
      "conflict",
      message,
      request.kind === "move"
        ? "Try again."
        : "Move the data to that node first, with `orch volume move`.",
    );
  }
  return replicaOn(state, records, target) ?? folderOn(state, operation, target);
}

/** Returns a fault if an install on the node would replace files of another record. */
export function folderOn(
  state: DataState,
  operation: Pick<DataOperation, "volumes">,
  node: NodeId,
): Fault | null {
  const covered = new Set(operation.volumes.filter(({ isCovered }) => isCovered).map(keyOf));
  for (const record of recordsOf(state, operation)) {
    const path = pathOf(record);
    if (path === null || (!covered.has(keyOf(record)) && isHostFolder(state, record))) continue;
    // Another job that mounts a folder further up, such as a monitor, does not own these files.
    const other = state.volumes
      .where(nodeOfVolume, node)
      .find((each) =>
        each.job === record.job
          ? areNested(each.name, record.name) && usesOf(state, each).length > 0
          : `${pathOf(each)}/`.startsWith(`${path}/`),
      );
    if (other === undefined) continue;
    const message = `On ${other.nodeName}, ${path} has files of the volume ${other.name}`;
    return fault("conflict", message, "Choose another node.");
  }
  return null;
}

/** Returns a fault if the node has the data of another replica under one of these names. */
export function replicaOn(
  state: DataState,
  records: readonly VolumeRecord[],
  node: NodeId,
): Fault | null {
  const names = records.flatMap(({ name, anonymous }) => (anonymous ? [] : name));
  const other = state.volumes
    .where(nameOfVolume, ...new Set(names))
    .find((each) => each.node === node && !records.includes(each));
  if (other === undefined) return null;
  const message = `Node ${other.nodeName} has the volume ${other.name} of replica ${other.slot}`;
  return fault("conflict", message, "Choose another node.");
}

/** Returns since when the node deletes older data of these volumes. Null if it does not. */
export function dropsSince(
  state: DataState,
  { volumes }: { readonly volumes: readonly VolumeId[] },
  node: NodeId,
): Millis | null {
  const names = new Set(volumes.map(({ name }) => name));
  return (
    state.keptData.where(nodeOfDropped, node).find(({ name }) => names.has(name))?.dropped?.atMs ??
    null
  );
}

/** Whether the operation waits for an install that may never end. */
export function hasStalled(state: DataState, operation: DataOperation, now: Millis): boolean {
  if (operation.phase !== "install") return false;
  return awaited(operation).some((id) => {
    const node = state.nodes.get(id);
    if (node?.liveness !== "ready") return true;
    return now >= Math.max(operation.phaseAtMs, node.livenessAtMs) + INSTALL_MS;
  });
}

function waitForTurn(state: DataState, operation: DataOperation, now: Millis): Verdict | null {
  const { id, source, targets, volumes, request } = operation;
  const all = operationsOn(state, volumes).filter(
    (each) =>
      (takesTurn(each) ||
        (isUploading(each) && request.kind === "backup") ||
        (isStandingBy(each) && request.kind === "move")) &&
      !(isRescue(operation) && hasStalled(state, each, now)),
  );
  // Others may have begun while a snapshot stood by.
  const active = all.find((each) => each.id !== id && each.phase !== "queued");
  const first = (request.kind === "snapshot" ? active : undefined) ?? all[0];
  if (first !== undefined && first.id !== id)
    return { kind: "wait", reason: `the ${first.request.kind} of the same data` };
  if (operation.phase !== "queued") return null;
  const needsSource = source !== null && takesCapture(operation);
  for (const node of needsSource ? [source, ...targets] : targets) {
    const [sinceMs, name] = [dropsSince(state, operation, node), state.nodes.get(node)?.name];
    if (sinceMs !== null && now > Math.max(sinceMs, operation.createdAtMs) + DROP_MS)
      return fails(
        `Node ${name} cannot delete older data of the volume`,
        "`orch status` says why.",
      );
    if (sinceMs !== null || volumes.some((each) => isBeingDeleted(state, each, node)))
      return { kind: "wait", reason: `${name}, which deletes older data` };
  }
  return null;
}

/**
 * Returns the tasks that use the operation's volumes where they are now. Before a snapshot is
 * restored, the job's other tasks stop too, because their code may not fit the earlier data.
 */
export function tasksOf(state: DataState, operation: DataOperation): readonly Task[] {
  // Nothing has used the first data of a clone.
  if (operation.origins !== undefined) return [];
  const datasets = [...datasetsOf(state, recordsOf(state, operation))];
  const { request } = operation;
  const stopping = request.kind === "recover" && request.snapshot;
  const others = (stopping ? state.tasksOfJob(stopping.job) : []).filter(
    (task) => task.node !== null && !isTerminal(task.state) && !isReplicated(task.spec),
  );
  return [...new Set([...datasets.flatMap(([, { tasks }]) => tasks), ...others])];
}

/** A stop would interrupt a migration, or count as the failure of an update. */
function isBusy({ spec, trial, state }: Task): boolean {
  return state === "running" && (isBatch(spec) || trial !== undefined);
}

/** A step needs its job's database, also if it mounts no data. It may wait for one that is down. */
function migrationAmong(state: DataState, tasks: readonly Task[]): Task | undefined {
  if (predates(state.featureLevel, "waiting-for-steps")) return undefined;
  return [...new Set(tasks.filter(isUp).map(({ job }) => job))]
    .flatMap((job) => state.tasksOfJob(job))
    .find((task) => isUp(task) && isBegunStep(state.jobs.get(task.job), task));
}

function waitForTasks(state: DataState, operation: DataOperation, now: Millis): Verdict | null {
  const { phase, request, source, phaseAtMs } = operation;
  if (!replacesData(operation) || phase === "install" || source === null) return null;
  const [tasks, node] = [tasksOf(state, operation), state.nodes.get(source)];
  if (phase !== "stop") {
    if (request.kind !== "move" || phase === "final") return null;
    const busy = tasks.find(isBusy) ?? migrationAmong(state, tasks);
    if (busy === undefined) return waitForReplicas(state, tasks, phase);
    return {
      kind: "wait",
      reason: `the ${busy.trial ? "update" : "run"} of ${busy.job}.${busy.service}`,
    };
  }
  const nodeOf = (task: Task): typeof node => state.nodes.get(task.node ?? source) ?? node;
  const task = tasks.find((each) => request.kind === "move" || !isUnknown(each, nodeOf(each)));
  if (task === undefined) return null;
  const service = `${task.job}.${task.service}`;
  if (now <= phaseAtMs + task.spec.stopGraceMs + STOP_MS)
    return { kind: "wait", reason: `the stop of ${service}` };
  return fails(`${service} did not stop`, `\`orch ps ${task.job}\` shows its tasks.`);
}

/**
 * A move that has begun keeps the other moves from its node waiting. So it no longer lets the
 * passive replicas go first, whose moves may wait in the same way.
 */
function waitForReplicas(state: DataState, tasks: readonly Task[], phase: Phase): Verdict | null {
  for (const task of tasks) {
    const hold = holdOn(state, task);
    if (hold !== null && (phase === "queued" || hold.code !== "active-last"))
      return { kind: "wait", reason: holdText(task, hold) };
  }
  return null;
}

/** Whether no task may be placed with the record's data now. */
export function isHeld(state: DataState, record: VolumeRecord): boolean {
  if (record.lineage?.break !== undefined || isUnmounted(state, record)) return true;
  return record.isPartial === true || state.dataOperations.hasAny(heldBy, keyOf(record));
}

function heldBy({ phase, volumes, request }: DataOperation): readonly string[] {
  const isDoomed = phase === "queued" && request.kind === "delete";
  return isDoomed || ["stop", "final", "install", "remove"].includes(phase)
    ? volumes.map(keyOf)
    : [];
}

/** Whether a slot without data may begin on the node with what is in the volume's place there. */
export function mayBegin(state: DataState, volume: VolumeId, node: NodeId): boolean {
  const isMoving = (each: DataOperation): boolean =>
    replacesData(each) && each.volumes.some(({ name }) => name === volume.name);
  return !hasOutdated(state, volume, node) && !openOperations(state, node).some(isMoving);
}

export function inProgress({ id, request, volumes: [first] }: DataOperation): Fault {
  const hint = `Wait for its end, or run \`orch volume cancel ${first?.name}\`.`;
  return fault("conflict", `${first?.name} is being ${participleOf(request)}`, hint, {
    operation: id,
    kind: request.kind,
  });
}
