import { plain } from "../../../lib/plain.ts";
import type { CommandOf } from "../../command.ts";
import { CHANGED, type Outcome, UNCHANGED } from "../../outcome.ts";
import { slotName } from "../../ids.ts";
import { blank, type Change, type Tables } from "../../tables/tables.ts";

/** Leaves an event of a user who runs a command in a task, copies its files or connects to it. */
export function applyTaskEnter(
  tables: Tables,
  { task: id, how }: CommandOf<"task-enter">,
  change: Change,
): Outcome {
  const task = tables.tasks.all.get(id);
  if (task === undefined) return UNCHANGED;
  const { job, service, node } = task;
  const where = { job, service, slot: slotName(job, service, task.slot), task: id, node };
  change.events.push({ ...blank(change, "task"), ...where, message: plain(how).slice(0, 300) });
  return CHANGED;
}
