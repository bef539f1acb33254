import { fault, orNull } from "../../lib/errors.ts";
import { parseJson } from "../../lib/json.ts";
import { grantFault } from "../access/grants.ts";
import type { CommandOf } from "../command.ts";
import { isolationOf } from "../data/clones.ts";
import { datedHeads, hasExpired, previewHeads, previewName } from "./git/previews.ts";
import {
  type Branch,
  MAX_REPOSITORIES,
  ownsClone,
  type Repository,
  type RepositorySettings,
  repositoryOfBranch,
} from "../git/repository.ts";
import { jobSecretName, readJobSecretName } from "../names.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../outcome.ts";
import { SETTINGS_LABEL } from "../receivers.ts";
import { repositorySettingsSchema } from "../schemas/git/repository.ts";
import { blank, type Change, type Tables } from "../tables/tables.ts";
import { beginRemoval, CANCELLED } from "./clones/steps.ts";
import { isNameTaken, queueRun, supersede } from "./git/runs.ts";
import { applyCloneAllow } from "./clones/requests.ts";

/** Applies a command for a secret. If that has a repository's credentials, the record follows. */
export function withRepository(
  tables: Tables,
  command: CommandOf<"secret-put" | "secret-restore" | "secret-remove">,
  change: Change,
  apply: () => Outcome,
): Outcome {
  const { kind, job } = readJobSecretName(command.name) ?? {};
  if (kind !== "git" || job === undefined) return apply();
  const old = tables.repositories.rows.get(job);
  if (command.kind === "secret-remove") {
    if (old === undefined) return notFollowed(job);
    const outcome = apply();
    if (outcome.kind === "refused") return outcome;
    for (const branch of branchesOf(tables, job)) removeBranch(tables, branch, change);
    tables.repositories.remove(job);
    return outcome;
  }
  const label = orNull(() => parseJson(command.labels?.[SETTINGS_LABEL] ?? ""));
  const settings = repositorySettingsSchema.safeParse(label).data;
  if (settings === undefined)
    return refused(fault("invalid", `${command.name} has no settings`, "Use `orch git add`."));
  const wrong = settings.grants.map((each) => grantFault(each)).find((each) => each !== null);
  if (wrong !== undefined) return refused(wrong);
  const branch = tables.branches.rows.get(job);
  if (branch !== undefined && branch.of !== job)
    return refused(fault("conflict", `Job "${job}" is a preview of ${branch.of}`, "", { job }));
  if (old === undefined && tables.repositories.rows.size >= MAX_REPOSITORIES) {
    const message = `A cluster follows at most ${MAX_REPOSITORIES} repositories`;
    return refused(fault("too-large", message, "Remove one with `orch git rm`."));
  }
  const outcome = apply();
  if (outcome.kind === "refused") return outcome;
  // The tokens of running attempts have the old grants.
  for (const each of branchesOf(tables, job)) {
    supersede(tables, each);
    if (old !== undefined) passOnPermissions(tables, each, [old, settings], change);
  }
  const { heads = [], hostKeys = "" } = old?.url === settings.url ? old : {};
  // A restored cluster must not deploy a job before it has got that job's data back.
  const pause = command.kind === "secret-restore" ? "restored" : null;
  const fresh = { revision: change.index, pause, failure: null, followed: null } as const;
  tables.repositories.put({ ...settings, ...fresh, job, heads, hostKeys });
  return outcome;
}

/** Gives a preview the change of `--preview-allow`. One that cannot lose a permission goes. */
function passOnPermissions(
  tables: Tables,
  branch: Branch,
  settings: readonly [before: RepositorySettings, after: RepositorySettings],
  change: Change,
): void {
  const [{ job }, clone] = [branch, isolationOf(tables.data, branch.job)];
  const [before = [], after = []] = settings.map(({ previews }) => previews?.allowed);
  if (clone === undefined || !ownsClone(branch, clone)) return;
  const [lost, gained] = [
    new Set(before).difference(new Set(after)),
    new Set(after).difference(new Set(before)),
  ];
  const allow = (permissions: typeof lost, isAllowed: boolean): Outcome =>
    applyCloneAllow(
      tables,
      { kind: "clone-allow", job, permissions: [...permissions], isAllowed },
      change,
    );
  if (!tables.jobs.rows.has(job)) return tables.clones.put({ ...clone, allowed: after });
  if (gained.size > 0) allow(gained, true);
  if (lost.size > 0 && allow(lost, false).kind === "refused") removeBranch(tables, branch, change);
}

