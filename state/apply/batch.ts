import type { PlanAction } from "../command.ts";
import { type Job, retryVersion } from "../jobs/job.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Change, Tables } from "../tables/tables.ts";
import type { Task } from "../tasks/task.ts";
import { openRuns, runOfSlot, timetableKey } from "../services/timetable.ts";

/**
 * Stores the next revision of a timetable. Returns false if the timetable or its job has changed
 * since the scheduler read them. So a run begins once, even if two managers have planned it.
 */
export function putTimetable(
  tables: Tables,
  { timetable, jobIndex, message }: Extract<PlanAction, { kind: "timetable" }>,
  change: Change,
): boolean {
  const { job, service, revision } = timetable;
  if (tables.jobs.rows.get(job)?.modifiedIndex !== jobIndex) return false;
  const old = tables.timetables.rows.get(timetableKey(job, service));
  if (revision !== (old?.revision ?? 0) + 1) return false;
  tables.putTimetable(timetable, change, message);
  return true;
}

/** Returns the run and the deadline of a slot's next task. Null if no run needs the task. */
export function batchFields(
  tables: Tables,
  job: Job,
  service: ServiceSpec,
  slot: number,
  { timeMs }: Change,
): Pick<Task, "run" | "deadlineAtMs"> | null {
  const { name, schedule, deadlineMs } = service;
  if (schedule !== undefined) {
    const open = openRuns(tables.timetables.rows.get(timetableKey(job.name, name)));
    const run = runOfSlot(open, service, slot);
    if (run === undefined) return null;
    const deadline = deadlineMs === undefined ? {} : { deadlineAtMs: run.startedAtMs + deadlineMs };
    return { run: run.number, ...deadline };
  }
  if (deadlineMs === undefined) return {};
  // The replacement of a lost or rejected task gets no extra time.
  const previous = tables.tasks.ofSlot(job.name, name, slot).at(-1);
  const isSameWork =
    previous !== undefined &&
    previous.version >= retryVersion(job, name) &&
    previous.mustRestart !== true;
  const inheritedMs = isSameWork ? previous.deadlineAtMs : undefined;
  return { deadlineAtMs: inheritedMs ?? timeMs + deadlineMs };
}
