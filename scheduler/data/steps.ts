import { type Fault, fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { CommandOf } from "../../state/command.ts";
import { cloneVerdict } from "../../state/clones/verdict.ts";
import { type Clone, clonesAtWork } from "../../state/data/clones.ts";
import { datasetOf } from "../../state/data/dataset.ts";
import { recordsOf } from "../../state/data/orders.ts";
import { protectionOf } from "../../state/data/protection.ts";
import {
  type DataOperation,
  isOpen,
  replacesData,
  openOperations,
  repositoryOf,
  snapshotOf,
} from "../../state/data/records.ts";
import type { Verdict } from "../../state/data/step.ts";
import { openTakeOvers } from "../../state/data/take-overs.ts";
import { folderOn, isReady, replicaOn, verdictOn } from "../../state/data/verdict.ts";
import type { NodeId } from "../../state/ids.ts";
import { phaseAfter, takeOverVerdict } from "../../state/take-over/verdict.ts";
import type { Exclusion } from "../../state/tasks/reason.ts";
import type { VolumeRecord } from "../../state/tasks/volume.ts";
import { NodePool } from "../placement/node-pool.ts";
import {
  chooseHolders,
  misfitOn,
  otherMachines,
  ownersInOrder,
  chooseUploader,
} from "./targets.ts";
import { isWorker } from "../../state/nodes/role.ts";
import { dueMirrorSteps } from "./mirrors.ts";
import { switchedSet } from "../../state/data/mirror-sets.ts";

/** How many operations of one kind a node is the source of at a time. A drain is a series. */
const AT_ONCE = {
  move: 1,
  copy: 2,
  backup: 1,
  recover: 4,
  restore: 2,
  delete: 4,
  "state-backup": 1,
  snapshot: 1,
} as const;

export interface StepContext {
  readonly state: ClusterState;
  readonly now: Millis;
  /** It backs up the state, because it holds the log. */
  readonly manager: NodeId;
  readonly describe: (exclusion: Exclusion) => string;
}

type Step = CommandOf<"data-step"> | Extract<Verdict, { kind: "wait" }>;

/** Yields the steps that are due. First come those for which writes or a site may be waiting. */
export function* dueSteps(
  context: StepContext,
): Iterable<CommandOf<"mirror-step" | "take-over-step" | "data-step" | "clone-step">> {
  const { state, now } = context;
  yield* dueMirrorSteps(state, now);
  for (const takeOver of openTakeOvers(state)) {
    const verdict = takeOverVerdict(state, takeOver, now);
    if (verdict.kind === "wait") continue;
    const failure = verdict.kind === "fail" ? verdict.failure : null;
    const to = phaseAfter(state, takeOver, failure);
    yield { kind: "take-over-step", job: takeOver.job, from: takeOver.phase, to, failure };
  }
  for (const operation of openOperations(state)) {
    const step = nextStep(context, operation);
    if (step.kind !== "wait") yield step;
  }
  yield* dueCloneSteps(state, clonesAtWork(state), now);
}

export function* dueCloneSteps(
  state: ClusterState,
  clones: Iterable<Clone>,
  now: Millis,
): Iterable<CommandOf<"clone-step">> {
  for (const clone of clones)
    if (cloneVerdict(state, clone, now).kind !== "wait")
      yield { kind: "clone-step", job: clone.name, index: clone.index, phase: clone.phase };
}

/** Returns the next step of an open operation. The same arguments always give the same step. */
export function nextStep(context: StepContext, operation: DataOperation): Step {
  const [{ state, now }, { id, phase }] = [context, operation];
  const step = { kind: "data-step", operation: id, phase, targets: operation.targets } as const;
  if (phase === "queued" && isCrowded(state, operation))
    return { kind: "wait", reason: "earlier operations" };
  let verdict = verdictOn(state, operation, now);
  // The target may have filled up, so it is checked before each step until it is the owner.
  const isChosen =
    verdict.kind !== "go" ||
    (phase !== "queued" && (!replacesData(operation) || phase === "install"));
  const targets = isChosen ? operation.targets : targetsOf(context, operation);
  if ("code" in targets) return { ...step, failure: targets };
  if (!isChosen) verdict = verdictOn(state, { ...operation, targets }, now);
  if (verdict.kind === "wait") return verdict;
  return { ...step, targets, failure: verdict.kind === "fail" ? verdict.failure : null };
}

/** A round queues an operation for each dataset, so this must not read the whole queue for each. */
function isCrowded(state: ClusterState, operation: DataOperation): boolean {
  const { request, source } = operation;
  // An install waits for a dead node without a limit.
  const alike = state.dataOperations
    .where(laneOfActive, `${request.kind} ${source}`)
    .filter(
      ({ phase, targets }) => phase !== "install" || targets.every((node) => isReady(state, node)),
    );
  // The operations of a snapshot wait for each other.
  // A switch copies nothing, and a machine that shuts down cannot wait for a series of them.
  const isApart = snapshotOf(operation) !== undefined || switchedSet(operation) !== undefined;
  if (source !== null && !isApart && alike.length >= AT_ONCE[request.kind]) return true;
  if (!("target" in request)) return false;
  // A backup of the state prunes the repository, for which restic needs it alone.
  const rivals = state.dataOperations.where(
    source === null ? repositoryOf : prunedBy,
    request.target,
  );
  return source === null
    ? rivals[0]?.id !== operation.id
    : rivals.some(({ index }) => index < operation.index);
}

function laneOfActive(operation: DataOperation): readonly string[] {
  const { phase, request, source } = operation;
  return isOpen(operation) && phase !== "queued" ? [`${request.kind} ${source}`] : [];
}

function prunedBy(operation: DataOperation): readonly string[] {
  return operation.source === null ? repositoryOf(operation) : [];
}

function targetsOf(context: StepContext, operation: DataOperation): readonly NodeId[] | Fault {
  const [{ state, manager, now }, { request }] = [context, operation];
  const records = recordsOf(state, operation);
  const [record] = records;
  if (request.kind === "state-backup") return [manager];
  if (record === undefined || request.kind === "delete" || request.kind === "snapshot") return [];
  if (request.kind === "backup") return uploadersOf(state, record);
  if (request.kind === "copy") {
    const count = Math.max(1, protectionOf(state, records).copies);
    const holders = chooseHolders(state, record, datasetOf(state, record), count, now);
    return holders.length > 0 ? holders.map(({ id }) => id) : noNode(record);
  }
  const isBarred = (node: NodeId): boolean => request.kind === "restore" && isOnWorker(state, node);
  const staysHome =
    request.kind === "restore" && isReady(state, record.node) && !isBarred(record.node);
  const home = staysHome ? record.node : mirrorDestination(state, operation);
  const chosen = operation.targets[0] ?? request.node ?? home;
  if (chosen !== null && isBarred(chosen)) return noRestoreOnWorker(record);
  if (chosen === record.node) return [chosen];
  const pool = new NodePool(state, new Map());
  const faults: Fault[] = [];
  const nodes = chosen === null ? ownersInOrder(state, record).map(({ id }) => id) : [chosen];
  for (const node of nodes.filter((id) => !isBarred(id))) {
    const refusal =
      replicaOn(state, records, node) ??
      folderOn(state, operation, node) ??
      refusalOn(context, pool, operation, record, node);
    if (refusal === null) return [node];
    faults.push(refusal);
  }
  if ([record.node, ...nodes].some(isBarred)) return noRestoreOnWorker(record, faults[0]);
  return faults[0] ?? noNode(record);
}

/** Data enters a mirror set on the set's owner, and leaves it without a change of the node. */
function mirrorDestination(state: ClusterState, operation: DataOperation): NodeId | null {
  const { request, volumes, source } = operation;
  if (request.kind !== "move" || request.isMirrored === undefined) return null;
  return state.mirrorSets.get(volumes[0]?.into ?? "")?.owner ?? source;
}

function isOnWorker(state: ClusterState, id: NodeId): boolean {
  const node = state.nodes.get(id);
  return node !== undefined && isWorker(node);
}

/** The password of a repository opens all data, so a full member uploads for a worker. */
function uploadersOf(state: ClusterState, record: VolumeRecord): readonly NodeId[] | Fault {
  if (!isOnWorker(state, record.node)) return [];
  const uploader = chooseUploader(state, record);
  if (uploader !== undefined) return [uploader.id];
  const message = `${record.name} is on a worker, and no full member can upload it`;
  const hint = "A full member must be up, and be able to run tasks. It may be drained.";
  return fault("cannot-place", message, hint);
}

/** `refusal` says why a full member does not fit. */
function noRestoreOnWorker({ name }: VolumeRecord, refusal?: Fault): Fault {
  const message = `${name} cannot be restored onto a worker, because a worker gets no password of a backup target`;
  return fault(
    "cannot-place",
    refusal === undefined ? message : `${message}. ${refusal.message}`,
    "Let a full member run the services until the data is restored, and then use `orch volume move`.",
  );
}

function noNode({ name }: VolumeRecord): Fault {
  return fault(
    "cannot-place",
    `No other machine can take ${name}`,
    "`orch node ls` shows which nodes are ready.",
  );
}

function refusalOn(
  { state, describe }: StepContext,
  pool: NodePool,
  operation: DataOperation,
  record: VolumeRecord,
  node: NodeId,
): Fault | null {
  const draft = pool.draftOf(node);
  if (draft === undefined) return noNode(record);
  const [{ name }, misfit] = [draft.record, misfitOn(draft, datasetOf(state, record))];
  const hint = "Choose another node.";
  if (misfit !== null) {
    const message = `${misfit.service} could not run on ${name}: ${describe(misfit.exclusion)}`;
    const next = snapshotOf(operation)
      ? `A snapshot returns only on the node that has it. If that is drained, run \`orch node undrain ${name}\`.`
      : "Choose another node, or change the service or the node first.";
    return fault("cannot-place", message, next);
  }
  if (!otherMachines(state, record).includes(draft.record))
    return fault("cannot-place", `Node ${name} takes no data, or has no engine of its own`, hint);
  const names = new Set(
    operation.volumes.map((each) => (each.parts[0]?.kind === "anonymous" ? "" : each.name)),
  );
  const isRival = (other: DataOperation): boolean =>
    other !== operation &&
    replacesData(other) &&
    other.targets.includes(node) &&
    other.volumes.some((each) => names.has(each.name));
  return openOperations(state, node).some(isRival)
    ? fault("conflict", `The data of another replica is on its way to ${name}`, hint)
    : null;
}