function notFollowed(job: string): Outcome {
  const hint = "`orch git ls` lists the jobs that do.";
  return refused(
    fault("not-found", `Job "${job}" follows no repository`, hint, { job, repository: null }),
  );
}

function branchesOf(tables: Tables, job: string): readonly Branch[] {
  return tables.branches.rows.where(repositoryOfBranch, job);
}

/** Without a successful listing, nothing is deployed, and a preview goes only when it expires. */
export function applyGitListing(
  tables: Tables,
  { job, revision, listing, failure }: CommandOf<"git-listing">,
  change: Change,
): Outcome {
  const old = tables.repositories.rows.get(job);
  if (old?.revision !== revision) return UNCHANGED;
  const found = listing &&
    old.pause === null && { ...listing, heads: datedHeads(old, listing, change.timeMs) };
  const repository = { ...old, ...found, failure, revision: change.index };
  tables.repositories.put(repository);
  const previews = branchesOf(tables, job).filter((each) => each.job !== job);
  if (!found) {
    for (const each of previews)
      if (hasExpired(old, each, change.timeMs)) removeBranch(tables, each, change);
    return CHANGED;
  }
  const wanted = previewHeads(repository, previews, change.timeMs);
  for (const preview of previews)
    if (wanted.every(({ branch }) => branch !== preview.branch))
      removeBranch(tables, preview, change);
  const own = found.heads.filter(({ branch }) => branch === found.followed);
  for (const { branch, commit } of [...own, ...wanted]) {
    const name =
      branch === found.followed
        ? job
        : (previews.find((each) => each.branch === branch)?.job ??
          previewName(job, branch, (each) => isNameTaken(tables, each) || hasRecord(tables, each)));
    const { runs: [last] = [], isHeld = false } = tables.branches.rows.get(name) ?? {};
    // `orch git add` deploys its job, and its new settings may mend a preview.
    const isRetried = old.followed === null && (name === job || last?.status !== "deployed");
    if (last?.commit !== commit || (isRetried && !isHeld))
      queueRun(tables, { job: name, of: job, branch }, commit, change);
  }
  return CHANGED;
}

function hasRecord({ branches, repositories, secrets }: Tables, job: string): boolean {
  return (
    branches.rows.has(job) ||
    repositories.rows.has(job) ||
    secrets.rows.has(jobSecretName("env", job))
  );
}

/** A preview goes with its data and its variables. The followed job stays. */
function removeBranch(tables: Tables, branch: Branch, change: Change): void {
  const { job, of } = branch;
  supersede(tables, branch);
  tables.branches.remove(job);
  const clone = isolationOf(tables.data, job);
  if (clone === undefined || !ownsClone(branch, clone)) return;
  if (clone.phase !== "stop" && clone.phase !== "remove")
    beginRemoval(tables, clone, clone.phase === "done" ? null : CANCELLED, change);
  const message = `its preview ${job} of the branch ${branch.branch} is removed`;
  change.events.push({ ...blank(change, "job"), job: of, message });
}

export function applyGitDeploy(
  tables: Tables,
  { job }: CommandOf<"git-deploy">,
  change: Change,
): Outcome {
  const branch = tables.branches.rows.get(job);
  const old = tables.repositories.rows.get(branch?.of ?? job);
  if (old === undefined) return notFollowed(job);
  if (old.pause !== null && old.job === job) resume(tables, old, change);
  const head = old.heads.find((each) => each.branch === branch?.branch);
  if (branch !== undefined && head !== undefined) queueRun(tables, branch, head.commit, change);
  return CHANGED;
}

/** The heads may be old by now, so nothing is built before the next listing. */
function resume(tables: Tables, repository: Repository, { index }: Change): void {
  tables.repositories.put({ ...repository, pause: null, followed: null, revision: index });
}
