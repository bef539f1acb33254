import { repositoryProblem } from "../../../conditions/repositories.ts";
import type { DeploymentEntry, RepositoryView } from "../../../contract/git.ts";
import { fault } from "../../../lib/errors.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { previewDomain, previewHeads } from "../../../state/apply/git/previews.ts";
import { MAX_HEADS } from "../../../state/schemas/git/repository.ts";
import { repositoryOfBranch, type Run } from "../../../state/git/repository.ts";
import { canBuild } from "../../../scheduler/git-work.ts";
import type { JobVersion } from "../../../state/jobs/job-history.ts";
import { noSuchJob, ok, type QueryResult } from "./answer.ts";
import { dateOf } from "./date.ts";
import type { Query } from "../request.ts";

export function listRepositories(state: ClusterState, nowMs: Millis): readonly RepositoryView[] {
  return byJob([...state.repositories.values()]).map((repository) => {
    const { job, url, files, builder, grants, previews, followed } = repository;
    const branches = byJob(state.branches.where(repositoryOfBranch, job));
    const unlimited = { ...repository, previews: previews && { ...previews, max: MAX_HEADS } };
    return {
      job,
      url,
      branch: followed ?? repository.branch,
      files,
      builder,
      grants,
      previews,
      isListed: followed !== null,
      problem: repositoryProblem(repository),
      branches: branches.flatMap((each) =>
        each.runs.slice(0, 1).map((run) => ({
          job: each.job,
          branch: each.branch,
          domain: previewDomain(repository, each),
          last: entryOfRun(state, each.job, run),
          isHeld: each.isHeld === true,
        })),
      ),
      waiting: previewHeads(unlimited, branches, nowMs)
        .map(({ branch }) => branch)
        .filter((name) => branches.every(({ branch }) => branch !== name)),
    };
  });
}

function byJob<Row extends { readonly job: string }>(rows: readonly Row[]): readonly Row[] {
  return rows.toSorted((a, b) => (a.job < b.job ? -1 : 1));
}

export function listDeployments(state: ClusterState, job: string | null): QueryResult {
  if (job !== null) {
    const entries = entriesOf(state, job);
    return entries.length === 0 ? noSuchJob(state, job) : ok(entries);
  }
  const jobs = state.jobs
    .values()
    .filter(({ spec, verifies }) => spec.services[0]?.oneOff === undefined && !verifies)
    .map(({ name }) => name);
  const names = new Set([...jobs, ...state.branches.keys()]);
  return ok(byJob([...names].flatMap((name) => entriesOf(state, name, 1).slice(0, 1))));
}

/** The newest comes first. A run stands for the version that it has made. */
function entriesOf(state: ClusterState, job: string, most = Infinity): readonly DeploymentEntry[] {
  const runs = state.branches.get(job)?.runs ?? [];
  const isOfRun = ({ version, stamp }: JobVersion): boolean =>
    runs.some((run) => run.version === version && run.commit === stamp?.commit?.hash);
  return [
    ...runs.map((run) => entryOfRun(state, job, run)),
    ...state
      .versionsOf(job)
      .slice(-most)
      .filter((each) => !isOfRun(each))
      .toReversed()
      .map((each) => entryOfVersion(state, job, each)),
  ].toSorted((a, b) => Number(a.time < b.time) - Number(a.time > b.time));
}

function entryOfVersion(state: ClusterState, job: string, entry: JobVersion): DeploymentEntry {
  const { version, stamp = {}, by = null, hasFailed, createdAtMs } = entry;
  const deployment = state.deploymentOf(job);
  const end = deployment?.version === version ? deployment.end : undefined;
  const isFailed = end ? end.failure !== null : hasFailed;
  return {
    job,
    version,
    status: end === null ? "deploying" : isFailed ? "failed" : "deployed",
    commit: stamp.commit?.hash ?? null,
    isDirty: stamp.commit?.isDirty ?? false,
    branch: stamp.release?.branch ?? null,
    subject: stamp.release?.subject ?? null,
    sender: stamp.sender ?? null,
    by,
    time: dateOf(createdAtMs, state),
    cause: end?.failure?.cause ?? entry.cause,
    run: null,
    grants: [],
  };
}

function entryOfRun(state: ClusterState, job: string, run: Run): DeploymentEntry {
  const { version, status, commit, branch = null, subject = null, author = null, grants } = run;
  const about = { job, version, status, commit, isDirty: false, branch, subject, grants };
  const time = dateOf(run.queuedAtMs, state);
  return { ...about, sender: author, by: "git", time, cause: causeOf(state, run), run: run.id };
}

function causeOf(state: ClusterState, { status, cause, node }: Run): string {
  if (status === "building") return `on ${(node && state.nodes.get(node)?.name) ?? node}`;
  if (status !== "queued" || state.nodes.values().some(canBuild)) return cause;
  return "no full member has Docker";
}

export function runLog(
  state: ClusterState,
  query: Extract<Query, { kind: "run-log" }>,
): QueryResult {
  const { job, commit } = query;
  const run = state.branches
    .get(job)
    ?.runs.find(
      (each) => each.commit.startsWith(commit ?? "") && each.id === (query.run ?? each.id),
    );
  if (run !== undefined)
    return ok({ ...entryOfRun(state, job, run), log: run.log, task: run.task ?? null });
  const message = `The cluster has no build log of ${commit === null ? "" : `commit ${commit} of `}job "${job}"`;
  const hint = "It keeps the last logs of a job that follows a branch. See `orch job deployments`.";
  return { kind: "refused", fault: fault("not-found", message, hint, { job, commit }) };
}
