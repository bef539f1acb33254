import { fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { datasetOf } from "../../data/dataset.ts";
import { keptOf } from "../../data/kept.ts";
import { keyOf } from "../../data/records.ts";
import { recordsOfJob } from "../../job-snapshots/snapshots.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import type { VolumeRecord } from "../../tasks/volume.ts";
import { lineageOf, putLineage } from "./lineage.ts";
import { acceptKept, setCopiesAside } from "./lost-data.ts";
import { endReaders } from "./steps.ts";
import { acceptTwoWriters } from "./two-writers.ts";
import { busyFault } from "./volumes.ts";

/** Lets the services of a volume go on with all their data as it is. It deletes nothing. */
export function applyDataAccept(
  tables: Tables,
  { volume, slot }: CommandOf<"data-accept">,
  change: Change,
): Outcome {
  const named = tables.volumes.rows.get(keyOf({ name: volume, slot }));
  if (named === undefined) {
    const message = `The cluster has no record of a volume "${volume}" for replica ${slot}`;
    return refused(fault("not-found", message, "`orch volume ls` shows them.", { volume, slot }));
  }
  const busy = busyFault(tables, named);
  if (busy !== null) return refused(busy);
  const open = datasetOf(tables.data, named).records.filter((each) => isOpenCase(tables, each));
  const all = open[0] ? datasetOf(tables.data, named).records : [];
  // Setting copies aside would delete some of those that still wait for acceptance.
  for (const record of all) acceptKept(tables, record);
  for (const record of open) {
    const { break: found, loss: _loss, isReplaced: _isReplaced, ...rest } = lineageOf(record);
    if (found !== undefined) {
      endReaders(tables, record, change);
      setCopiesAside(tables, record, change);
    }
    const lineage = found === undefined ? rest : { ...rest, parts: {}, branchMs: change.timeMs };
    putLineage(tables, record, lineage, change, `the present data of ${record.name} was accepted`);
  }
  for (const record of all) acceptKept(tables, record);
  if (named.lineage?.loss !== undefined) acceptLosses(tables, named, change);
  return acceptTwoWriters(tables, named) || open.length > 0 ? CHANGED : UNCHANGED;
}

/** A job has one warning for all its lost writes. Other doubts about its other data stay. */
function acceptLosses(tables: Tables, named: VolumeRecord, change: Change): void {
  for (const job of new Set(datasetOf(tables.data, named).services.map((use) => use.job)))
    for (const record of recordsOfJob(tables.data, job)) {
      const { loss, ...rest } = lineageOf(record);
      if (loss === undefined || busyFault(tables, record) !== null) continue;
      putLineage(tables, record, rest, change, `the lost writes of ${record.name} were accepted`);
    }
}

function isOpenCase(tables: Tables, record: VolumeRecord): boolean {
  const { break: found, loss, isReplaced } = lineageOf(record);
  if ((found ?? loss ?? isReplaced) !== undefined) return true;
  return keptOf(tables.data, record).some(({ remade }) => remade);
}
