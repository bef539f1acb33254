import type { Millis } from "../../lib/millis.ts";
import { awaitsCompose } from "../data/take-overs.ts";
import { jobOfVolume, nameOfVolume } from "../indexes.ts";
import type { Job } from "../jobs/job.ts";
import { differing, type JobVersion, rollbackTarget } from "../jobs/job-history.ts";
import type { ServiceSpec } from "../spec.ts";
import { dataMounts, dataNames, type VolumeRecord } from "../tasks/volume.ts";
import { isReplicated } from "../data/replicas.ts";
import { isKept, keptOf } from "../data/kept.ts";
import { isIrreplaceable } from "../data/path-survey.ts";
import { snapshotSetting, type Use, usesOf } from "../data/protection.ts";
import { areWorking, gradeOf } from "../data/provenance.ts";
import {
  type DataOperation,
  type DataState,
  isOpen,
  type KeptData,
  keyOf,
  type SnapshotId,
  snapshotOperations,
  type VolumeId,
} from "../data/records.ts";
import { comparisonOf } from "../data/comparisons.ts";

/* A snapshot is the kept data of one job, from one request. See decision 0132. */

/** How many automatic snapshots a job keeps, and for how long. */
export const AUTOMATIC = { count: 2, ageMs: 7 * 86_400_000 } as const;
export const MAX_SNAPSHOTS = 20;

export interface Snapshot extends SnapshotId {
  readonly isAutomatic: boolean;
  readonly hasWorked: boolean;
  /** False if some of its data is gone, or is still being captured. */
  readonly isComplete: boolean;
  /** It has all writes before this time. */
  readonly atMs: Millis;
  readonly rows: readonly KeptData[];
}

export function jobOfSnapshot({ snapshot, dropped }: KeptData): readonly string[] {
  return snapshot === undefined || dropped !== undefined ? [] : [snapshot.job];
}

/** Returns the snapshots of a job, the newest first. */
export function snapshotsOf(state: DataState, job: string): readonly Snapshot[] {
  const kept = state.keptData.where(jobOfSnapshot, job).filter((row) => isKept(state, row));
  return [...Map.groupBy(kept, ({ snapshot }) => snapshot?.id).values()]
    .flatMap((rows): Snapshot | [] => {
      if (rows[0]?.snapshot === undefined) return [];
      const { volumes, ...about } = rows[0].snapshot;
      return {
        ...about,
        hasWorked: rows.every(({ provenance }) => provenance?.hasWorked),
        isComplete: rows.length === volumes,
        atMs: Math.min(...rows.map(({ atMs }) => atMs)),
        rows,
      };
    })
    .toSorted((a, b) => b.id - a.id);
}

export function recordsOfJob(
  { volumes }: DataState,
  { spec }: Pick<Job, "spec">,
): readonly VolumeRecord[] {
  if (volumes.size === 0) return [];
  // Each change of a stack asks this, and few of its services have anonymous volumes.
  const anonymous = volumes
    .where(jobOfVolume, spec.name)
    .filter(
      (each) =>
        each.anonymous && spec.services.some(({ name }) => name === each.anonymous?.service),
    );
  return volumes.where(nameOfVolume, ...dataNames(spec), ...anonymous.map(({ name }) => name));
}

/** A volume that each replica has for itself is left out, even if the replicas share others. */
export function isOfReplicas({ job, service, mount }: Use): boolean {
  if (isReplicated(service)) return true;
  const [data] = mount ? dataMounts(job.name, { ...service, volumes: [mount] }) : [];
  return service.replicas > 1 && data?.isCommon !== true && data?.readOnly !== true;
}

/** Returns the records that a snapshot of the job covers. */
export function coveredRecords(state: DataState, job: Job): readonly VolumeRecord[] {
  return recordsOfJob(state, job).filter((record) => {
    if (record.slot !== 1 || usesOf(state, record).some(isOfReplicas)) return false;
    const setting = snapshotSetting(state, record);
    return setting === "required" || (setting && !isIrreplaceable(record));
  });
}

