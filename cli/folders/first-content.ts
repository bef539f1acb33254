import { existsSync, statSync } from "node:fs";
import { join, posix } from "node:path";
import { orNull } from "../../lib/errors.ts";
import type { FolderEntry } from "../../runtime/folder-archive.ts";
import { isSpared } from "../../state/tasks/seeds.ts";
import { ignoredPaths, ignoresFolder, mayBeInRepository, unignoredFiles } from "../git.ts";
import { type Listing, listEntries } from "./listing.ts";

/* Chooses the files that a path of data gets. See decisions 0100 and 0149. */

export interface FirstContent {
  /** Null if the mount asks for no files, or if git ignores a folder that cannot be read. */
  readonly listing: Listing | null;
  /** What git keeps on this machine. A folder stands for all that is in it. */
  readonly leftOut: readonly string[];
  /** What does not travel although nobody has deleted it, so the node must keep it. */
  readonly spared: readonly string[];
  /** Whether git tracks all that is listed. */
  readonly isTracked: boolean;
}

/** `all` and `none` are paths in the folder, with their content. The empty one is the folder. */
interface Choice extends Readonly<Record<"all" | "none", readonly string[]>> {
  readonly onlyTracked: boolean;
}

/** Lists a file, or the files of a folder that git does not ignore, as they are on the disk. */
export function firstContent(root: string, { all, none, onlyTracked }: Choice): FirstContent {
  const isInGit = isFolder(root) && mayBeInRepository(root);
  const isWhole = all.includes("");
  if (none.includes("") || (onlyTracked && isFolder(root) && !isInGit))
    return { listing: null, leftOut: [], spared: [], isTracked: false };
  const [repositories, tracked, others] = [
    new Array<string>(),
    new Set<string>(),
    new Set<string>(),
  ];
  const enter = (folder: string): void => {
    const files = unignoredFiles(join(root, folder));
    // To send everything instead would send what the repository ignores.
    if (files === null) throw new Error(`\`git ls-files\` fails in ${join(root, folder)}`);
    repositories.push(folder);
    for (const file of files)
      for (let at = posix.join(folder, file.path); at !== "."; at = posix.dirname(at))
        (file.isTracked ? tracked : others).add(at);
  };
  const leftOut: string[] = [];
  let isTracked = isInGit;
  const listing = listEntries(root, undefined, (path) => {
    const isIn = (folder: string): boolean => folder === "" || `${path}/`.startsWith(`${folder}/`);
    if (none.some(isIn)) return false;
    if (isInGit && !isWhole && repositories.length === 0) enter("");
    const name = path.normalize();
    const isAsked = all.some((each) => isIn(each) || each.startsWith(`${path}/`));
    if (!isAsked && posix.basename(path) === ".git") return false;
    const isPlain =
      !repositories.some(isIn) || tracked.has(name) || (!onlyTracked && others.has(name));
    if (!isAsked && !isPlain) {
      leftOut.push(path);
      return false;
    }
    isTracked &&= tracked.has(name);
    if (!all.some(isIn) && existsSync(join(root, path, ".git"))) enter(name);
    return true;
  });
  // Under Compose, a database leaves a folder that only its own user can read.
  if (listing.kind !== "entries" && isInGit && all.length === 0 && ignoresFolder(root))
    return { listing: null, leftOut: ["all its files"], spared: [], isTracked: false };
  if (listing.kind !== "entries") return { listing, leftOut, spared: [], isTracked };
  return {
    listing: { ...listing, entries: listing.entries.map(withoutSetId) },
    leftOut,
    spared: [...none, ...ignoredOf(root, repositories, leftOut, all.length === 0)],
    isTracked,
  };
}

/** A folder is also left out if its files were deleted, and only ignored ones have remained. */
function ignoredOf(
  root: string,
  repositories: readonly string[],
  leftOut: readonly string[],
  isAllByGit: boolean,
): readonly string[] {
  if (leftOut.length === 0) return [];
  // Git fails for this question in a folder that lies in an ignored one.
  const ignored = new Set(
    repositories.flatMap((at) =>
      (ignoredPaths(join(root, at)) ?? ["."]).map((path) => posix.join(at, path)),
    ),
  );
  if (ignored.has(".") && isAllByGit && repositories.length === 1) return ["."];
  const left = new Set(leftOut);
  return [
    ...leftOut.filter((path) => isSpared(path.normalize(), ignored)),
    ...[...ignored].filter((path) => isSpared(posix.dirname(path), left)),
  ];
}

function isFolder(path: string): boolean {
  // If this fails, the listing says what is wrong.
  return orNull(() => statSync(path).isDirectory()) ?? false;
}

/** Every user of the node could run such a program with the rights of its owner. */
function withoutSetId(entry: FolderEntry): FolderEntry {
  return entry.type === "file" ? { ...entry, mode: entry.mode & 0o777 } : entry;
}

/** Leaves out what differs between two checkouts of one commit: owners and the umask. */
export function asInAnyCheckout(entries: readonly FolderEntry[]): readonly FolderEntry[] {
  return entries.map((entry) => ({ ...entry, uid: 0, gid: 0, mode: entry.mode & 0o100 }));
}
