import { type Fault, fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { datasetsOf } from "../../data/dataset.ts";
import { asksForBackup, wantsBackup } from "../../data/protection.ts";
import { type BackupTarget, isOpen, operationsWith } from "../../data/records.ts";
import { jobOfVolume } from "../../indexes.ts";
import { missingJob } from "../../jobs/missing-job.ts";
import { type Outcome, refused } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { failGaps, noSuchTarget, queueOrFail, scopeAround } from "./requests.ts";

/** Queues a backup of each dataset of one job. The schedule then saves the state. */
export function applyJobBackup(
  tables: Tables,
  { job, target: chosen }: CommandOf<"job-backup">,
  change: Change,
): Outcome {
  const state = tables.data;
  const found = state.jobs.get(job);
  if (found === undefined) return refused(missingJob(job, state.jobs));
  if (chosen !== null && !state.backupTargets.has(chosen)) return noSuchTarget(tables, chosen);
  const own = state.volumes.where(jobOfVolume, job);
  const plans = [...state.backupTargets.values()]
    .filter(({ name }) => name === (chosen ?? name))
    .map((row) => ({ row, wanted: own.filter((each) => wantsBackup(state, each, row.name)) }))
    .filter(({ row }) => own.some((each) => asksForBackup(state, each, row.name)));
  if (plans.length === 0) {
    const message = `Job "${job}" has no data for ${chosen ?? "a backup target"}`;
    const hint = "`orch volume ls` shows its data. An admin adds a target with `orch backup add`.";
    return refused(fault("not-found", message, hint, { job, target: chosen }));
  }
  const obstacle = plans.map(({ row }) => obstacleOf(tables, row, job, change)).find(Boolean);
  if (obstacle) return refused(obstacle);
  for (const { row, wanted } of plans) {
    failGaps(tables, { records: own, jobs: [found] }, row.name, change);
    for (const [record] of datasetsOf(state, wanted)) {
      const { name: volume, slot } = record;
      const request = { kind: "backup", volume, slot, target: row.name } as const;
      const scope = scopeAround(state, request, record);
      queueOrFail(tables, { request, isScheduled: false }, scope, null, change);
    }
  }
  return { kind: "done", changed: true, version: change.index };
}

function obstacleOf(
  { data }: Tables,
  { name, restoring, damage, everyMs, roundAtMs }: BackupTarget,
  job: string,
  { timeMs }: Change,
): Fault | null {
  // A new backup may rely on damaged files, and only a round checks them again.
  if (restoring || damage !== undefined) {
    const why = restoring ? "the restore from it is not complete" : "its repository is damaged";
    const hint = "`orch backup ls` tells an admin what to do.";
    return fault("conflict", `${name} takes no backup of one job, because ${why}`, hint);
  }
  // A due round goes first, because it needs an idle target and a job's backups could starve it.
  const isRoundDue = everyMs !== null && (roundAtMs === null || timeMs >= roundAtMs + everyMs);
  const isBusy = operationsWith(data, name).some(
    (each) => isOpen(each) && !each.isScheduled && each.volumes.some((one) => one.job === job),
  );
  if (!isRoundDue && !isBusy) return null;
  const message = `A backup to ${name} is ${isBusy ? "in progress" : "about to begin"}`;
  return fault("conflict", message, "Try again when it has ended.");
}
