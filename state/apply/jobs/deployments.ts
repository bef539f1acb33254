import { same } from "../../equal.ts";
import type { Only } from "../../services/chosen.ts";
import type { Job } from "../../jobs/job.ts";
import type { Command, CommandOf } from "../../command.ts";
import { CHANGED, type Outcome, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { noteFailedDeployment, noteSuccess } from "../receivers.ts";
import { noteOutcome } from "../git/runs.ts";
import type { JobVersion } from "../../jobs/job-history.ts";
import { isVerification } from "../../data/clones.ts";
import { predates } from "../../replay-rules.ts";

const DEPLOYING: ReadonlySet<Command["kind"]> = new Set([
  "job-put",
  "job-restore",
  "job-start",
  "job-scale",
  "job-restart",
  "job-rollback",
  "job-promote",
  "service-put",
  "service-remove",
  "service-rollback",
]);

/** Returns the name of the job that the command asks to run. Null for other commands. */
export function deployedJob(command: Command): string | null {
  if (!DEPLOYING.has(command.kind)) return null;
  return "job" in command ? command.job : "spec" in command ? command.spec.name : null;
}

/**
 * Begins a deployment if the command, which was just done, asks for a job to run. It does so even
 * if nothing has changed, because the user wants to know whether the job works now.
 */
export function beginDeployment(tables: Tables, command: Command, change: Change): void {
  const name = deployedJob(command);
  if (predates(tables.cluster.featureLevel, "deployments") || name === null) return;
  const job = tables.jobs.rows.get(name);
  // A one-off command has its exit code instead.
  if (job?.spec.services[0]?.oneOff !== undefined) return;
  if (job === undefined || job.stopped.length === job.spec.services.length) return;
  const isNew = command.kind !== "job-promote" && job.modifiedIndex === change.index;
  begin(tables, job, isNew, change, tables.cluster.featureLevel < 5 ? undefined : onlyOf(command));
}

/** The clients of the Docker API expect that only health checks judge a service. */
function onlyOf(command: Command): Only {
  if (command.kind.startsWith("service-")) return [];
  return command.kind === "job-put" ? command.only : undefined;
}

/** Begins a deployment of the version that the job has already, or has just got (`isNew`). */
export function checkAgain(tables: Tables, job: Job, change: Change, isNew = false): void {
  begin(tables, job, isNew, change);
}

function begin(tables: Tables, job: Job, isNew: boolean, change: Change, only?: Only): void {
  const [{ version }, last] = [job, tables.history.rows.get(job.name)?.deployment];
  // The sender of an open deployment still waits for its outcome, so the checked services add up.
  const open = last?.end === null ? last.only : [];
  const checked = only && open && { only: [...new Set([...open, ...only])] };
  if (last?.end === null && last.version === version) {
    const { only: _narrower, ...rest } = last;
    if (!same(checked?.only, last.only))
      tables.putDeployment(job.name, { ...rest, ...checked }, change, null);
    return;
  }
  // A version in between is an automatic rollback, so the last deployment has failed.
  const takesOver = isNew && last?.end === null && last.version === version - 1;
  const firstVersion = takesOver ? last.firstVersion : version;
  const next = {
    index: change.index,
    version,
    firstVersion,
    startedAtMs: change.timeMs,
    ...checked,
    end: null,
  };
  tables.putDeployment(
    job.name,
    next,
    change,
    isNew ? null : `version ${version} is checked again`,
  );
}

/** Records the manager's judgement, unless the job has changed since. */
export function endDeployment(
  tables: Tables,
  { job, index, jobIndex, failure }: CommandOf<"deployment-end">,
  change: Change,
): Outcome {
  const open = tables.history.rows.get(job)?.deployment;
  if (open?.index !== index || open.end !== null) return UNCHANGED;
  if (tables.jobs.rows.get(job)?.modifiedIndex !== jobIndex) return UNCHANGED;
  // No rollout notices a program that does not answer its route, and no rollback may choose it.
  // If it was only slow, a later success takes the mark back.
  const isNew = tables.history.of(job).at(-1)?.createdAtMs === open.startedAtMs;
  if (failure === null || (isNew && failure.routeCode?.startsWith("route-") === true))
    tables.history.mark(job, open.version, open.version, failure !== null);
  if (failure !== null && failure.code !== "stopped" && !isVerification(tables.data, job))
    noteFailedDeployment(tables, { ...failure, job, version: open.version }, change);
  const result = failure === null ? "succeeded" : `failed: ${failure.cause}`;
  const message = `the deployment of version ${open.version} has ${result}`;
  const ended = { ...open, end: { atMs: change.timeMs, failure } };
  tables.putDeployment(job, ended, change, message);
  noteOutcome(tables, job, ended);
  const last = tables.history.of(job).at(-1);
  if (failure === null && isNew && last !== undefined && !isVerification(tables.data, job))
    noteSuccess(tables, successLine(job, last), change);
  return CHANGED;
}

function successLine(job: string, { version, cause, stamp = {}, by }: JobVersion): string {
  const { commit, release, sender = by } = stamp;
  const code = commit && [`commit ${commit.hash.slice(0, 8)}`, release?.branch, release?.subject];
  const about = [cause, ...(code ?? []), sender && `by ${sender}`].filter(Boolean).join(", ");
  return `${job} runs version ${version} (${about})`;
}
