import type { Job } from "../../jobs/job.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { mayHaveBegun, startsOnce } from "../../tasks/one-start.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isTerminal, type Task } from "../../tasks/task.ts";
import { openRuns, timetableKey } from "../../services/timetable.ts";
import { withoutCode } from "../../tasks/report-code.ts";
import { predates } from "../../replay-rules.ts";

/** Whether the task has not ended, and no other task may do its work. False at feature level 1. */
export function isIrreplaceable(tables: Tables, task: Task): boolean {
  return (
    !predates(tables.cluster.featureLevel, "one-start") &&
    mayHaveBegun(task) &&
    !isTerminal(task.state)
  );
}

/** Keeps an irreplaceable task whose node went down, so that the node can still report on it. */
export function awaitOutcome(tables: Tables, task: Task, node: NodeRecord, change: Change): void {
  const message = `its outcome is unknown, because its node ${node.name} went down`;
  // The worker's next report differs from this message, so its return causes an event too.
  tables.putTask({ ...withoutCode(task), message, modifiedIndex: change.index }, change, message);
}

/** Whether the task goes on although its run has ended. Later runs may use its slot meanwhile. */
export function outlastsRun(tables: Tables, task: Task): boolean {
  if (task.run === undefined || !isIrreplaceable(tables, task)) return false;
  const timetable = tables.timetables.rows.get(timetableKey(task.job, task.service));
  return !openRuns(timetable).some(({ number }) => number === task.run);
}

/** Prepares a job for a change that does not ask to start its work without retries again. */
export function withoutSecondStarts({ cluster }: Tables, job: Job): Job {
  const once = job.spec.services.filter(startsOnce);
  if (predates(cluster.featureLevel, "one-start") || once.length === 0) return job;
  const kept = once.map(({ name }) => [name, job.serviceVersions[name] ?? 0] as const);
  return { ...job, retryVersions: { ...job.retryVersions, ...Object.fromEntries(kept) } };
}
