import { type Fault, fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import { RollingHash } from "../../lib/bytes/rolling-hash.ts";
import { gapFault } from "../data/gaps.ts";
import { globalFault, globalPaths } from "../data/global-paths.ts";
import { wantsBackup } from "../data/protection.ts";
import { type BackupTarget, type DataState, repositoryOf } from "../data/records.ts";
import { recordsOfJob } from "../job-snapshots/snapshots.ts";
import type { Job } from "../jobs/job.ts";
import type { VolumeRecord } from "../tasks/volume.ts";
import { type Clone, clonesAtWork } from "../data/clones.ts";

/* Each job has one clone's record for each backup target, and that keeps its proof. */

/** A failure may have been that of a node, so it does not wait for the whole interval. */
const RETRY_MS = 6 * 3_600_000;

export function verificationName(job: string, target: string): string {
  const hash = new RollingHash();
  hash.add(`${target} ${job}`);
  return `${job.slice(0, 32).replace(/[_-]+$/, "")}-verify-${hash.digest().slice(0, 6)}`;
}

export function verificationOf(state: DataState, job: string, target: string): Clone | undefined {
  const clone = state.clones.get(verificationName(job, target));
  return clone?.purpose === "verify" ? clone : undefined;
}

export function openVerification(state: DataState): Clone | undefined {
  return clonesAtWork(state).find(({ purpose }) => purpose === "verify");
}

export function backedUp(state: DataState, job: Job, target: string): readonly VolumeRecord[] {
  if (job.removing || job.spec.services[0]?.oneOff !== undefined) return [];
  return recordsOfJob(state, job).filter((record) => wantsBackup(state, record, target));
}

/** Returns the data for want of which no backup of the job in the target is complete. */
export function gapsOf(
  state: DataState,
  job: Job,
  target: string,
): readonly { readonly name: string; readonly failure: Fault }[] {
  const recorded = recordsOfJob(state, job).flatMap((each) => {
    const failure = gapFault(state, each, target);
    return failure === null ? [] : { name: each.name, failure };
  });
  const paths = globalPaths(state, job, "backup");
  return recorded.concat(paths.map((it) => ({ name: it.name, failure: globalFault(it, target) })));
}

/** Returns the data that the last proof has lacked, or that is newer than its verification. */
export function unprovenData(state: DataState, job: Job, target: string): readonly string[] {
  const proof = verificationOf(state, job.name, target)?.proof;
  const isLacking = ({ name, createdAtMs }: VolumeRecord): boolean =>
    proof !== undefined &&
    (proof.omitted.includes(name) || createdAtMs > proof.atMs - proof.tookMs);
  const all = [...gapsOf(state, job, target), ...backedUp(state, job, target).filter(isLacking)];
  return [...new Set(all.map(({ name }) => name))];
}

export function awaitsFirstBackup(state: DataState, job: Job, target: string): boolean {
  return backedUp(state, job, target).some(
    ({ backups }) => !backups?.some((each) => each.target === target),
  );
}

/** Returns why no verification may begin: a gap, or a first backup that has yet to end. */
export function earlyFault(state: DataState, job: Job, target: BackupTarget): Fault | null {
  const { name, everyMs, roundAtMs, restoring } = target;
  const [gap] = gapsOf(state, job, name);
  if (gap !== undefined) return gap.failure;
  const isDue = everyMs !== null && roundAtMs === null && !restoring;
  const index = state.dataOperations.where(repositoryOf, name)[0]?.index ?? null;
  if ((!isDue && index === null) || !awaitsFirstBackup(state, job, name)) return null;
  const message = `The first backup of ${job.name} to ${name} has not ended`;
  return fault("conflict", message, "Try again when it has.", { isBusy: true, index });
}

/** Returns what a schedule wants verified now. The job that has waited longest comes first. */
export function dueVerification(
  state: DataState,
  now: Millis,
): { readonly job: string; readonly target: string } | undefined {
  if (openVerification(state) !== undefined) return undefined;
  const due = [...state.backupTargets.values()].flatMap(({ name: target, verifyEveryMs }) => {
    if (!verifyEveryMs || state.dataOperations.hasAny(repositoryOf, target)) return [];
    return [...state.jobs.values()].flatMap((job) => {
      const isSaved =
        backedUp(state, job, target).length > 0 && !awaitsFirstBackup(state, job, target);
      const last = verificationOf(state, job.name, target);
      const waitMs = last?.doubt ? Math.min(verifyEveryMs, RETRY_MS) : verifyEveryMs;
      const atMs = last === undefined ? 0 : last.phaseAtMs + waitMs;
      const isDue = isSaved && atMs <= now && gapsOf(state, job, target).length === 0;
      return isDue ? { job: job.name, target, atMs } : [];
    });
  });
  return due.toSorted((a, b) => a.atMs - b.atMs)[0];
}
