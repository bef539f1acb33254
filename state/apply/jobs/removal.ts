import { jobOfVolume } from "../../indexes.ts";
import { fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { applyJobStop } from "./jobs.ts";
import { dropCapture, noteAbandoned } from "../data/kept-data.ts";
import { wayBackFault } from "../../data/before-mirror.ts";
import { missingJob } from "../../jobs/missing-job.ts";
import { pauseRepository } from "../git/runs.ts";

/** A user may go back to Compose next, which the cluster's own removals never lead to. */
export function applyAskedRemoval(
  tables: Tables,
  command: CommandOf<"job-remove">,
  change: Change,
): Outcome {
  const refusal = command.ignoresCompose ? null : wayBackFault(tables.data, command.job);
  return refusal === null ? applyJobRemove(tables, command, change) : refused(refusal);
}

/**
 * Begins to remove a job. The scheduler forgets its tasks as they end, and the job disappears with
 * the last of them. So no entry has to remove thousands of tasks, and the job's name stays taken
 * while a task may still run. The records of its volumes stay.
 */
export function applyJobRemove(
  tables: Tables,
  { job: name, force }: CommandOf<"job-remove">,
  change: Change,
): Outcome {
  const job = tables.jobs.rows.get(name);
  if (job === undefined) return refused(missingJob(name, tables.jobs.rows));
  if (job.removing) return UNCHANGED;
  if (job.stopped.length < job.spec.services.length) {
    if (!force) {
      const message = `Job "${name}" was not stopped, so it was not removed`;
      const hint = `Run \`orch stop ${name}\` first, or \`orch job rm --force ${name}\` to do both.`;
      return refused(fault("conflict", message, hint, { job: name }));
    }
    // A plan may have events of other jobs already.
    const first = change.events.length;
    applyJobStop(tables, { kind: "job-stop", job: name, service: null }, change);
    // For the clients of the Docker API, the services are not scaled to 0 first.
    const stop = change.events[first];
    if (stop !== undefined) change.events[first] = { ...stop, swarm: [] };
  }
  pauseRepository(tables, name, change);
  const stopped = tables.jobs.rows.get(name) ?? job;
  const next = { ...stopped, removing: true, updatedAtMs: change.timeMs };
  tables.putJob({ ...next, modifiedIndex: change.index }, change, null, "is being removed");
  finishRemoval(tables, name, change);
  return CHANGED;
}

/** Removes the record of a job that is being removed, if it has no tasks left. */
export function finishRemoval(tables: Tables, name: string, change: Change): void {
  const job = tables.jobs.rows.get(name);
  if (job?.removing === true && tables.tasks.services(name).size === 0) {
    tables.removeJob(job, change);
    for (const record of tables.volumes.rows.where(jobOfVolume, name))
      if (record.anonymous !== undefined) {
        dropCapture(tables, record, change);
        // The engine keeps an unlisted volume, but a mirror set without records is deleted.
        if (record.mirrorSet !== undefined) noteAbandoned(tables, record, change.timeMs);
        tables.removeVolume(record, change, null);
      }
  }
}
