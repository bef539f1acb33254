import type { PlanAction } from "../command.ts";
import { same } from "../equal.ts";
import { slotName } from "../ids.ts";
import { PRIORITY_GAP, taskPriority } from "../jobs/priority.ts";
import type { Change, Tables } from "../tables/tables.ts";
import type { Task } from "../tasks/task.ts";
import { stopTask } from "./jobs.ts";

/** Sets or clears the claim of a pending task, and stops its victims. Returns whether it did. */
export function applyClaim(
  tables: Tables,
  task: Task,
  { claim, victims }: Extract<PlanAction, { kind: "claim" }>,
  change: Change,
): boolean {
  const { claim: before = null, ...rest } = { ...task, modifiedIndex: change.index };
  if (task.state !== "pending" || (same(before, claim) && victims.length === 0)) return false;
  if (claim === null) {
    tables.putTask(rest, change, "no longer claims a node");
    return true;
  }
  const priorityOf = (each: Task): number => taskPriority(tables.jobs.rows.get(each.job), each);
  const node = tables.nodes.rows.get(claim.node);
  const tasks = victims.flatMap((id) => tables.tasks.all.get(id) ?? []);
  if (node?.liveness !== "ready" || priorityOf(task) !== claim.priority) return false;
  if (tasks.some((each) => priorityOf(each) > claim.priority - PRIORITY_GAP)) return false;
  tables.putTask({ ...rest, claim }, change, `claims the room that becomes free on ${node.name}`);
  const by = slotName(task.job, task.service, task.slot);
  const preempted = { by, atMs: change.timeMs };
  for (const victim of tasks)
    stopTask(tables, { ...victim, preempted }, { code: "preempted", by }, change);
  return true;
}
