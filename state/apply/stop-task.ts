import { isFailing } from "../data/provenance.ts";
import type { TaskMessage } from "../tasks/reason.ts";
import type { Change, Tables } from "../tables/tables.ts";
import { isTerminal, type Task } from "../tasks/task.ts";
import { predates } from "../replay-rules.ts";

/** Tells a task to stop. A pending task ends at once. Returns whether this changed anything. */
export function stopTask(tables: Tables, task: Task, reason: TaskMessage, change: Change): boolean {
  if (isTerminal(task.state) || task.desired === "stopped") return false;
  const isWitness =
    task.spec.dependsOn.length > 0 && !predates(tables.cluster.featureLevel, "lineage");
  const evidence = isWitness && isFailing(task, change.timeMs) && ({ wasFailing: true } as const);
  const told: Task = { ...task, ...evidence, desired: "stopped", modifiedIndex: change.index };
  if (task.state !== "pending") {
    tables.putTask(told, change, typeof reason === "string" ? `told to stop: ${reason}` : reason);
    return true;
  }
  const ended: Task = {
    ...told,
    state: "stopped",
    message: reason,
    finishedAtMs: change.timeMs,
  };
  tables.putTask(ended, change, reason);
  return true;
}