/**
 * Returns those that the snapshot of a release or take-over covers. No release can change data that
 * its job only reads, such as a server's films or certificates, and an undo must not take it back.
 */
export function endangeredRecords(state: DataState, job: Job): readonly VolumeRecord[] {
  return coveredRecords(state, job).filter(
    (record) =>
      state.featureLevel < 5 ||
      snapshotSetting(state, record) === "required" ||
      usesOf(state, record).some(isWriter),
  );
}

export function isWriter({ mount }: Use): boolean {
  return !(mount && "readOnly" in mount && mount.readOnly);
}

/** Returns the open snapshots for which new tasks of the service must wait. */
export function awaitedSnapshots(
  state: DataState,
  job: string,
  service: string,
): readonly DataOperation[] {
  return snapshotOperations(state, job).filter(
    (each) =>
      isOpen(each) && each.request.kind === "snapshot" && each.request.awaiting.includes(service),
  );
}

/** Returns the open operations that restore a snapshot of the job. */
export function restoresOf(state: DataState, job: string): readonly DataOperation[] {
  return snapshotOperations(state, job).filter(
    (each) => isOpen(each) && each.request.kind === "recover",
  );
}

/** Whether no task may be placed, because the job waits for a comparison, Compose or a restore. */
export function isJobHeld(state: DataState, job: string): boolean {
  if (comparisonOf(state.jobs.get(job)) !== undefined) return true;
  return awaitsCompose(state, job) || restoresOf(state, job).some(({ phase }) => phase === "stop");
}

export function areAlike(a: readonly ServiceSpec[], b: readonly ServiceSpec[]): boolean {
  return a.length === b.length && differing(a, b).length === 0;
}

/** Returns the best snapshot from a version with the same tasks as `target`. */
function snapshotFor(
  snapshots: readonly Snapshot[],
  versions: readonly JobVersion[],
  target: JobVersion | undefined,
): Snapshot | undefined {
  const alike = snapshots.filter(({ version, isComplete }) => {
    const own = versions.find((each) => each.version === version);
    return isComplete && own && target && areAlike(own.services, target.services);
  });
  // Stopped services prove nothing, so only a failure speaks against a newer snapshot.
  const worked = alike.find(({ hasWorked }) => hasWorked);
  return alike.find((each) => !worked || !hasFailedBetween(versions, worked, each));
}

/** A plain rollback and the next fix must not push out the data from before the bad release. */
function beforeBadRelease(
  versions: readonly JobVersion[],
  snapshots: readonly Snapshot[],
): Snapshot | undefined {
  return snapshots.find((each) => each.isAutomatic && wasReturnedTo(versions, each));
}

/** Returns the times of the last and the first branch of the data that no user has accepted. */
export function openBranches(state: DataState, volume: VolumeId): readonly Millis[] {
  const { branchMs, firstBranchMs, isReplaced } = state.volumes.get(keyOf(volume))?.lineage ?? {};
  if (branchMs === undefined) return [];
  if (!isReplaced && !keptOf(state, volume).some(({ remade }) => remade)) return [];
  return [branchMs, firstBranchMs ?? branchMs];
}

/** Returns the last snapshot from before each of those branches. */
export function beforeBranches(
  state: DataState,
  snapshots: readonly Snapshot[],
  volume: VolumeId,
): readonly Snapshot[] {
  return openBranches(state, volume).flatMap(
    (branchMs) =>
      snapshots.find(
        ({ isComplete, rows }) =>
          isComplete && rows.some((row) => keyOf(row) === keyOf(volume) && row.atMs < branchMs),
      ) ?? [],
  );
}

/** Leaves out those that no later snapshot descends from, and that nothing may replace. */
function withoutBranched(state: DataState, all: readonly Snapshot[]): readonly Snapshot[] {
  return all.filter(
    (each) => !each.rows.some((row) => beforeBranches(state, all, row).includes(each)),
  );
}

