import type { Comparison } from "../data/comparisons.ts";
import { hasData } from "../data/has-data.ts";
import { isOfSystem } from "../data/path-survey.ts";
import { isHostFolder, pathOf } from "../data/protection.ts";
import { type DataState, keyOf } from "../data/records.ts";
import { isReplicated, isTogether } from "../data/replicas.ts";
import type { JobVersion } from "../jobs/job-history.ts";
import { hasSwarmMeaning, type Job } from "../jobs/job.ts";
import { haveSameImage } from "../services/image.ts";
import { isGlobal } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import { isLive, type Task } from "../tasks/task.ts";
import { hostPath, recordsOfTask, type VolumeRecord } from "../tasks/volume.ts";
import { isWithin } from "./restore-scope.ts";
import { snapshotsOf } from "./snapshots.ts";

/* Finds the data that a failed image may have converted. See decision 0147. */

/**
 * Whether the service's earlier image must not start unasked on data that a later one has changed.
 * With start-first, the earlier task has not stopped.
 */
export function guardsData(state: DataState, job: Job, service: ServiceSpec): boolean {
  const { failureAction, order } = service.update ?? {};
  if (state.featureLevel < 5 || hasSwarmMeaning(job)) return false;
  if (failureAction === "rollback" || order === "start-first") return false;
  return (ownsData(service) || isTogether(service)) && hasData(state, job.name, service);
}

/** Other replicas come and go with their anonymous volumes, and may write on several nodes. */
function ownsData(service: ServiceSpec): boolean {
  return service.replicas <= 1 || isReplicated(service);
}

/** The report of a start may still be on its way. */
function mayHaveRun(task: Task): boolean {
  const { isCheck, startedAtMs, released, node, pause, state } = task;
  const isFree = released !== null && node !== null && pause === null;
  return !isCheck && (startedAtMs !== null || (isFree && (isLive(task) || state === "lost")));
}

/** Returns the tasks that have last used the data of `earlier`, if they have another image. */
export function laterWriters(state: DataState, job: Job, earlier: ServiceSpec): readonly Task[] {
  const service = job.spec.services.find(({ name }) => name === earlier.name);
  if (service === undefined || !guardsData(state, job, service)) return [];
  return [...(state.slotsOfJob(job.name).get(service.name)?.values() ?? [])]
    .flatMap((tasks) => tasks.findLast(mayHaveRun) ?? [])
    .filter(({ spec }) => !haveSameImage(spec, earlier));
}

/**
 * Returns what the nodes must compare before `earlier` may replace the task. A text names data that
 * no snapshot of the earlier image has.
 */
export function baselinesOf(
  state: DataState,
  versions: readonly JobVersion[],
  task: Task,
  earlier: ServiceSpec,
): readonly (Omit<Comparison["open"][number], "id"> | string)[] {
  const written = task.spec.volumes.filter((mount) => "readOnly" in mount && !mount.readOnly);
  const recordsWith = (volumes: ServiceSpec["volumes"]) =>
    recordsOfTask((key) => state.volumes.get(key), { ...task, spec: { ...task.spec, volumes } });
  const known = recordsWith(earlier.volumes);
  const rows = snapshotsOf(state, task.job)
    .filter(({ version }) =>
      versions
        .find((each) => each.version === version)
        ?.services.some((each) => each.name === earlier.name && haveSameImage(each, earlier)),
    )
    .flatMap((snapshot) => snapshot.rows);
  const isServer = hasClients(state, task);
  const recorded = recordsWith(written)
    .filter((record) => known.includes(record) && !isOfMachine(state, record))
    .filter(({ anonymous }) => anonymous === undefined || ownsData(task.spec))
    .map((record) => {
      const row = rows.find((each) => {
        const outer = state.volumes.get(keyOf(each));
        return each.parts.length > 0 && outer?.node === each.node && isWithin(record, outer);
      });
      if (row === undefined) return record.name;
      const { name, slot, node, generation } = row;
      return { name, slot, node, generation, isServer };
    });
  // Shared storage and the data of a global service have no records, and so no snapshots.
  const others = (ownsData(task.spec) ? written : []).flatMap((mount) => {
    if (mount.kind !== "named" && mount.kind !== "bind") return [];
    if (!mount.shared && (!isGlobal(task.spec) || mount.relative !== undefined)) return [];
    if (mount.kind === "named") return mount.name;
    const path = hostPath(mount.source);
    return path === null || isOfSystem(path) ? [] : path;
  });
  return [...recorded, ...others];
}

/** Whether it is a path such as /var/log, which no file has named as data. */
function isOfMachine(state: DataState, record: VolumeRecord): boolean {
  return isHostFolder(state, record) && isOfSystem(pathOf(record) ?? "");
}

/** A task with a health check is not probed for its ports, but the one that it replaces is. */
function hasClients(state: DataState, { job, service, slot, spec }: Task): boolean {
  if ((spec.routes ?? spec.options.expose ?? spec.ports[0]) !== undefined) return true;
  const tasks = state.slotsOfJob(job).get(service)?.get(slot) ?? [];
  return tasks.some(({ listens }) => listens?.[0] !== undefined);
}
