import { posix } from "node:path";
import { nearest, ofTask, volumeOf, withinBounds } from "./allowed.ts";
import type { Checkpoint, Job, Node, Service, Task, Volume } from "./shapes.ts";
import { isLive, type OldState } from "./state.ts";

/*
 * Describes a state of format 1 as the rows of a snapshot of feature level 1. The rows depend on
 * nothing but that state, because every node must get the same ones. They are frozen as well: two
 * nodes may be migrated by different releases.
 */

/** Makes a row. `refer` returns what stands for a service in it. */
export type Row = (refer: (service: Service) => unknown) => unknown;
export type Sections = Readonly<Record<string, readonly Row[]>>;

const NODE_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;
const LABEL_KEY = /^[A-Za-z0-9][A-Za-z0-9._/-]{0,127}$/;
const CONTROLS = /[\p{Cc}\u061C\u200E\u200F\u2028-\u202E\u2066-\u2069]+/gu;
const PATHS_WITHOUT_DATA =
  /^\/(?:(?:dev|proc|sys|run(?!\/media|\/desktop\/mnt)|var\/run|lib\/modules|usr\/share\/zoneinfo|tmp\/\.X11-unix)(?:\/|$)|etc\/(?:localtime|timezone|hostname|hosts|resolv\.conf|machine-id|passwd|group)$)/;

/** The values that are not rows of a table. */
export function clusterRecord({ cluster, nodes, jobs, configs, tasks }: OldState): object {
  const { brakeReleasedIndex, ...kept } = cluster;
  // Format 1 had no cluster clock. It starts at the latest time that a manager has recorded.
  const timeMs = [
    ...[...nodes.values()].map(({ livenessAtMs }) => livenessAtMs),
    ...[...jobs.values(), ...configs.values()].map(({ updatedAtMs }) => updatedAtMs),
    ...[...tasks.values()].map((task) => Math.max(task.createdAtMs, task.finishedAtMs ?? 0)),
  ].reduce((a, b) => Math.max(a, b), 0);
  const added = { overlayRange: "10.192.0.0/11", jobFloor: 0, timeMs, dateOffsetMs: 0 };
  return { ...kept, holdReleasedIndex: brakeReleasedIndex, ...added };
}

export function sectionsOf(state: OldState): Sections {
  const jobs = [...state.jobs.values()];
  const slots = [...state.slots].flatMap(([job, services]) =>
    [...services].map(([service, tasks]) => ({ job, service, slots: [...tasks.keys()] })),
  );
  const cursors = [...state.portCursors].map(([node, port]) => ({ node, port }));
  return {
    nodes: plain([...state.nodes.values()].map(nodeRow)),
    retiredRaftIds: plain([...state.retiredRaftIds]),
    jobs: jobs.map(jobRow),
    histories: jobs.map(historyRow),
    serviceRecords: plain(jobs.flatMap(serviceRecords)),
    slots: plain(slots),
    portCursors: plain(cursors.toSorted((a, b) => (a.node < b.node ? -1 : 1))),
    tasks: [...state.tasks.values()].map(taskRow),
    volumes: plain(volumeRows(state)),
    configs: plain([...state.configs.values()].map((row) => ({ ...row, job: null, older: [] }))),
  };
}

function plain(rows: readonly unknown[]): Row[] {
  return rows.map((row) => () => row);
}

