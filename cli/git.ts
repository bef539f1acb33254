import { spawnSync } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { plain } from "../lib/plain.ts";
import type { Stamp } from "../state/jobs/job-history.ts";

/* Asks git about a folder. Each function returns null without git or without a repository. */

const MAX_GIT_BYTES = 256 << 20;
/** A deploy goes on without its commit if git takes longer. */
const STATUS_TIMEOUT_MS = 10_000;

/** The paths of the files in the folder that git tracks. */
export function trackedFiles(folder: string): readonly string[] | null {
  const output = git(folder, ["ls-files", "-z", "--recurse-submodules"]);
  return output?.normalize().split("\0").slice(0, -1) ?? null;
}

/** The files in the folder that git does not ignore. A repository inside it counts as one file. */
export function unignoredFiles(
  folder: string,
): readonly { readonly path: string; readonly isTracked: boolean }[] | null {
  const output = git(folder, [
    "ls-files",
    "-z",
    "-t",
    "--cached",
    "--others",
    "--exclude-standard",
  ]);
  const lines = output?.normalize().split("\0").slice(0, -1);
  return (
    lines?.map((line) => ({
      path: line.slice(2).replace(/\/$/, ""),
      isTracked: line[0] !== "?",
    })) ?? null
  );
}

/** The paths in the folder that a rule of git ignores, each with its content. `.` is the folder. */
export function ignoredPaths(folder: string): readonly string[] | null {
  const words = ["ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory"];
  const paths = git(folder, words)?.normalize().split("\0").slice(0, -1);
  return (
    paths?.filter((path, i) => !isAbove(path, paths[i + 1])).map((p) => p.replace(/\/$/, "")) ??
    null
  );
}

/** Whether git ignores all that is in the folder. It need not be able to read the folder. */
export function ignoresFolder(folder: string): boolean {
  // With the slash, a rule such as `data/*` matches too. A folder with tracked files never does.
  return git(dirname(folder), ["check-ignore", "-q", `./${basename(folder)}/`]) !== null;
}

/** Git also lists a folder that merely has nothing but ignored files. Those follow it then. */
function isAbove(path: string, next: string | undefined): boolean {
  return next !== undefined && (path === "./" || (path.endsWith("/") && next.startsWith(path)));
}

/** The commit that is checked out. New files count as changes, because they can enter a build. */
export function commitOf(folder: string): Pick<Stamp, "commit" | "release"> | null {
  const status = ["status", "--porcelain=v2", "--branch", "--untracked-files=normal"];
  const output = git(folder, ["--no-optional-locks", ...status], STATUS_TIMEOUT_MS) ?? "";
  const [, hash] = /^# branch\.oid ([0-9a-f]{40}|[0-9a-f]{64})$/m.exec(output) ?? [];
  if (hash === undefined) return null;
  const [branch, subject] = [
    /^# branch\.head (?!\(detached\)$)(.+)$/m.exec(output)?.[1],
    git(folder, ["log", "-1", "--no-show-signature", "--format=%s"], STATUS_TIMEOUT_MS),
  ].map((text) =>
    plain(text ?? "")
      .trim()
      .slice(0, 120)
      .toWellFormed(),
  );
  const release = { ...(branch && { branch }), ...(subject && { subject }) };
  return { commit: { hash, isDirty: /^[12u?] /m.test(output) }, release };
}

/** Whether the folder, which must exist, or one above it has `.git`. It needs no git. */
export function mayBeInRepository(given: string): boolean {
  const folder = realpathSync(given);
  const parent = dirname(folder);
  return existsSync(join(folder, ".git")) || (parent !== folder && mayBeInRepository(parent));
}

function git(folder: string, words: readonly string[], timeoutMs?: number): string | null {
  // On a Mac without developer tools, each call of git opens a dialog.
  if (!existsSync(folder) || !mayBeInRepository(folder)) return null;
  // In a hook of git, these would make the folder the top of the repository.
  const { GIT_DIR: _dir, GIT_INDEX_FILE: _index, ...env } = process.env;
  const { status, stdout } = spawnSync("git", words, {
    cwd: folder,
    env,
    encoding: "utf8",
    maxBuffer: MAX_GIT_BYTES,
    timeout: timeoutMs,
  });
  return status === 0 ? stdout : null;
}
