import type { Millis } from "../../lib/millis.ts";
import { givenUpAtMs } from "../nodes/reboots.ts";
import type { Job } from "../jobs/job.ts";
import type { ServiceSpec } from "../spec.ts";
import { otherReplicas } from "./disruption.ts";
import { anonymousName, dataMounts, volumeKey, type VolumeRecord } from "../tasks/volume.ts";
import { type Dataset, datasetOf } from "./dataset.ts";
import { usesOf } from "./protection.ts";
import { isTied } from "./ties.ts";
import { type DataState, isOpen, replacesData, operationsOn } from "./records.ts";
import { isAvailable, isReady } from "./verdict.ts";

/* Decides when a replica with `recover: empty` gives up its data (decision 0105). */

export interface Replica {
  readonly job: Job;
  readonly service: ServiceSpec;
  readonly slot: number;
}

/** When the replica may give up `dataset`, or why it may not. */
export type EmptyStart =
  | { readonly atMs: Millis; readonly dataset: Dataset }
  | { readonly refusal: "shared" | "busy" | "last" | "none-active" }
  | { readonly refusal: "unhealthy"; readonly slot: number };

/** Returns the replica that would start empty if it lost this data, or null. */
export function replicaOf(state: DataState, record: VolumeRecord): Replica | null {
  const use = usesOf(state, record).find(({ service }) => service.startsEmptyAfterMs !== undefined);
  return use === undefined ? null : { job: use.job, service: use.service, slot: record.slot };
}

/** The records of the volumes that the replica writes. */
function ownRecords(state: DataState, { job, service, slot }: Replica): readonly VolumeRecord[] {
  return dataMounts(job.name, service).flatMap(({ name, readOnly }) =>
    readOnly ? [] : (state.volumes.get(volumeKey(name, slot)) ?? []),
  );
}

/** Returns null if the replica lacks the setting, should not run, or has no data on a lost node. */
export function emptyStartOf(state: DataState, replica: Replica): EmptyStart | null {
  const { job, service, slot } = replica;
  const afterMs = service.startsEmptyAfterMs;
  if (afterMs === undefined || slot > service.replicas || job.stopped.includes(service.name))
    return null;
  const own = ownRecords(state, replica);
  const lost = own.find(({ node }) => !isReady(state, node));
  if (lost === undefined) return null;
  const whole = datasetOf(state, lost);
  const dataset = { ...whole, records: whole.records.filter((each) => isTied(state, each)) };
  const isOwn = (record: VolumeRecord): boolean =>
    own.includes(record) ||
    (record.slot === slot && record.name === anonymousName(job.name, service.name));
  if (!dataset.records.every(isOwn)) return { refusal: "shared" };
  if (operationsOn(state, dataset.records).some((each) => isOpen(each) && replacesData(each)))
    return { refusal: "busy" };
  const others = otherReplicas(state, job, service, slot);
  const unhealthy = others.find(({ isHealthy }) => !isHealthy);
  if (unhealthy !== undefined) return { refusal: "unhealthy", slot: unhealthy.slot };
  const hasData = (other: number): boolean =>
    ownRecords(state, { ...replica, slot: other }).some(
      (each) => each.isUsed && isAvailable(state, each),
    );
  if (!others.some((other) => hasData(other.slot))) return { refusal: "last" };
  // If no other replica has taken over, the lost one may have writes that they lack.
  if (service.active !== undefined && !others.some(({ current }) => current?.isActive))
    return { refusal: "none-active" };
  // Who removes a node says that it is gone for good.
  const node = state.nodes.get(lost.node);
  return { atMs: node === undefined ? 0 : givenUpAtMs(node, afterMs), dataset };
}