/** Whether the job has left the services of the snapshot's version, and got them again. */
function wasReturnedTo(versions: readonly JobVersion[], snapshot: Snapshot): boolean {
  const [own, ...later] = versions.filter(({ version }) => version >= snapshot.version);
  if (own?.version !== snapshot.version) return false;
  const isAlike = later.map(({ services }) => areAlike(services, own.services));
  return isAlike.includes(false) && isAlike.lastIndexOf(true) > isAlike.indexOf(false);
}

/** Counts the releases after the snapshot. A retry, a scaling or a way back is none. */
export function releasesSince(versions: readonly JobVersion[], snapshot: Snapshot): number {
  const [own, ...later] = versions.filter(({ version }) => version >= snapshot.version);
  // The snapshot of a writer that was held back is newer than some later versions.
  const newer = later.filter((_, at) => (later[at + 1]?.createdAtMs ?? Infinity) >= snapshot.atMs);
  const since = own === undefined ? [] : [own, ...newer];
  return since.filter(
    ({ undone, services }, at) =>
      at > 0 &&
      undone === undefined &&
      !since.slice(0, at).some((earlier) => areAlike(earlier.services, services)),
  ).length;
}

function hasFailedBetween(
  versions: readonly JobVersion[],
  earlier: Pick<SnapshotId, "version">,
  later: Pick<SnapshotId, "version">,
): boolean {
  return versions.some(
    ({ version, hasFailed }) => hasFailed && version > earlier.version && version <= later.version,
  );
}

/** Returns the automatic snapshots that may give up their room for that of an operation. */
export function replaceable(
  state: DataState,
  versions: readonly JobVersion[],
  { request, source, provenance }: DataOperation,
): readonly Snapshot[] {
  // Data with which a release has failed must not take the place of better data.
  if (request.kind !== "snapshot" || request.isUrgent || !provenance?.hasWorked) return [];
  const own = versions.find(({ version }) => version === request.snapshot.version);
  if (state.featureLevel >= 5 && own?.hasFailed) return [];
  if (restoresOf(state, request.snapshot.job).length > 0) return [];
  const all = snapshotsOf(state, request.snapshot.job);
  const beforeBad = beforeBadRelease(versions, all);
  return withoutBranched(state, all)
    .filter(({ isAutomatic, rows }) => isAutomatic && rows.some(({ node }) => node === source))
    .filter((each, i) => i > 0 || !hasFailedBetween(versions, each, request.snapshot))
    .filter((each) => each !== beforeBad);
}

/**
 * Returns the snapshot that goes with a rollback. If the code has gone back already, the data
 * follows it, because a plain rollback would return to the release that the user wants to undo.
 */
export function rollbackSnapshot(
  state: DataState,
  job: Job,
  versions: readonly JobVersion[],
  to: JobVersion | undefined,
): Snapshot | undefined {
  const all = snapshotsOf(state, job.name);
  if (to !== undefined || all.length === 0) return snapshotFor(all, versions, to);
  const other = versions.findLast(({ services }) => !areAlike(services, job.spec.services));
  // A retry has the code of a failed version, and nobody wants that one back.
  const failed = new Set(versions.flatMap(({ version, hasFailed }) => (hasFailed ? version : [])));
  const earlier = all.filter(
    ({ version, hasWorked }) =>
      version < (other?.version ?? 0) && (hasWorked || !failed.has(version)),
  );
  const [same, before] = [
    snapshotFor(earlier, versions, versions.at(-1)),
    snapshotFor(all, versions, rollbackTarget(versions, job)),
  ];
  // A release that is deployed again is newer than the one that it replaces.
  const firstOf = (services: readonly ServiceSpec[] = []): number =>
    versions.findIndex((each) => areAlike(each.services, services));
  const isBack = firstOf(job.spec.services) < firstOf(other?.services);
  const usual = isBack ? (same ?? before) : (before ?? same);
  return all.find((each) => isLaterWayBack(versions, each, usual)) ?? usual;
}

/**
 * A release that went back only in part leaves a version that nobody has submitted. If the job
 * worked in it until a new release, an undo of that release must not lose the writes of that time.
 */
