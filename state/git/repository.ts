import { plainRows, type TableDescriptor } from "../collections/table.ts";
import type { Clone } from "../data/clones.ts";
import type { DataOf } from "../schemas/data-of.ts";
import {
  branchSchema,
  type listingSchema,
  repositorySchema,
  type repositorySettingsSchema,
  type runSchema,
} from "../schemas/git/repository.ts";

export interface Repository extends DataOf<typeof repositorySchema> {}
export interface RepositorySettings extends DataOf<typeof repositorySettingsSchema> {}
export interface Listing extends DataOf<typeof listingSchema> {}
export interface Branch extends DataOf<typeof branchSchema> {}
export interface Run extends DataOf<typeof runSchema> {}

export const REPOSITORIES: TableDescriptor<string, Repository> = {
  name: "repositories",
  keyOf: ({ job }) => job,
  format: plainRows<Repository>(repositorySchema),
  hashedText: ({ job, revision, heads }) => `${job} ${revision} ${heads.length}`,
};

export const BRANCHES: TableDescriptor<string, Branch> = {
  name: "branches",
  keyOf: ({ job }) => job,
  format: plainRows<Branch>(branchSchema),
  hashedText: ({ job, runs }) =>
    `${job} ${runs.map(({ id, status, attempts }) => `${id} ${status} ${attempts}`).join()}`,
};

/** In the origin of a job that a builder has submitted. All builders count as one checkout. */
export const GIT_MACHINE = "git";
export const MAX_REPOSITORIES = 100;
/** How many runs a branch keeps, with their logs. */
export const MAX_RUNS = 5;
/** After so many attempts, a commit fails although nothing is known to be wrong with it. */
export const MAX_ATTEMPTS = 5;
/** The time for one attempt, with its checkout and its builds. */
export const ATTEMPT_MS = 3_600_000;

/** An index of the branches by their repository. */
export function repositoryOfBranch({ of }: Branch): readonly string[] {
  return [of];
}

/** Whether the run has yet to submit its job. */
export function isPending({ status }: Run): boolean {
  return status === "queued" || status === "building";
}

/** How the key of a preview's clone begins. No idempotency key of a user has a tab. */
export function cloneKeyOf({ index }: Pick<Branch, "index">): string {
  return `preview\t${index} `;
}

export function isPreview({ key }: Clone): boolean {
  return key.startsWith("preview\t");
}

/** Whether the cluster has made the clone for this branch. Any other one belongs to a user. */
export function ownsClone(branch: Branch, clone: Clone | undefined): boolean {
  return clone?.key.startsWith(cloneKeyOf(branch)) === true;
}