/** The order of keys is part of the hash, and differs between a snapshot and the old rules. */
export function sorted(row: unknown): unknown {
  if (typeof row !== "object" || row === null || Array.isArray(row)) return row;
  return Object.fromEntries(Object.entries(row).toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** Format 1 allowed any name and label. Each node describes itself again when it starts. */
function nodeRow(node: Node): object {
  const labels = Object.entries(node.labels).filter(([key]) => LABEL_KEY.test(key));
  return {
    ...node,
    name: nameOf(node),
    labels: Object.fromEntries(labels.map(([key, value]) => [key, lineOf(value)])),
    datacenter: lineOf(node.datacenter),
    publishAddress: lineOf(node.publishAddress),
    engineId: null,
    diskPressure: null,
    removing: false,
    engineLostAtMs: null,
    engineLostIndex: 0,
  };
}

function lineOf(text: string): string {
  return text.replaceAll(CONTROLS, " ").slice(0, 1000);
}

function nameOf({ name, id }: Node): string {
  return NODE_NAME.test(name) ? name : id;
}

function jobRow({ services, ...job }: Job): Row {
  return (refer) => ({
    ...job,
    spec: { name: job.name, services: services.map(nearest).map(refer) },
    origin: null,
    removing: false,
  });
}

/** Format 1 kept only the present version of a job. */
function historyRow({ name, version, services, updatedAtMs }: Job): Row {
  const known = { cause: "was submitted", hasFailed: false, ownBytes: 0, createdAtMs: updatedAtMs };
  return (refer) => ({
    job: name,
    versions: [{ version, services: services.map(nearest).map(refer), ...known }],
  });
}

function serviceRecords(job: Job): object[] {
  const { createdAtMs, updatedAtMs, modifiedIndex } = job;
  const times = { createdAtMs, volumesSinceMs: createdAtMs, updatedAtMs, modifiedIndex };
  const known = { job: job.name, createdVersion: 1, ...times, previous: null };
  return job.services.map(({ name }) => ({ name, ...known }));
}

function taskRow(task: Task): Row {
  const { id, job, service, slot, version, node, ports, state, desired, healthy } = task;
  const { attempts, exitCode, message, previous, returnedIndex, rejections } = task;
  // Null stands in the place of each field that format 1 did not have.
  const cells = [
    [id, job, service, slot, version, null, node, ports, null, null, null, null, []],
    [state, desired, healthy, null, null, attempts, false, exitCode, message],
    [null, null, null, null, null, null, null, null, previous, returnedIndex, rejections],
    [null, null, null, task.createdAtMs, task.startedAtMs, task.finishedAtMs, task.modifiedIndex],
  ];
  return (refer) => [refer(ofTask(task.spec)), ...cells.flat()];
}

/**
 * Format 1 did not record where data is. It is where the slot's task runs, or else where a task of
 * the slot last ran.
 */
function volumeRows({ tasks, nodes }: OldState): object[] {
  const rows = new Map<string, object>();
  const all = [...tasks.values()];
  const ran = all.filter((task) => !isLive(task) && task.startedAtMs !== null);
  const live = all.filter(isLive);
  const running = live.filter(({ desired }) => desired === "running");
  for (const task of [...ran, ...live, ...running]) {
    const { job, slot, createdAtMs, modifiedIndex } = task;
    const node = nodes.get(task.node ?? "");
    if (node === undefined) continue;
    const place = { node: node.id, nodeName: nameOf(node), engineId: null };
    const use = { isUsed: task.startedAtMs !== null, createdAtMs, modifiedIndex };
    for (const name of task.spec.volumes.flatMap((volume) => dataName(job, volume)))
      rows.set(`${name}.${slot}`, { name, slot, job, ...place, ...use });
  }
  return [...rows.values()];
}

function dataName(job: string, volume: Volume): string[] {
  if (volume.kind === "named") return [`${job}_${volume.name}`];
  if (volume.kind === "tmpfs" || volume.readOnly) return [];
  const path = posix.resolve("/", volume.source);
  return PATHS_WITHOUT_DATA.test(path) ? [] : [`${job}:${path}`];
}

/** A worker's checkpoint as feature level 1 has it. */
export function checkpointOf({ assignments, reports, ending }: Checkpoint): object {
  const added = { files: [], options: {}, health: null, usedVolumes: [], newMounts: [] };
  return {
    assignments: assignments.map(({ container, stopGraceMs, ...assignment }) => ({
      ...assignment,
      container: {
        ...container,
        volumes: container.volumes.map(volumeOf),
        ...withinBounds({ ...container, stopGraceMs }),
        ...added,
      },
      isOrdered: false,
      released: null,
    })),
    reports: reports.map((report) => ({ ...report, pause: null, isFailing: false })),
    ending,
  };
}
