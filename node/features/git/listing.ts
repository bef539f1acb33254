import { fault, OrchError } from "../../../lib/errors.ts";
import { isWatched } from "../../../state/apply/git/previews.ts";
import type { Listing, Repository } from "../../../state/git/repository.ts";
import { branchNameSchema, MAX_HEADS } from "../../../state/schemas/git/repository.ts";
import { type Access, withGit } from "./remote.ts";

const LISTING_MS = 20_000;

/** Asks the host for the branches that matter. Throws OrchError. */
export function listBranches(
  repository: Repository,
  access: Access,
  stop: AbortSignal,
): Promise<Listing> {
  const signal = AbortSignal.any([stop, AbortSignal.timeout(LISTING_MS)]);
  return withGit(access, signal, async (git, hostKeys) => {
    const known = repository.followed ?? repository.branch;
    const words = known === null ? ["--symref", "--", access.url] : ["--heads", "--", access.url];
    const output = await git(["ls-remote", ...words]);
    const followed = known ?? /^ref: refs\/heads\/(.+)\tHEAD$/m.exec(output)?.[1];
    if (!branchNameSchema.safeParse(followed).success || followed === undefined)
      throw failure("The repository has no default branch. Push one, or name it with --branch");
    const heads = [...output.matchAll(/^([\da-f]{40}|[\da-f]{64})\trefs\/heads\/(.+)$/gm)]
      .map(([, commit = "", branch = ""]) => ({ branch, commit }))
      .filter(({ branch }) => branchNameSchema.safeParse(branch).success)
      .filter(({ branch }) => isWatched(repository, followed, branch));
    if (heads.length > MAX_HEADS)
      throw failure(`More than ${MAX_HEADS} branches fit the pattern of the previews`);
    return { followed, heads, hostKeys: await hostKeys() };
  });
}

function failure(message: string): OrchError {
  return new OrchError(fault("invalid", message, ""));
}
