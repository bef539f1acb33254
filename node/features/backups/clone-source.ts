import { type Fault, fault } from "../../../lib/errors.ts";
import { type Saved, type Source, versionFor } from "../../../scheduler/data/clone-plan.ts";
import { backedUp } from "../../../state/clones/proofs.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { usesOf, wantsBackup } from "../../../state/data/protection.ts";
import { type BackupTarget, keyOf } from "../../../state/data/records.ts";
import { recordsOfJob } from "../../../state/job-snapshots/snapshots.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { allDataNames } from "../../../state/tasks/volume.ts";
import { shortNameFor } from "../../core/views/data/names.ts";
import { type Listing, snapshotsToRestore } from "./repository.ts";
import { historyOf, lineageOf, noSnapshot, type Snapshot } from "./snapshots.ts";
import { otherWriter } from "./writers.ts";

/* Chooses the backups from which a clone gets its data. */

export function latestTarget(state: ClusterState, job: Job): string | undefined {
  const backups = recordsOfJob(state, job).flatMap((record) => record.backups ?? []);
  return backups.toSorted((a, b) => b.atMs - a.atMs)[0]?.target;
}

/** Takes the last backup of each volume up to `atMs`, as a restore would. */
export function backupSource(
  state: ClusterState,
  job: Job,
  target: BackupTarget,
  listing: Listing,
  atMs: number | undefined,
): Source | Fault {
  const all = historyOf(snapshotsToRestore(listing, atMs), lineageOf(target)).filter(
    (each) => !otherWriter(target, each),
  );
  const history = all.filter(({ dateMs }) => dateMs <= (atMs ?? Infinity));
  const present = allDataNames(job.spec);
  const isOfJob = ({ volumes }: Snapshot): boolean => volumes.some(({ name }) => present.has(name));
  const newest = history.find(isOfJob);
  const hint = `\`orch backup run ${target.name}\` makes one.`;
  if (newest === undefined) return noSnapshot(job.name, all.filter(isOfJob), hint).fault;
  const { version, spec } = versionFor(state, job, newest.provenance?.version ?? job.version);
  const names = allDataNames(spec);
  const chosen = new Map<string, Saved & { readonly dateMs: number }>();
  for (const snapshot of history)
    for (const { name, slot } of snapshot.volumes) {
      const [key, { id, dateMs, parts }] = [keyOf({ name, slot }), snapshot];
      const isOutdated = snapshot !== newest && !isStillSaved(state, key, target);
      if (!names.has(name) || chosen.has(key) || isOutdated) continue;
      const targets = parts.flatMap((part) =>
        part.id.startsWith(`${key}:`) ? part.id.slice(key.length + 1) : [],
      );
      chosen.set(key, { name, slot, node: null, targets, backup: id, dateMs });
    }
  const lacking = (atMs === undefined ? backedUp(state, job, target.name) : []).find(
    (record) => names.has(record.name) && !chosen.has(keyOf(record)),
  );
  if (lacking !== undefined) {
    const message = `${target.name} has no backup of ${shortNameFor(state, lacking.name)}`;
    return fault("not-found", message, hint);
  }
  const saved = [...chosen.values()];
  const dateMs = Math.min(newest.dateMs, ...saved.map((each) => each.dateMs));
  const source = { kind: "backup", target: target.name } as const;
  return { source, version, dataAtMs: Math.max(0, dateMs - state.dateOffsetMs), saved };
}

/** The last backup of data that is left out now may be years old, and would not fit the rest. */
function isStillSaved(state: ClusterState, key: string, target: BackupTarget): boolean {
  const record = state.volumes.get(key);
  if (record === undefined) return !key.includes(":anonymous.");
  return usesOf(state, record).length === 0 || wantsBackup(state, record, target.name);
}
