import { type Fault, fault, messageOf, OrchError } from "../../lib/errors.ts";
import type { TaskId } from "../../state/ids.ts";
import type { EngineStep } from "../engine.ts";

export function notCreated(task: TaskId): Fault {
  return fault(
    "engine-refused",
    `The folder of task ${task} on this node was removed or is damaged`,
    "",
    { task },
  );
}

export function stillRunning(task: TaskId, waitedMs: number): Fault {
  return fault(
    "engine-unavailable",
    `The processes of task ${task} are still running ${waitedMs / 1000} s after they were killed`,
    "Check the disks and network file systems that they use: one of them may not answer.",
  );
}

export function notStarted(folder: string): Fault {
  return fault(
    "engine-unavailable",
    `Cannot start a process: ${folder} is not writable, or the process cannot join its control group`,
    "Check whether the disk is full or read-only.",
  );
}

export function stepFault(step: EngineStep, error: unknown): Fault {
  if (error instanceof OrchError) return error.fault;
  return fault(
    "engine-unavailable",
    `The process driver cannot ${step.kind} the task: ${messageOf(error)}`,
    "Check the disk with the node's data folder.",
  );
}
