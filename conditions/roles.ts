import { advice, type Draft } from "./condition.ts";

/** A task that runs on a worker, although its service is only for full members. */
export interface Stray {
  readonly service: string;
  readonly task: string;
  readonly nodeName: string;
  /** Whether the cluster replaces it elsewhere by itself. */
  readonly isMoving: boolean;
}

export function strayDraft(job: string, { service, task, nodeName, isMoving }: Stray): Draft {
  const stays =
    "Its data or its kind keeps it there, and no new task starts there. `orch volume move` moves data to a full member";
  return {
    code: "on-worker",
    severity: "warning",
    summary: `${job}.${service} is only for full members, but runs on the worker ${nodeName}`,
    cause: `That machine has its secrets. ${isMoving ? "It moves when a full member has room" : stays}`,
    task,
    diagnosis: advice("See what keeps it there", "why", task),
  };
}
