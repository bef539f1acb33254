import type { Job } from "./job.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { mayHaveSlot } from "../services/slots.ts";
import type { Task } from "../tasks/task.ts";

/** Whether a task was lost in its node's present downtime, and its slot should still run. */
export function mayStillServe(task: Task, node: NodeRecord, job: Job | undefined): boolean {
  if (task.state !== "lost" || task.desired === "stopped" || task.startedAtMs === null)
    return false;
  if (task.trial === "beside") return false;
  if (node.liveness !== "down" || task.modifiedIndex < node.livenessIndex) return false;
  if (job === undefined || job.stopped.includes(task.service)) return false;
  return job.spec.services.some(
    (service) => service.name === task.service && mayHaveSlot(service, task.slot),
  );
}
