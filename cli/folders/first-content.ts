import { statSync } from "node:fs";
import { posix } from "node:path";
import { orNull } from "../../lib/errors.ts";
import type { FolderEntry } from "../../runtime/folder-archive.ts";
import { trackedFiles } from "../git.ts";
import { type Listing, listEntries } from "./listing.ts";

/* Chooses the files with which a new path of data begins. See decision 0100. */

export interface FirstContent {
  readonly listing: Listing;
  /** What stays on this machine. A folder stands for all that is in it. */
  readonly leftOut: readonly string[];
  /** False if git is missing, or knows no repository here. */
  readonly hasGit: boolean;
}

/**
 * Lists a file, or the files of a folder that git tracks, as they are on the disk. `whole` are
 * paths in the folder that count with all their content. The empty path is the folder itself.
 */
export function firstContent(root: string, whole: readonly string[]): FirstContent {
  const tracked = isFolder(root) ? trackedFiles(root) : [];
  const wanted = new Set<string>();
  for (const path of [...(tracked ?? []), ...whole])
    for (let each = path; each !== "." && each !== ""; each = posix.dirname(each)) wanted.add(each);
  const leftOut: string[] = [];
  const listing = listEntries(root, undefined, (path) => {
    const isWanted =
      wanted.has(path.normalize()) ||
      whole.some((each) => each === "" || path.startsWith(`${each}/`));
    if (!isWanted && posix.basename(path) !== ".git") leftOut.push(path);
    return isWanted;
  });
  if (listing.kind !== "entries") return { listing, leftOut, hasGit: tracked !== null };
  const entries = listing.entries.map(withoutSetId);
  return { listing: { ...listing, entries }, leftOut, hasGit: tracked !== null };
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
