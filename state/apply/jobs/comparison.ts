import { plain } from "../../../lib/plain.ts";
import type { CommandOf } from "../../command.ts";
import { type Comparison, openComparisons } from "../../data/comparisons.ts";
import { baselinesOf, laterWriters } from "../../job-snapshots/conversion.ts";
import type { Job } from "../../jobs/job.ts";
import { serviceNamed } from "../../jobs/service-index.ts";
import { CHANGED, type Outcome } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isTerminal } from "../../tasks/task.ts";
import { stopTask } from "../stop-task.ts";
import { fromHistory, rollbackScope, updatedFrom } from "./rollback-scope.ts";
import { type Incident, rollBack } from "./rollback.ts";

/* Lets a failed update go back only if it has not converted data. See decision 0147. */

/** How long the nodes may compare, beyond the stop of the tasks. */
const COMPARISON_MS = 60_000;

/**
 * Stores `job`, whose failed updates are paused, and lets its data be compared. Returns false and
 * changes nothing if no data is at stake. `isFinal`: the failed tasks are stopped first, because a
 * program may write its new format only when it ends.
 */
export function holdRollback(
  tables: Tables,
  job: Job,
  { failure, cause, failed }: Incident,
  change: Change,
  isFinal = false,
): boolean {
  const writers = [...rollbackScope(tables, job, cause, failed).values()].flatMap(({ spec }) =>
    laterWriters(tables.data, job, spec).map((task) => ({ task, spec })),
  );
  const all = writers.flatMap(({ task, spec }) =>
    baselinesOf(tables.data, tables.history.of(job.name), task, spec),
  );
  // Replicas that share their data need one comparison.
  const baselines = [...new Map(all.map((each) => [JSON.stringify(each), each])).values()];
  if (baselines.length === 0) return false;
  const names = failed.map(({ spec, version }) => ({ service: spec.name, version }));
  const unsaved = baselines.find((each) => typeof each === "string");
  if (unsaved !== undefined) {
    stayPaused(tables, job, names, `no snapshot shows whether ${unsaved} was converted`, change);
    return true;
  }
  const running = writers.map(({ task }) => task).filter(({ state }) => !isTerminal(state));
  const stopping = isFinal ? running : [];
  for (const task of stopping)
    stopTask(tables, { ...task, mustRestart: true }, "its update has failed", change);
  const graceMs = Math.max(0, ...stopping.map(({ spec }) => spec.stopGraceMs));
  const comparison: Comparison = {
    version: job.version,
    untilMs: change.timeMs + graceMs + COMPARISON_MS,
    isFinal: isFinal || running.length === 0,
    stopping: stopping.map(({ id }) => id),
    failure,
    failed: names,
    open: baselines.flatMap((each, at) =>
      typeof each === "string" ? [] : { ...each, id: `compare ${change.index} ${job.name} ${at}` },
    ),
  };
  // This reason stays if another version of the job makes the comparison void.
  const next = withReason(job, names, "the job has changed while its data was compared");
  const message = isFinal
    ? null
    : "an update has failed, so its data is compared with the snapshot";
  tables.putJob({ ...next, comparison, modifiedIndex: change.index }, change, null, message);
  return true;
}

/** Takes a node's answer to a comparison. Returns null for the result of any other order. */
export function applyComparison(
  tables: Tables,
  { node, order, result }: CommandOf<"data-result">,
  change: Change,
): Outcome | null {
  for (const { job, ...comparison } of openComparisons(tables.data)) {
    const answered = comparison.open.find((each) => each.id === order && each.node === node);
    if (answered === undefined) continue;
    const { name: volume, isServer } = answered;
    const file = result.rewritten ?? (isServer ? undefined : result.added);
    const reason =
      result.failure !== undefined
        ? `${volume} could not be compared with its snapshot. ${result.failure.message}`
        : file !== undefined && `the new image has written ${file} in ${volume}`;
    const open = comparison.open.filter((each) => each !== answered);
    if (reason) stayPaused(tables, job, comparison.failed, plain(reason), change);
    else if (open.length === 0) goBack(tables, job, comparison, change);
    else tables.putJob({ ...job, comparison: { ...comparison, open } }, change, null, null);
    return CHANGED;
  }
  return null;
}

function goBack(tables: Tables, old: Job, comparison: Comparison, change: Change): void {
  const [job, { failure, isFinal }] = [withReason(old, comparison.failed, null), comparison];
  const cause = serviceNamed(job.spec, failure.step ?? failure.service);
  const failed = comparison.failed.flatMap(({ service: name, version }) => {
    const service = serviceNamed(job.spec, name);
    return updatedFrom(job, name) ?? (service && fromHistory(tables, job, service, version)) ?? [];
  });
  const incident = cause && { failure, cause, failed };
  if (incident && !isFinal && holdRollback(tables, job, incident, change, true)) return;
  if (incident && rollBack(tables, job, incident, change)) return;
  const message = "the update is paused, because the earlier version no longer fits the job";
  tables.putJob({ ...job, modifiedIndex: change.index }, change, null, message);
}

function stayPaused(
  tables: Tables,
  job: Job,
  failed: Comparison["failed"],
  reason: string,
  change: Change,
): void {
  const next = { ...withReason(job, failed, reason), modifiedIndex: change.index };
  tables.putJob(next, change, null, `the update is paused, because ${reason}`);
}

/** Returns the job without its comparison, and says why the failed updates do not go back. */
function withReason(
  { comparison: _ended, ...job }: Job,
  failed: Comparison["failed"],
  reason: string | null,
): Job {
  const rollouts = job.rollouts?.map((rollout) => {
    if (rollout.state !== "paused" || !failed.some(({ service }) => service === rollout.service))
      return rollout;
    const { conversion: _earlier, ...rest } = rollout;
    return reason === null ? rest : { ...rest, conversion: reason };
  });
  return { ...job, ...(rollouts && { rollouts }) };
}
