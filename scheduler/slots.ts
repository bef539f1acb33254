import type { ClusterState } from "../state/cluster.ts";
import type { Job } from "../state/job.ts";
import { isGlobal, slotOfNode } from "../state/slots.ts";
import type { ServiceSpec } from "../state/spec.ts";
import { isEligible } from "./placement/filter.ts";

/** Slot numbers in rising order. There may be gaps between them. */
export interface SlotSet extends Iterable<number> {
  readonly size: number;
  has(slot: number): boolean;
}

/** Returns the slots that a service should have now, unless it is stopped. */
export function wantedSlots(state: ClusterState, _job: Job, service: ServiceSpec): SlotSet {
  if (!isGlobal(service)) return firstSlots(service.replicas);
  const nodes = [...state.nodes.values()].filter((node) => isEligible(node, service));
  return new Set(nodes.map(slotOfNode).toSorted((a, b) => a - b));
}

/** Returns the slots 1 to `size`. */
export function firstSlots(size: number): SlotSet {
  return new FirstSlots(size);
}

class FirstSlots implements SlotSet {
  readonly size: number;

  constructor(size: number) {
    this.size = size;
  }

  has(slot: number): boolean {
    return slot >= 1 && slot <= this.size;
  }

  *[Symbol.iterator](): Iterator<number> {
    for (let slot = 1; slot <= this.size; slot++) yield slot;
  }
}
