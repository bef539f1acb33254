import { isTerminal } from "../../state/tasks/task.ts";
import { writtenData } from "../../state/tasks/volume.ts";
import type { ContainerSpec } from "../engine.ts";
import { useSameDevice } from "./devices.ts";
import { goalOf, nextStep, updateReport, type WorkerTask } from "./task.ts";

/** This file decides which containers must end before a task may be created or started. */

/** Whether the container may still run, although no assignment asks for that. */
export function isPredecessor(task: WorkerTask): boolean {
  const { assignment, container } = task;
  if (task.mayLinger && (assignment === null || nextStep(task) === "stop")) return true;
  const mayRun = container === "running" || container === "unknown" || task.step === "start";
  return mayRun && (assignment?.desired !== "running" || isTerminal(task.report.state));
}

/**
 * Whether the create or start of a task must wait for one of the node's predecessors. A task that
 * has run reports why.
 */
export function mustWait(
  task: WorkerTask,
  step: "create" | "start",
  predecessors: readonly WorkerTask[],
): boolean {
  if (task.report.attempts === 0) return predecessors.some((other) => mustEndFirst(other, task));
  const rival = rivalOf(task, predecessors);
  if (rival !== undefined) {
    const message = `waits until the container of task ${rival.id} has ended, which may use its data`;
    updateReport(task, { message });
    return true;
  }
  // Otherwise a task that has run has its resources, and it must restart without a manager.
  // Only a manager can decide about a container that has the goal `ignore`.
  if (step === "start") return false;
  return predecessors.some((other) => goalOf(other) !== "ignore" && mustEndFirst(other, task));
}

/**
 * Returns an unknown container that may write the task's data. The node's folder may be an old
 * copy, which does not know the task that has the slot by now.
 */
function rivalOf(
  { spec, report }: WorkerTask,
  predecessors: readonly WorkerTask[],
): WorkerTask | undefined {
  if (spec === null || (report.hasVolumes !== true && writtenData(spec).length === 0))
    return undefined;
  return predecessors.find(
    (other) =>
      other.spec === null && !other.isLeftover && (other.foundSlot ?? spec.slot) === spec.slot,
  );
}

function mustEndFirst(ending: WorkerTask, next: WorkerTask): boolean {
  const [old, wanted] = [ending.spec, next.spec];
  // An unknown container may use anything.
  if (old === null || wanted === null) return true;
  if (writeSameData(old, wanted)) return true;
  // The manager counts the resources of a task until the task has ended.
  if (ending.assignment !== null)
    return isTerminal(ending.report.state) && useSameDevice(old, wanted);
  // The manager counts its port and memory as free. But if the engine cannot end the container, it
  // must not keep all other jobs from starting on this node.
  return ending.retries === 0 || old.job === wanted.job || useSameDevice(old, wanted);
}

/** Whether two containers of one node write to the same volume or path, unless it is `shared`. */
function writeSameData(a: ContainerSpec, b: ContainerSpec): boolean {
  const written = writtenData(a);
  return written.length > 0 && writtenData(b).some((name) => written.includes(name));
}
