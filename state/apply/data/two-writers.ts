import { datasetOf } from "../../data/dataset.ts";
import { recordsOfJob } from "../../job-snapshots/snapshots.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import type { VolumeRecord } from "../../tasks/volume.ts";

/* The harm of a second writer may show only at a later restart, so the record outlasts it. */

/** Records the projects that Compose has started beside the jobs that have taken them over. */
export function noteTwoWriters(
  tables: Tables,
  old: NodeRecord,
  { id, composeProjects = [] }: NodeRecord,
  change: Change,
): void {
  if (tables.cluster.featureLevel < 5) return;
  for (const { name, isRunning } of composeProjects) {
    const [takeOver, job] = [tables.takeOvers.rows.get(name), tables.jobs.rows.get(name)];
    if (!isRunning || takeOver?.node !== id || takeOver.phase === "failed" || !job) continue;
    const hasRun = old.composeProjects?.some((each) => each.name === name && each.isRunning);
    const isBeside =
      tables.tasks.ofJob(name).some(({ node, state }) => node === id && state === "running") &&
      recordsOfJob(tables.data, job).some(({ node }) => node === id);
    if (hasRun || !isBeside) continue;
    tables.takeOvers.put({ twoWritersAtMs: change.timeMs, ...takeOver });
    tables.jobChanges.add(name);
  }
}

/** Accepts all data of the jobs that use this record. Returns whether one had two writers. */
export function acceptTwoWriters(tables: Tables, record: VolumeRecord): boolean {
  const jobs = new Set(datasetOf(tables.data, record).services.map(({ job }) => job.name));
  const open = [...jobs].flatMap((job) => {
    const takeOver = tables.takeOvers.rows.get(job);
    return takeOver?.twoWritersAtMs === undefined ? [] : takeOver;
  });
  for (const { twoWritersAtMs: _atMs, ...accepted } of open) {
    tables.takeOvers.put(accepted);
    tables.jobChanges.add(accepted.job);
  }
  return open.length > 0;
}
