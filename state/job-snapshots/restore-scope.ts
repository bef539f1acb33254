import { type Fault, fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import { someInWords } from "../../lib/words.ts";
import type { Job } from "../jobs/job.ts";
import { engineVolumeName, hostPath, pathName, type VolumeRecord } from "../tasks/volume.ts";
import { isCopyable, pathOf, snapshotChoice, usesOf } from "../data/protection.ts";
import { type DataState, type KeptData, keyOf } from "../data/records.ts";
import { isOfReplicas, recordsOfJob, type Snapshot, snapshotsOf } from "./snapshots.ts";
import { globalPaths } from "../data/global-paths.ts";
import { isPhantom } from "../data/scaled-away.ts";
import { type PathUser, usersOfPath } from "../data/path-users.ts";

/* Decides which data the restore of a snapshot returns. The plan and `apply` share this. */

type Lacking = Pick<VolumeRecord, "name" | "slot" | "job">;

export interface RestoreScope {
  readonly returning: readonly { readonly row: KeptData; readonly record: VolumeRecord }[];
  /** The job's data that stays as it is. `jobs` are the others that use it. */
  readonly staying: readonly { readonly record: VolumeRecord; readonly jobs: readonly string[] }[];
  /** The part of that which its file does not exclude. With any, the restore is only partial. */
  readonly lacking: readonly Lacking[];
}

export function findSnapshot(state: DataState, job: string, id: number): Snapshot | Fault {
  const hint = `\`orch snapshot ls ${job}\` lists its snapshots.`;
  return (
    snapshotsOf(state, job).find((each) => each.id === id) ??
    fault("not-found", `Job "${job}" has no snapshot ${id}`, hint, { job, snapshot: id })
  );
}

/** `shared` names the volumes that return although other jobs use them. */
export function restoreScope(
  state: DataState,
  job: Job,
  { id, rows, isComplete, atMs }: Snapshot,
  shared: readonly string[],
): RestoreScope | Fault {
  const hint = `\`orch snapshot ls ${job.name}\` shows the others, and \`orch volume restore\` uses a backup.`;
  if (!isComplete) return fault("conflict", `Some data of snapshot ${id} is gone`, hint);
  const stranger = shared.find((name) => !rows.some((row) => row.name === name));
  if (stranger !== undefined) {
    const names = someInWords(rows.map(({ name }) => name));
    return fault("not-found", `Snapshot ${id} has no volume "${stranger}"`, `It has ${names}.`);
  }
  const returning: RestoreScope["returning"][number][] = [];
  for (const row of rows) {
    const record = state.volumes.get(keyOf(row));
    if (record === undefined) {
      const message = `Snapshot ${id} has ${row.name}, which the job no longer has`;
      return fault("conflict", message, `Run \`orch rollback ${job.name}\` first, and try again.`);
    }
    if (otherJobs(state, job, record).length === 0 || shared.includes(row.name))
      returning.push({ row, record });
  }
  const others = [
    ...new Set([
      ...recordsOfJob(state, job),
      ...rows.flatMap((row) => state.volumes.get(keyOf(row)) ?? []),
    ]),
  ];
  const staying = others
    .filter((each) => each.isUsed && !returning.some(({ record }) => isWithin(each, record)))
    .map((record) => ({
      record,
      jobs: rows.some((row) => keyOf(row) === keyOf(record)) ? otherJobs(state, job, record) : [],
    }));
  const saved = returning.map(({ record }) => record);
  const lacking = [...lackingData(state, job, atMs, saved), ...foreignData(state, job)];
  if (saved.length > 0) return { returning, staying, lacking };
  const flags = rows.map(({ name }) => `--volume ${name}`).join(" ");
  const message = `Other jobs use all data of snapshot ${id}, so it returns only if you name it`;
  return fault("conflict", message, `Add \`${flags}\`.`);
}

/**
 * Returns the data that the job had at the time of the snapshot and that is not among `saved`,
 * although its file does not exclude it.
 */
export function lackingData(
  state: DataState,
  job: Job,
  atMs: Millis,
  saved: readonly VolumeRecord[],
): readonly Lacking[] {
  const recorded = (state.featureLevel < 5 ? [] : recordsOfJob(state, job)).filter((record) => {
    if (record.createdAtMs > atMs || saved.some((each) => isWithin(record, each))) return false;
    // Replicas come and go with their anonymous volumes, and no task writes to what is read-only.
    const isWritten = usesOf(state, record).some((use) =>
      use.mount ? "readOnly" in use.mount && !use.mount.readOnly : !isOfReplicas(use),
    );
    return isWritten && !isPhantom(state, record) && snapshotChoice(state, record) !== false;
  });
  return [...recorded, ...globalPaths(state, job, "snapshot")];
}

/** Returns what the job writes to shared storage or through a driver. No snapshot can have it. */
function foreignData(state: DataState, { name: job, spec }: Job): readonly Lacking[] {
  const mounts = state.featureLevel < 5 ? [] : spec.services.flatMap(({ volumes }) => volumes);
  return mounts.flatMap((mount) => {
    if (!("shared" in mount) || mount.readOnly || (!mount.shared && isCopyable(mount))) return [];
    if (mount.kind === "bind")
      return hostPath(mount.source) ? { name: pathName(job, mount.source), slot: 1, job } : [];
    const isScratch = mount.driver?.options["type"] === "tmpfs";
    return isScratch ? [] : { name: engineVolumeName(job, mount), slot: 1, job };
  });
}

/** Returns the users of a path and of all inside it. Each job has its own record of a path. */
export function pathUsersOf(state: DataState, record: VolumeRecord): readonly PathUser[] {
  const path = pathOf(record);
  return path === null ? [] : usersOfPath(state, path, record.node);
}

function otherJobs(state: DataState, { name }: Job, record: VolumeRecord): readonly string[] {
  const users = [...usesOf(state, record), ...pathUsersOf(state, record)];
  const names = users.map(({ job, service }) => service.oneOff?.job ?? job.name);
  return [...new Set(names)].filter((each) => each !== name);
}

/** A folder returns with all that is in it. */
export function isWithin(inner: VolumeRecord, outer: VolumeRecord): boolean {
  return inner === outer || (inner.node === outer.node && inner.name.startsWith(`${outer.name}/`));
}