function isLaterWayBack(
  versions: readonly JobVersion[],
  { id, version: own, isComplete, hasWorked }: Snapshot,
  usual: Snapshot | undefined,
): boolean {
  const known = versions.filter(
    ({ version }) => version >= (usual?.version ?? 0) && version <= own,
  );
  if (id <= (usual?.id ?? 0) || !isComplete || !hasWorked) return false;
  const isNew = ({ version, undone, services }: JobVersion): boolean =>
    version > own && undone === undefined && !known.some((old) => areAlike(old.services, services));
  const [last, [first, ...rest]] = [known.at(-1), versions.filter(isNew)];
  if (first === undefined || (last?.undone === undefined && !last?.isMixed)) return false;
  // After a further release, the snapshot is right only in place of an even older one.
  return usual !== undefined || rest.every(({ services }) => areAlike(services, first.services));
}

/**
 * Whether the job has returned to the snapshot's version, wholly or in part, and has since had an
 * update that took no snapshot. Its failure is no reason to give up the writes since this one.
 */
export function isOfEarlierUpdate(
  state: DataState,
  versions: readonly JobVersion[],
  snapshot: Snapshot,
): boolean {
  const [own, guarded, ...later] = versions.filter(({ version }) => version >= snapshot.version);
  if (own?.version !== snapshot.version || guarded === undefined) return false;
  const newest =
    snapshotsOf(state, snapshot.job).find((each) => each.isAutomatic && each.isComplete) ??
    snapshot;
  const back = later.findIndex(
    ({ version, hasFailed, isMixed, services }) =>
      version > newest.version && !hasFailed && (isMixed ?? areAlike(services, own.services)),
  );
  // A retry may fail because the first attempt has changed the data.
  const isNew = ({ services, isMixed }: JobVersion): boolean =>
    !isMixed &&
    !areAlike(services, own.services) &&
    !(guarded.hasFailed && areAlike(services, guarded.services));
  return back >= 0 && later.slice(back).some(isNew);
}

/**
 * Returns the automatic snapshots that may go now, and those that may go if room is short. While
 * the services fail, the last one from before that is in neither list.
 */
export function expendable(
  state: DataState,
  name: string,
  versions: readonly JobVersion[],
  now: Millis,
): Readonly<Record<"expired" | "spare", readonly Snapshot[]>> {
  const [job, all] = [state.jobs.get(name), snapshotsOf(state, name)];
  const undo = job && rollbackSnapshot(state, job, versions, undefined);
  const good =
    all.find(({ hasWorked, isComplete }) => hasWorked && isComplete) ?? undo ?? all.at(-1);
  const records = good?.rows.flatMap((row) => state.volumes.get(keyOf(row)) ?? []) ?? [];
  // A task may run on with a folder that is gone.
  const isBroken = records.some(({ lineage }) => lineage?.break !== undefined);
  const isFailing =
    isBroken ||
    (job
      ? !areWorking(state, records, now)
      : records.some(({ lastJob }) => lastJob?.hasWorked === false));
  // A client may fail for weeks, so the last one whose own services ran stays too.
  const ran = all.find(
    ({ isComplete, rows }) => isComplete && rows.every(({ provenance }) => gradeOf(provenance) > 0),
  );
  // The tasks of a release may run well although its step or its routes have failed.
  const isBadRelease = job?.failedSteps?.[0] !== undefined || (job && versions.at(-1)?.hasFailed);
  const needed = isFailing ? [good, ran, undo] : isBadRelease ? [undo] : [];
  const automatic = withoutBranched(state, all).filter(({ isAutomatic }) => isAutomatic);
  const spare = automatic.filter(({ id }) => !needed.some((each) => each && each.id === id));
  const beforeBad = beforeBadRelease(versions, all);
  const isSurplus = (each: Snapshot): boolean =>
    automatic.indexOf(each) >= AUTOMATIC.count && each.id !== undo?.id && each !== beforeBad;
  return {
    spare,
    expired: spare.filter((each) => isSurplus(each) || now >= each.atMs + AUTOMATIC.ageMs),
  };
}
