import { holds } from "../../state/services/constraint.ts";
import type { Resources, ServiceSpec } from "../../state/spec.ts";
import { gpuSharingOf, gpuWasteOf } from "./devices.ts";
import { DEFAULT_ASK, type NodeDraft } from "./node-draft.ts";

/** Measures a node as a 32-bit integer. `replicas`: how many tasks of the service stay there. */
type Measure = (draft: NodeDraft, replicas: number) => number;

/** One figure by which the nodes that fit are compared. */
interface Term {
  /** Names the term in decisions. */
  readonly name: string;
  readonly prefers: "more" | "less";
  /** Null if the term does not apply. It may read only those fields that `classOf` lists. */
  readonly of: (service: ServiceSpec) => Measure | null;
}

/**
 * The terms of the score. The first one in which two nodes differ decides. Spread preferences come
 * before all terms, and the lower id wins if all are equal. `Scan` repeats this order.
 */
const TERMS: readonly Term[] = [
  { name: "affinity", prefers: "more", of: affinityOf },
  { name: "gpu-sharing", prefers: "less", of: gpuSharingOf },
  { name: "gpu-waste", prefers: "less", of: gpuWasteOf },
  { name: "replicas", prefers: "less", of: spreading(() => (_, replicas) => replicas) },
  { name: "busy", prefers: "less", of: () => busy },
  {
    name: "room",
    prefers: "more",
    of: spreading((service) => (draft) => room(draft, service.reservations)),
  },
  { name: "tasks", prefers: "less", of: spreading(() => (draft) => draft.tasks) },
];

/** A term for one service. The measure times `sign` is lower for the better node. */
export interface ServiceTerm {
  readonly name: string;
  readonly sign: 1 | -1;
  readonly measure: Measure;
}

/** Returns the terms that apply to a service, the most important one first. */
export function termsOf(service: ServiceSpec): readonly ServiceTerm[] {
  return TERMS.flatMap(({ name, prefers, of }) => {
    const measure = of(service);
    return measure === null ? [] : { name, sign: prefers === "less" ? 1 : -1, measure };
  });
}

/** Leaves a term out for services that pack. Their tasks go to the first of the equal nodes. */
function spreading(of: Term["of"]): Term["of"] {
  return (service) => (service.strategy === "pack" ? null : of(service));
}

export function affinityOf({ affinity }: ServiceSpec): Measure | null {
  if (affinity === undefined) return null;
  return ({ record }) =>
    affinity.reduce((sum, each) => sum + (holds(each, record) ? each.weight : 0), 0);
}

export function busy({ load }: NodeDraft): number {
  return load.lacks === null ? 0 : 1;
}

/**
 * Rates how empty a node would be with one more task. CPU, memory and disk give up to 1000 points
 * each, in proportion to the share that is not reserved. Measured load takes some points away.
 */
export function room(draft: NodeDraft, ask: Resources): number {
  const { cpuMilli, memoryMib, diskMib } = draft;
  const weight = weightOf(ask);
  return (
    freeShare(cpuMilli, draft.weightCpuMilli + weight.cpuMilli) +
    freeShare(memoryMib, draft.weightMemoryMib + weight.memoryMib) +
    freeShare(diskMib, diskMib - draft.freeDiskMib + weight.diskMib) -
    draft.load.points
  );
}

/** Returns what `room` counts for a task with these reservations. */
export function weightOf({ cpuMilli, memoryMib, diskMib }: Resources): Resources {
  return {
    cpuMilli: cpuMilli || DEFAULT_ASK.cpuMilli,
    memoryMib: memoryMib || DEFAULT_ASK.memoryMib,
    diskMib,
  };
}

/** Returns the free share of a resource in thousandths, or 0 if the node does not have it. */
export function freeShare(capacity: number, used: number): number {
  // `| 0` rounds down, and is much faster than `Math.floor`.
  return used < capacity ? (((capacity - used) * 1000) / capacity) | 0 : 0;
}
