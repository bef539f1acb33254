import { present } from "../../../lib/assert.ts";
import { backoffMs } from "../../../lib/backoff.ts";
import { fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { barePlan, isolationOf } from "../../data/clones.ts";
import { grantsOf, previewDomain } from "./previews.ts";
import {
  ATTEMPT_MS,
  type Branch,
  cloneKeyOf,
  isPending,
  MAX_ATTEMPTS,
  MAX_RUNS,
  ownsClone,
  type Repository,
  type Run,
} from "../../git/repository.ts";
import { jobOfVolume } from "../../indexes.ts";
import type { Deployment } from "../../jobs/job-history.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import { MAX_CAUSE_CHARACTERS } from "../../schemas/git/repository.ts";
import { blank, type Change, type Tables } from "../../tables/tables.ts";
import { tokenIdOf } from "../../tokens.ts";
import { noteFailedDeployment } from "../receivers.ts";
import { domainsOfJob } from "../../access/neighbours.ts";

/*
 * Each attempt has a token of its own, which ends with the attempt. So a builder that is late, or
 * was cut off, cannot submit its commit after a newer one or after a rollback.
 */

const RETRY_MS = { first: 2_000, longest: 300_000 } as const;

export function queueRun(
  tables: Tables,
  { job, of, branch }: Pick<Branch, "job" | "of" | "branch">,
  commit: string,
  { index, timeMs }: Change,
): void {
  const known = tables.branches.rows.get(job);
  if (known !== undefined) supersede(tables, known);
  const times = { id: index, queuedAtMs: timeMs, dueAtMs: timeMs };
  const none = { attempts: 0, node: null, token: null, version: null, cause: "", log: "" };
  const run: Run = { ...times, ...none, commit, branch, status: "queued", grants: [] };
  // A burst of pushes must not push out the logs of the commits that were built.
  // An attempt that has only asked for grants is no failure of the commit.
  const isKept = (each: Run): boolean =>
    !wasSkipped(each) && (each.commit !== commit || each.grants.length === 0);
  const kept = tables.branches.rows.get(job)?.runs.filter(isKept) ?? [];
  const runs = [run, ...kept].slice(0, MAX_RUNS);
  tables.branches.put({ job, of, branch, index: known?.index ?? index, runs });
}

function wasSkipped({ status, version }: Run): boolean {
  return status === "superseded" && version === null;
}

/** Ends the branch's run, unless that has submitted its job. */
export function supersede(tables: Tables, branch: Branch): void {
  const run = branch.runs.find(isPending);
  if (run !== undefined) update(tables, branch, run, { status: "superseded", token: null });
}

export function update(tables: Tables, { job }: Branch, run: Run, changes: Partial<Run>): void {
  const branch = present(tables.branches.rows.get(job), "the branch of a run");
  if (run.token !== null && changes.token !== undefined) tables.tokens.remove(run.token);
  const runs = branch.runs.map((each) => (each.id === run.id ? { ...each, ...changes } : each));
  tables.branches.put({ ...branch, runs });
}

/** Whether a job has this name, or has left data or a record of a clone under it. */
export function isNameTaken(tables: Tables, job: string): boolean {
  const clone = tables.clones.rows.get(job);
  return (
    tables.jobs.rows.has(job) ||
    tables.volumes.rows.hasAny(jobOfVolume, job) ||
    (clone !== undefined && clone.phase !== "gone")
  );
}

export function applyGitBegin(
  tables: Tables,
  { job, run: id, attempt, node, digest }: CommandOf<"git-begin">,
  change: Change,
): Outcome {
  const branch = tables.branches.rows.get(job);
  const run = branch?.runs.find((each) => each.id === id && isPending(each));
  if (branch === undefined || run?.attempts !== attempt - 1)
    return refused(fault("conflict", `The run of ${job} has changed`, ""));
  const repository = present(tables.repositories.rows.get(branch.of), "a branch's repository");
  const obstacle =
    attempt > MAX_ATTEMPTS
      ? `${MAX_ATTEMPTS} attempts were interrupted`
      : claimPreview(tables, repository, branch, change);
  if (obstacle !== null) {
    fail(tables, branch, run, { cause: obstacle }, change);
    return refused(fault("conflict", obstacle, ""));
  }
  const [token, dateMs] = [tokenIdOf(digest), change.timeMs + tables.cluster.dateOffsetMs];
  update(tables, branch, run, { status: "building", attempts: attempt, node, token });
  tables.tokens.put({
    id: token,
    name: `git-${job}`.slice(0, 63),
    digest,
    role: "deploy",
    jobs: [job],
    grants: grantsOf(repository, branch),
    createdBy: "the cluster",
    createdDateMs: dateMs,
    expiryDateMs: dateMs + ATTEMPT_MS,
    revokedIndex: null,
  });
  const message = `${titleOf(run)} is built on ${tables.nodes.rows.get(node)?.name ?? node}`;
  change.events.push({ ...blank(change, "job"), job, message });
  return CHANGED;
}

/** Isolates a preview before its job exists. Returns why it cannot have its name, or null. */
function claimPreview(
  tables: Tables,
  repository: Repository,
  branch: Branch,
  { index, timeMs }: Change,
): string | null {
  const { job: name, of } = branch;
  if (name === of) return null;
  const terms = {
    domain: previewDomain(repository, branch),
    allowed: repository.previews?.allowed ?? [],
  };
  // Whoever pushes a branch chooses its subdomain, and must not get another job's visitors by that.
  const domains = terms.domain === null ? [] : [terms.domain, terms.domain.replace(/^[^.]+/, "*")];
  if (tables.jobs.rows.where(domainsOfJob, ...domains).some((job) => job.name !== name))
    return `Another job serves ${terms.domain}`;
  const clone = isolationOf(tables.data, name);
  if (clone !== undefined && ownsClone(branch, clone)) {
    tables.clones.put({ ...clone, domain: terms.domain });
    return null;
  }
  if (isNameTaken(tables, name)) return `Another job has taken the name ${name}`;
  if (repository.previews?.isClone === true) return null;
  const plan = { ...barePlan({ name, of, purpose: "clone" }), ...terms, key: cloneKeyOf(branch) };
  const times = { index, createdAtMs: timeMs, phaseAtMs: timeMs, phaseIndex: index };
  tables.clones.put({ ...plan, ...times, phase: "done", failure: null });
  return null;
}

export function applyGitEnd(
  tables: Tables,
  { kind: _kind, job, run: id, attempt, failure, ...facts }: CommandOf<"git-end">,
  change: Change,
): Outcome {
  const branch = tables.branches.rows.get(job);
  const run = branch?.runs.find((each) => each.id === id && each.attempts === attempt);
  if (branch === undefined || run === undefined) return UNCHANGED;
  const ended = { ...facts, token: null };
  const { isTransient, ...why } = failure ?? { isTransient: false, cause: "No job was submitted" };
  // Once the job is submitted, only its deployment decides.
  if (run.status !== "building") update(tables, branch, run, ended);
  else if (!isTransient || attempt >= MAX_ATTEMPTS)
    fail(tables, branch, run, { ...ended, ...why }, change);
  else {
    const dueAtMs = change.timeMs + backoffMs(RETRY_MS.first, 2 * (attempt - 1), RETRY_MS.longest);
    update(tables, branch, run, { ...ended, cause: why.cause, status: "queued", dueAtMs });
  }
  return CHANGED;
}

function fail(
  tables: Tables,
  branch: Branch,
  run: Run,
  changes: Partial<Run> & Pick<Run, "cause">,
  change: Change,
): void {
  const [{ job }, { cause, grants = [] }] = [branch, changes];
  update(tables, branch, run, { ...changes, status: "failed", token: null });
  const message = `${titleOf(run)} was not deployed: ${cause}`;
  change.events.push({ ...blank(change, "job"), job, message });
  // `orch git add` learns from the first run which grants it must ask for.
  if (grants.length > 0 && branch.runs.every((each) => each.id === run.id || each.grants[0]))
    return;
  const told = { job, version: 0, code: "commit-failed", task: null };
  noteFailedDeployment(tables, { ...told, cause: `${titleOf(run)}: ${cause}` }, change);
}

function titleOf({ commit, branch }: Run): string {
  return `commit ${commit.slice(0, 8)} of ${branch}`;
}

/** Gives the runs that a deployment covers its outcome. Earlier ones never get one. */
export function noteOutcome(
  tables: Tables,
  job: string,
  { firstVersion, version, end }: Deployment,
): void {
  const branch = tables.branches.rows.get(job);
  if (branch === undefined) return;
  for (const [nth, run] of branch.runs.filter(({ status }) => status === "deploying").entries()) {
    const isCovered =
      nth === 0 && firstVersion <= (run.version ?? 0) && (run.version ?? 0) <= version;
    const cause = end?.failure?.cause.slice(0, MAX_CAUSE_CHARACTERS).toWellFormed();
    const task = end?.failure?.task;
    const status = cause === undefined ? "deployed" : "failed";
    update(
      tables,
      branch,
      run,
      isCovered ? { status, cause: cause ?? "", ...(task && { task }) } : { status: "superseded" },
    );
  }
}

/** A job that a user removes must not come back with the next push. */
export function pauseRepository(tables: Tables, job: string, { index }: Change): void {
  const [repository, branch] = [tables.repositories.rows.get(job), tables.branches.rows.get(job)];
  if (repository !== undefined)
    tables.repositories.put({ ...repository, pause: "removed", revision: index });
  if (branch === undefined) return;
  for (const run of branch.runs.filter((each) => isPending(each) || each.status === "deploying"))
    update(tables, branch, run, { status: "superseded", token: null });
}
