import { RollingHash } from "../../../lib/bytes/rolling-hash.ts";
import type { Millis } from "../../../lib/millis.ts";
import { grantsPower, SITE_GRANT } from "../../access/grants.ts";
import { fitsPattern } from "../../tokens.ts";
import type { Branch, Listing, Repository } from "../../git/repository.ts";

/* Decides which branches have a preview, and what each is called and may do. */

const MAX_NAME_LENGTH = 63;
const SUFFIX_LENGTH = 6;

/** Whether a listing must have this branch. */
export function isWatched({ previews }: Repository, followed: string, branch: string): boolean {
  return branch === followed || (previews !== null && fitsPattern(previews.pattern, branch));
}

/** Returns the heads of a listing. One that has not moved keeps its time. */
export function datedHeads(old: Repository, listing: Listing, nowMs: Millis): Repository["heads"] {
  const known = new Map(old.heads.map((head) => [head.branch, head]));
  return listing.heads.map((head) => {
    const before = known.get(head.branch);
    return before?.commit === head.commit ? before : { ...head, seenAtMs: nowMs };
  });
}

/** The heads that get a preview. Those that have one keep it, and then the latest push counts. */
export function previewHeads(
  repository: Repository,
  branches: readonly Branch[],
  nowMs: Millis,
): Repository["heads"] {
  const { previews, followed, heads } = repository;
  if (previews === null || followed === null) return [];
  const rank = (name: string): number => Number(branches.some(({ branch }) => branch === name));
  return heads
    .filter(({ branch }) => branch !== followed && isWatched(repository, followed, branch))
    .filter(({ seenAtMs }) => nowMs < seenAtMs + previews.lifetimeMs)
    .toSorted((a, b) => rank(b.branch) - rank(a.branch) || b.seenAtMs - a.seenAtMs)
    .slice(0, previews.max);
}

export function hasExpired(
  { previews, heads }: Repository,
  { job, of, branch, runs }: Branch,
  nowMs: Millis,
): boolean {
  const pushedAtMs =
    heads.find((each) => each.branch === branch)?.seenAtMs ?? runs[0]?.queuedAtMs ?? 0;
  return job !== of && nowMs >= pushedAtMs + (previews?.lifetimeMs ?? 0);
}

/** Returns `JOB-BRANCH`, with a hash after it if that name is taken, too long or has no letter. */
export function previewName(
  job: string,
  branch: string,
  isTaken: (name: string) => boolean,
): string {
  const slug = branch
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, "-")
    .replaceAll(/^-|-$/g, "");
  let name = `${job}-${slug}`;
  const hash = new RollingHash();
  while (name.endsWith("-") || name.length > MAX_NAME_LENGTH || isTaken(name)) {
    hash.add(branch);
    const start = `${job}-${slug}`.slice(0, MAX_NAME_LENGTH - SUFFIX_LENGTH - 1);
    name = `${start.replace(/-$/, "")}-${hash.digest().slice(-SUFFIX_LENGTH)}`;
  }
  return name;
}

export function previewDomain({ previews }: Repository, { job, of }: Branch): string | null {
  const label = job.startsWith(`${of}-`) ? job.slice(of.length + 1) : job.slice(-SUFFIX_LENGTH);
  return previews?.domain && job !== of ? `${label}.${previews.domain}` : null;
}

/**
 * The grants of a branch's token. Whoever may push any branch writes a preview's file, so a preview
 * gets no grant that leads to the job's data, secrets or visitors, unless it is a clone.
 */
export function grantsOf(repository: Repository, branch: Branch): readonly string[] {
  if (branch.job === branch.of) return repository.grants;
  const inherited = repository.grants.filter(
    (grant) => grant.startsWith("image=") || (repository.previews?.isClone && grantsPower(grant)),
  );
  const domain = previewDomain(repository, branch);
  return [...inherited, SITE_GRANT, ...(domain === null ? [] : [`domain=${domain}`])];
}
