import type { NodeRecord } from "../nodes/node-record.ts";
import type { ServiceSpec } from "../spec.ts";

/*
 * The slots of a replicated service are 1 to `replicas`. The slots of a global service have the
 * numbers of its nodes. scheduler/slots.ts lists the slots that a service should have now.
 */

type Typed = Pick<ServiceSpec, "type">;

/** Whether the service has one task on each node. Such a task never moves to another node. */
export function isGlobal({ type }: Typed): boolean {
  return type === "system" || type === "system-batch";
}

/** Whether the tasks of the service run until they complete. It has no rollouts. */
export function isBatch({ type }: Typed): boolean {
  return type === "batch" || type === "system-batch";
}

/** Returns the slot that a node has in all global services. No other node ever gets it. */
export function slotOfNode({ firstRaftId, raftId }: NodeRecord): number {
  return firstRaftId ?? raftId;
}

/** Whether the slots depend on the nodes or on the runs of a schedule. */
export function hasChangingSlots(service: ServiceSpec): boolean {
  return isGlobal(service) || service.schedule !== undefined;
}

/** Whether the service can have this slot. If its slots change, the scheduler decides the rest. */
export function mayHaveSlot(service: ServiceSpec, slot: number): boolean {
  return slot >= 1 && (hasChangingSlots(service) || slot <= service.replicas);
}
