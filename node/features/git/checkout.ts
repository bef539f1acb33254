import { existsSync } from "node:fs";
import { mkdir, rm, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { CommitFacts } from "../../../contract/runner.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { plain } from "../../../lib/plain.ts";
import { type Access, type Git, withGit } from "./remote.ts";

const SHA_1_LENGTH = 40;

/**
 * Makes `folder` a checkout of the commit, with its submodules and its large files, and nothing
 * else. Only what the folder lacks is fetched, and no history. Throws OrchError.
 */
export function checkOut(
  folder: string,
  { branch, commit }: Readonly<Record<"branch" | "commit", string>>,
  access: Access,
  signal: AbortSignal,
): Promise<CommitFacts> {
  return withGit(access, signal, async (anywhere) => {
    const git: Git = (words) => anywhere(words, folder);
    // A git that was killed leaves locks and half a tree, so such a folder is made anew.
    const mark = join(folder, ".git", "orch-whole");
    await rm(existsSync(mark) ? mark : folder, { recursive: true, force: true });
    await mkdir(folder, { recursive: true, mode: 0o755 });
    const format = commit.length === SHA_1_LENGTH ? "sha1" : "sha256";
    await git(["init", "--quiet", `--object-format=${format}`]);
    await git(["config", "remote.origin.url", access.url]);
    // Not every host gives out a commit by its hash.
    await git([
      "fetch",
      "--quiet",
      "--depth=1",
      "--no-tags",
      "origin",
      `+refs/heads/${branch}:refs/tip`,
    ]);
    if ((await git(["rev-parse", "refs/tip"])).trim() !== commit) {
      await writeFile(mark, "");
      throw new OrchError(fault("version-mismatch", `The branch ${branch} has moved on`, ""));
    }
    await git(["checkout", "--quiet", "--force", "--detach", commit]);
    await git(["clean", "-ffdxq"]);
    if (existsSync(join(folder, ".gitmodules"))) await fetchSubmodules(git);
    if ((await git(["ls-files", "--recurse-submodules", "--", ":(attr:filter=lfs)"])) !== "")
      await fetchLargeFiles(git);
    await writeFile(mark, "");
    await utimes(folder, new Date(), new Date());
    const [subject, author] = (await git(["log", "-1", "--format=%s%x00%an"]))
      .split("\0")
      .map((part) => plain(part).trim().slice(0, 120).toWellFormed());
    return { ...(subject && { subject }), ...(author && { author }) };
  });
}

async function fetchSubmodules(git: Git): Promise<void> {
  await git(["submodule", "sync", "--quiet", "--recursive"]);
  await git([
    "submodule",
    "update",
    "--quiet",
    "--init",
    "--recursive",
    "--force",
    "--depth=1",
  ]).catch((error: unknown) => {
    const hint =
      "The repository's key or token must open its submodules too, or they must be public.";
    throw new OrchError({ ...faultOf(error), hint }, error);
  });
  await git(["submodule", "foreach", "--quiet", "--recursive", "git clean -ffdxq"]);
}

/** Without this, the job would silently get the small files that stand for the large ones. */
async function fetchLargeFiles(git: Git): Promise<void> {
  await git(["lfs", "install", "--local", "--skip-repo"]).catch((error: unknown) => {
    const message = "The repository uses Git LFS, which the builder lacks";
    throw new OrchError(fault("engine-unavailable", message, "Install git-lfs there."), error);
  });
  await git(["lfs", "pull"]);
  await git([
    "submodule",
    "foreach",
    "--quiet",
    "--recursive",
    "git lfs install --local --skip-repo && git lfs pull",
  ]);
}
