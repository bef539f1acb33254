import { nameOfVolume } from "../indexes.ts";
import { isBatch, isGlobal } from "../services/slots.ts";
import type { VolumeRecord } from "../tasks/volume.ts";
import { usesOf } from "./protection.ts";
import { type DataState, keyOf, type VolumeId } from "./records.ts";

/* Scaling down leaves the records of the slots that are gone. */

/** Whether services mount the data, but none has the record's slot any more. */
export function isScaledAway(state: DataState, record: VolumeRecord): boolean {
  if (record.slot === 1) return false;
  const services = usesOf(state, record).map(({ service }) => service);
  return (
    services.length > 0 &&
    services.every((each) => !isGlobal(each) && !isBatch(each) && each.replicas < record.slot)
  );
}

/** Whether such a record has no data of its own, because a lower slot has the same files. */
export function isPhantom(state: DataState, record: VolumeRecord): boolean {
  const { name, node, slot, anonymous } = record;
  if (anonymous !== undefined || name.includes("{{") || !isScaledAway(state, record)) return false;
  return state.volumes
    .where(nameOfVolume, name)
    .some((each) => each.node === node && each.slot < slot && each.isUsed);
}

/** Leaves out the rows about such records, which would show users the same files twice. */
export function withoutPhantoms<Row extends VolumeId>(
  state: DataState,
  rows: readonly Row[],
): readonly Row[] {
  return rows.filter((row) => {
    const record = state.volumes.get(keyOf(row));
    return record === undefined || !isPhantom(state, record);
  });
}
