import type { ClusterState } from "../state/cluster.ts";
import type { Job } from "../state/jobs/job.ts";
import { isBatch, isGlobal, slotOfNode } from "../state/services/slots.ts";
import { openRuns, type Run } from "../state/services/timetable.ts";
import { isTerminal, type Task } from "../state/tasks/task.ts";
import { isEmptying } from "../state/nodes/node-record.ts";
import type { ServiceSpec } from "../state/spec.ts";
import type { Reason } from "../state/tasks/reason.ts";
import { hasUnknownOutcome } from "../state/tasks/one-start.ts";
import { isAtWork } from "./batch-result.ts";
import { isEligible } from "./placement/filter.ts";

/** Slot numbers in rising order. There may be gaps between them. */
export interface SlotSet extends Iterable<number> {
  readonly size: number;
  has(slot: number): boolean;
}

/** Returns the slots that a service should have now, unless it is stopped. */
export function wantedSlots(state: ClusterState, job: Job, service: ServiceSpec): SlotSet {
  if (service.schedule !== undefined) {
    const open = openRuns(state.timetable(job.name, service.name));
    return sorted(open.flatMap((run) => [...slotsOfRun(state, job, service, run)]));
  }
  return isGlobal(service) ? nodeSlots(state, job, service) : firstSlots(service.replicas);
}

/** Returns the slots whose tasks must complete for a run to be complete. */
export function slotsOfRun(state: ClusterState, job: Job, service: ServiceSpec, run: Run): SlotSet {
  if (isGlobal(service)) return nodeSlots(state, job, service, run);
  const { firstSlot, lastSlot } = run;
  return new Set(Array.from({ length: lastSlot - firstSlot + 1 }, (_, i) => firstSlot + i));
}

/** Returns why a task is stopped whose slot the service should no longer have. */
export function surplusReason(service: ServiceSpec): Reason {
  if (service.schedule !== undefined) return { code: "run-ended" };
  return isGlobal(service)
    ? { code: "node-excluded" }
    : { code: "scaled-down", replicas: service.replicas };
}

function nodeSlots(state: ClusterState, job: Job, service: ServiceSpec, run?: Run): SlotSet {
  const isAwaited = (task: Task): boolean =>
    hasUnknownOutcome(task, state.nodes) && isAtWork(job, task, run) && task.mustRestart !== true;
  const nodes = [...state.nodes.values()].filter((node) => {
    if (node.liveness !== "ready")
      return state.tasksOfSlot(job.name, service.name, slotOfNode(node)).some(isAwaited);
    if (!isEmptying(node)) return isEligible(node, service);
    if (!isEligible({ ...node, leaving: false }, service)) return false;
    const own = state.tasksOfSlot(job.name, service.name, slotOfNode(node));
    const runs = own.some((task) => task.node === node.id && !isTerminal(task.state));
    if (isBatch(service)) return runs;
    // A global service stops last, because it may collect the logs or carry the traffic of others.
    return (runs || !node.leaving) && state.tasksOfNode(node.id).some(needsGlobals);
  });
  return sorted(nodes.map(slotOfNode));
}

function needsGlobals({ spec, state }: Task): boolean {
  return spec.type !== "system" && !isTerminal(state);
}

function sorted(slots: readonly number[]): SlotSet {
  return new Set(slots.toSorted((a, b) => a - b));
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
