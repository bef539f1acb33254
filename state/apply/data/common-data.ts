import { type Fault, fault } from "../../../lib/errors.ts";
import { someInWords } from "../../../lib/words.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import { nameOfVolume } from "../../indexes.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { dataMounts, isSharedByReplicas, volumeKey } from "../../tasks/volume.ts";
import { outdateForgotten } from "./kept-data.ts";
import { busyFault } from "./volumes.ts";

/* With `replicas: share`, all replicas use the record of the first. They may have had their own. */

function sharedNames(job: string, service: ServiceSpec): readonly string[] {
  const volumes = service.volumes.filter(isSharedByReplicas);
  return volumes.length === 0
    ? []
    : dataMounts(job, { ...service, volumes }).map(({ name }) => name);
}

/** Refuses to bring replicas together that have data on several nodes. Some would be hidden. */
export function checkSharing(
  tables: Tables,
  old: JobSpec | undefined,
  { name: job, services }: JobSpec,
): Fault | null {
  for (const service of services) {
    const shared = sharedNames(job, service);
    if (shared.length === 0) continue;
    const before = old?.services.find(({ name }) => name === service.name);
    if (before && shared.every((name) => sharedNames(job, before).includes(name))) continue;
    for (const { name: volume } of dataMounts(job, service)) {
      const records = tables.volumes.rows
        .where(nameOfVolume, volume)
        .filter(({ slot }) => shared.includes(volume) || slot <= service.replicas)
        .toSorted((a, b) => a.slot - b.slot);
      const [first] = records;
      if (first === undefined) continue;
      const busy = first.slot === 1 ? null : busyFault(tables, first);
      if (busy !== null) return busy;
      const others = records.filter(({ node }) => node !== first.node);
      if (others.length === 0) continue;
      const places = someInWords(
        records.map(({ slot, nodeName }) => `replica ${slot} on ${nodeName}`),
      );
      const forget = someInWords(
        others.map(({ slot }) => `\`orch volume forget ${volume} --slot ${slot}\``),
      );
      const message = `The replicas of ${job}.${service.name} cannot share their data yet, because they have separate data in ${volume}: ${places}`;
      const hint = `Copy the files that you need to replica ${first.slot}, for example with \`orch cp\`. Then run \`orch stop ${job}\` and ${forget}, and run the job again.`;
      return fault("conflict", message, hint, { job, service: service.name, volume });
    }
  }
  return null;
}

/** If the user has kept only the data of a later replica, all replicas get that. */
export function settleSharing(
  tables: Tables,
  old: JobSpec | undefined,
  { name: job, services }: JobSpec,
  change: Change,
): void {
  const known = new Set(old?.services.flatMap((service) => sharedNames(job, service)));
  for (const name of services.flatMap((service) => sharedNames(job, service))) {
    if (known.has(name) || tables.volumes.rows.has(volumeKey(name, 1))) continue;
    const [kept] = tables.volumes.rows
      .where(nameOfVolume, name)
      .toSorted((a, b) => a.slot - b.slot);
    if (kept === undefined) continue;
    // The copies and backups of the first slot have other data.
    const { backups: _backups, lineage: _lineage, ...rest } = kept;
    const record = { ...rest, slot: 1, createdAtMs: change.timeMs, modifiedIndex: change.index };
    tables.putVolume(record, change, `all replicas use the volume ${name} on ${kept.nodeName}`);
    outdateForgotten(tables, record);
  }
}
