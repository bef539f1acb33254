import { backoffMs } from "../../lib/backoff.ts";
import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { CommandOf } from "../../state/command.ts";
import { type Dataset, datasetsOf } from "../../state/data/dataset.ts";
import { copiesOf } from "../../state/data/kept.ts";
import { recordsOf } from "../../state/data/orders.ts";
import {
  impliedSettings,
  protectionOf,
  wantsBackup,
  wantsCopies,
} from "../../state/data/protection.ts";
import {
  type BackupTarget,
  type DataOperation,
  type DataRequest,
  isOpen,
  operationsOn,
  operationsWith,
  repositoryOf,
  takesTurn,
} from "../../state/data/records.ts";
import { mayCapture } from "../../state/data/verdict.ts";
import { isEmptying } from "../../state/nodes/node-record.ts";
import { nameOfVolume } from "../../state/indexes.ts";
import { allDataNames, type VolumeRecord } from "../../state/tasks/volume.ts";
import { automaticPoints } from "./recovery.ts";
import { copyMachines, mayHoldCopy } from "./targets.ts";
import { dueEmptyStarts, type Witness } from "./empty-starts.ts";
import { byService } from "../../state/jobs/service-index.ts";
import { dueDeletions } from "./room.ts";
import { isAtWork } from "../../state/data/clones.ts";
import { dueCloneSteps } from "./steps.ts";
import { lateComparisons } from "./comparisons.ts";
import { dueMirrorMoves } from "./mirror-moves.ts";

/** Each try may pause a service, so failures are not repeated quickly. */
const RETRY_MS = 300_000;
const OVERRUN_RETRY_MS = 20_000;
export const RECOVERY_RETRY_MS = 30_000;
/** Between two operations on the same data, and before the first one. */
const REST_MS = 5_000;

type Due = CommandOf<
  | "data-request"
  | "data-result"
  | "backup-round"
  | "start-empty"
  | "snapshot-remove"
  | "data-prune"
  | "clone-step"
>;

/** Yields the copies, recoveries and backups that the users' settings ask for now. */
export function* dueRequests(state: ClusterState, now: Millis, witness?: Witness): Iterable<Due> {
  yield* dueFor(state, copiedRecords(state), now);
  for (const request of dueMirrorMoves(state, now)) yield scheduled(request);
  yield* dueEmptyStarts(state, now, { witness });
  yield* dueDeletions(state, now);
  yield* lateComparisons(state, now);
  yield* dueCloneSteps(
    state,
    state.clones.values().filter((each) => !isAtWork(each)),
    now,
  );
  for (const target of state.backupTargets.values())
    if (!target.restoring) yield* dueBackups(state, target, now);
}

/** Yields the copies and recoveries that are due for these records, which should have copies. */
export function* dueFor(
  state: ClusterState,
  records: readonly VolumeRecord[],
  now: Millis,
): Iterable<Due> {
  for (const [record, dataset] of datasetsOf(state, records)) {
    const past = operationsOn(state, dataset.records);
    const isThere = mayCapture(state, record);
    // A snapshot may wait for the dead owner, and a recovery cancels it.
    if (past.some((each) => takesTurn(each) && (isThere || each.request.kind !== "snapshot")))
      continue;
    const request = (isThere ? dueCopy : dueRecovery)(state, record, dataset, past, now);
    if (request !== null) yield scheduled(request);
  }
}

function scheduled(request: DataRequest): Due {
  return { kind: "data-request", request, isScheduled: true };
}

/** Returns the records that should have copies. */
export function copiedRecords(state: ClusterState): readonly VolumeRecord[] {
  return state.volumes
    .where(nameOfVolume, ...state.jobs.terms(protectedData))
    .filter((record) => record.isUsed && wantsCopies(state, record));
}

const protectedData = byService((service, name) =>
  service.protection === undefined ? [] : [...allDataNames({ name, services: [service] })],
);

function mayTry(last: DataOperation | undefined, retryMs: number, now: Millis): boolean {
  if (last === undefined) return true;
  // A node that was away is no reason to wait, because other nodes are chosen.
  const isLasting = last.phase === "failed" && last.failure?.code !== "unreachable";
  return (
    !isOpen(last) &&
    now >=
      last.phaseAtMs +
        (isLasting
          ? retryMs
          : last.phase === "done"
            ? REST_MS
            : Math.min(retryMs, RECOVERY_RETRY_MS))
  );
}

/**
 * When to repeat a capture that has needed too long a pause, or null if `last` is none. The first
 * overrun may come from a machine that was busy for a moment. Each further one makes it likelier
 * that the services freeze in vain, so the wait grows fourfold.
 */
