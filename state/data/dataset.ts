import type { Job } from "../jobs/job.ts";
import type { ServiceSpec } from "../spec.ts";
import { STACK_LABEL } from "../swarm/names.ts";
import { dataOfTask, nameOfVolume } from "../indexes.ts";
import { isTerminal, type Task } from "../tasks/task.ts";
import { anonymousName, dataMounts, type VolumeRecord, withTemplate } from "../tasks/volume.ts";
import { dataGroups } from "./groups.ts";
import { pathOf, usesOf } from "./protection.ts";
import {
  type DataState,
  isOpen,
  keyOf,
  operationsOn,
  type Part,
  type VolumeParts,
} from "./records.ts";
import { predates } from "../replay-rules.ts";
import { placedIn, recordsIn } from "./mirror-sets.ts";

/** The data on one node that must stay together, because services share it. */
export interface Dataset {
  /** Sorted by name and slot. */
  readonly records: readonly VolumeRecord[];
  readonly services: readonly { readonly job: Job; readonly service: ServiceSpec }[];
  /**
   * The tasks of these services on that node, and all others that mount the data. None has ended.
   */
  readonly tasks: readonly Task[];
}

export function datasetOf(state: DataState, first: VolumeRecord): Dataset {
  // All slots of a name have the same users, so each name is visited once.
  const names = new Set([first.name]);
  // A move also takes the jobs that share a path. At all other times, each has its own dataset.
  for (const operation of predates(state.featureLevel, "shared-paths")
    ? []
    : operationsOn(state, [first]))
    if (operation.request.kind === "move" && isOpen(operation))
      for (const { name } of operation.volumes) names.add(name);
  const records = new Set([first]);
  const services = new Map<string, Dataset["services"][number]>();
  const tasks = new Set<Task>();
  const addDataOf = (job: string, service: ServiceSpec): void => {
    names.add(anonymousName(job, service.name));
    for (const { name } of dataMounts(job, service)) names.add(name);
  };
  for (const name of names) {
    const here = state.volumes.where(nameOfVolume, name).filter(({ node }) => node === first.node);
    for (const each of here) records.add(each);
    const record = name === first.name ? first : here[0];
    if (record === undefined) continue;
    if (record.mirrorSet !== undefined)
      for (const each of recordsIn(state, record.mirrorSet)) names.add(each.name);
    for (const { job, service: user } of usesOf(state, record)) {
      if (services.has(`${job.name}.${user.name}`) || user.oneOff !== undefined) continue;
      for (const service of dataGroups(job.spec).get(user.name)?.services ?? [user]) {
        services.set(`${job.name}.${service.name}`, { job, service });
        addDataOf(job.name, service);
      }
    }
    // A task of an earlier version may mount other data than its service does now.
    for (const task of state.tasks.where(dataOfTask, record.name)) {
      if (task.node !== first.node) continue;
      tasks.add(task);
      addDataOf(task.job, task.spec);
    }
  }
  for (const name of new Set(Array.from(services.values(), ({ job }) => job.name)))
    for (const task of state.tasksOfJob(name))
      if (
        task.node === first.node &&
        !isTerminal(task.state) &&
        services.has(`${task.job}.${task.service}`)
      )
        tasks.add(task);
  return {
    records: [...records].toSorted((a, b) =>
      a.name === b.name ? a.slot - b.slot : a.name < b.name ? -1 : 1,
    ),
    services: [...services.values()],
    tasks: [...tasks],
  };
}

/** Yields each dataset that has one of the records, with the first such record. */
export function* datasetsOf(
  state: DataState,
  records: Iterable<VolumeRecord>,
): Iterable<readonly [VolumeRecord, Dataset]> {
  const seen = new Set<string>();
  for (const record of records) {
    if (seen.has(keyOf(record))) continue;
    const dataset = datasetOf(state, record);
    for (const each of dataset.records) seen.add(keyOf(each));
    yield [record, dataset];
  }
}

/** Returns the parts of records of one node, so that no file is in two of them. */
export function partsOf(
  state: DataState,
  records: readonly VolumeRecord[],
): readonly VolumeParts[] {
  const paths = records.flatMap((record) => pathOf(record) ?? []);
  const places = new Set<string>();
  const isNew = (part: Part): boolean => {
    const place = part.kind === "volume" ? part.name : part.kind === "path" ? part.path : part.id;
    if (places.has(place) || paths.some((above) => place.startsWith(`${above}/`))) return false;
    places.add(place);
    return true;
  };
  return records.map((record) => {
    const { name, slot, job } = record;
    const parts = ownParts(state, record).filter(isNew);
    return placedIn({ name, slot, job, parts }, record.mirrorSet);
  });
}

function ownParts(state: DataState, record: VolumeRecord): readonly Part[] {
  const [id, path, { anonymous, job, slot }] = [keyOf(record), pathOf(record), record];
  if (path !== null) return [{ kind: "path", id, path }];
  if (anonymous !== undefined) {
    const of = { slot: `${job}.${anonymous.service}.${slot}`, sinceMs: anonymous.sinceMs };
    return anonymous.targets.map((target) =>
      Object.assign({ kind: "anonymous", id: `${id}:${target}`, target } as const, of),
    );
  }
  const [mount] = usesOf(state, record).flatMap((use) =>
    use.mount?.kind === "named" ? use.mount : [],
  );
  const isOwn = mount === undefined ? record.name.startsWith(`${job}_`) : mount.isExternal !== true;
  const labels = { ...(isOwn && { [STACK_LABEL]: job }), ...mount?.labels };
  const name = withTemplate(record.name, "Task.Slot", String(slot));
  return [{ kind: "volume", id, name, labels, driver: mount?.driver ?? null }];
}