function overrunRetryAtMs(
  state: ClusterState,
  last: DataOperation | undefined,
  everyMs: number,
): Millis | null {
  const { maxPauseMs, overruns } = last?.failure?.details ?? {};
  if (last === undefined || typeof overruns !== "number") return null;
  const isRaised = maxPauseMs !== protectionOf(state, recordsOf(state, last)).maxPauseMs;
  return last.phaseAtMs + backoffMs(OVERRUN_RETRY_MS, isRaised ? 0 : 2 * (overruns - 1), everyMs);
}

function dueCopy(
  state: ClusterState,
  record: VolumeRecord,
  dataset: Dataset,
  past: readonly DataOperation[],
  now: Millis,
): DataRequest | null {
  const records = dataset.records.filter((each) => each.isUsed && wantsCopies(state, each));
  const { copies, everyMs } = protectionOf(state, records);
  const freshOf = (each: VolumeRecord): number =>
    copiesOf(state, each).filter(({ node, atMs }) => {
      const holder = state.nodes.get(node);
      if (holder === undefined || node === each.node || now >= atMs + everyMs) return false;
      return !isEmptying(holder) && mayHoldCopy(state, dataset, holder);
    }).length;
  const fresh = Math.min(...records.map(freshOf));
  if (fresh >= copies || fresh >= copyMachines(state, record, dataset).length) return null;
  if (now < record.createdAtMs + REST_MS || records.some(({ isPartial }) => isPartial)) return null;
  const last = past.findLast(
    (each) => !["backup", "snapshot"].includes(each.request.kind) && !isOpen(each),
  );
  const retryAtMs = overrunRetryAtMs(state, last, everyMs);
  if (retryAtMs === null ? !mayTry(last, Math.min(everyMs, RETRY_MS), now) : now < retryAtMs)
    return null;
  return { kind: "copy", volume: record.name, slot: record.slot };
}

function dueRecovery(
  state: ClusterState,
  record: VolumeRecord,
  dataset: Dataset,
  past: readonly DataOperation[],
  now: Millis,
): DataRequest | null {
  const last = past.findLast(({ request }) => request.kind === "recover");
  const points = mayTry(last, RECOVERY_RETRY_MS, now) ? automaticPoints(state, dataset, now) : [];
  const failedOn =
    last?.phase === "failed" && last.request.kind === "recover" ? last.request.node : null;
  const point = points.find(({ node }) => node !== failedOn) ?? points[0];
  if (point === undefined) return null;
  const { node, generation } = point;
  return {
    kind: "recover",
    volume: record.name,
    slot: record.slot,
    node,
    generation,
    despiteOwner: false,
  };
}

/** Between two rounds, new data gets its first backup, and failures are tried again. */
function* dueBackups(
  state: ClusterState,
  { name: target, everyMs, roundAtMs, savedAtMs }: BackupTarget,
  now: Millis,
): Iterable<Due> {
  const past = operationsWith(state, target);
  if (everyMs === null || state.dataOperations.hasAny(repositoryOf, target)) return;
  if (roundAtMs === null || now >= roundAtMs + everyMs)
    return yield { kind: "backup-round", target, isScheduled: true };
  const savedAt = ({ backups }: VolumeRecord): Millis =>
    backups?.find((each) => each.target === target)?.atMs ?? -1;
  const records = [...state.volumes.values()];
  const behind = records.filter(
    (each) =>
      savedAt(each) < roundAtMs && mayCapture(state, each) && wantsBackup(state, each, target),
  );
  const isRested = (last: DataOperation | undefined): boolean =>
    last === undefined || last.phase === "done" || now >= last.phaseAtMs + RETRY_MS;
  const isImplied = (each: VolumeRecord): boolean => impliedSettings(state, each).length > 0;
  // A dataset is named after other data than such paths, as long as any is behind.
  const sorted = behind.toSorted((a, b) => Number(isImplied(a)) - Number(isImplied(b)));
  for (const [record, dataset] of datasetsOf(state, sorted)) {
    const own = operationsOn(state, dataset.records);
    const last = own.findLast((each) => past.includes(each));
    const retryAtMs = overrunRetryAtMs(state, last, everyMs);
    if (own.some(isOpen) || now < record.createdAtMs + REST_MS) continue;
    const request = { kind: "backup", volume: record.name, slot: record.slot, target } as const;
    const failed = last?.results.some(({ failure }) => failure) ? recordsOf(state, last) : [];
    // The paths may be the cause, and must not cost the other data its backups.
    if (!isImplied(record) && failed.some(isImplied))
      yield scheduled({ ...request, omitsPaths: true });
    else if (retryAtMs === null ? isRested(last) : now >= retryAtMs) yield scheduled(request);
  }
  const isBehind =
    savedAtMs === null ||
    savedAtMs < roundAtMs ||
    records.some((each) => savedAt(each) > savedAtMs);
  if (isBehind && isRested(past.findLast(({ source }) => source === null)))
    yield scheduled({ kind: "state-backup", target });
}
