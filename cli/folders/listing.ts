import { accessSync, constants, lstatSync, readdirSync, readlinkSync, statSync } from "node:fs";
import { join, posix } from "node:path";
import { messageOf } from "../../lib/errors.ts";
import type { FolderEntry } from "../../runtime/folder-archive.ts";

/** An application with all its libraries fits. More than this is data. */
const LIMITS = { gib: 2, entries: 200_000 } as const;
const PERMISSIONS = 0o7777;

/** As Docker creates it for a missing path. */
export const EMPTY_FOLDER: readonly FolderEntry[] = [
  { path: "", type: "directory", mode: 0o755, uid: 0, gid: 0, size: 0, linkname: null },
];

export type Listing =
  | { readonly kind: "entries"; readonly entries: readonly FolderEntry[] }
  /** `reason` continues "it cannot travel, because". */
  | { readonly kind: "obstacle"; readonly reason: string; readonly isMissing?: true };

/** Lists a folder or file in a fixed order. It reads no content, and stops at the limits. */
export function listEntries(
  root: string,
  limits: Readonly<Record<keyof typeof LIMITS, number>> = LIMITS,
  includes: (path: string) => boolean = () => true,
): Listing {
  const entries: FolderEntry[] = [];
  const paths = [""];
  let bytes = 0;
  try {
    if (statSync(root, { throwIfNoEntry: false }) === undefined)
      return { kind: "obstacle", reason: "it does not exist", isMissing: true };
    for (const path of paths) {
      const entry = entryAt(root, path);
      if (entry === null) return obstacle(`${join(root, path)} is a socket, a pipe or a device`);
      entries.push(entry);
      bytes += entry.size;
      if (bytes > limits.gib * 2 ** 30) return obstacle(`it has more than ${limits.gib} GiB`);
      if (entry.type !== "directory") continue;
      for (const name of readdirSync(join(root, path)).toSorted())
        if (includes(posix.join(path, name))) paths.push(posix.join(path, name));
      if (paths.length > limits.entries)
        return obstacle(`it has more than ${limits.entries} files`);
    }
  } catch (error) {
    return obstacle(`it cannot be read (${messageOf(error)})`);
  }
  return { kind: "entries", entries };
}

function obstacle(reason: string): Listing {
  return { kind: "obstacle", reason };
}

/** Windows has no modes, and reports 0666 even for a folder. */
export function modeOf({ mode }: { readonly mode: number }): number {
  return process.platform === "win32" ? 0o755 : mode & PERMISSIONS;
}

/** As in a mount, the root may be a link, and links below it stay links. */
function entryAt(root: string, path: string): FolderEntry | null {
  const whole = join(root, path);
  const stats = path === "" ? statSync(whole) : lstatSync(whole);
  const common = {
    path,
    mode: modeOf(stats),
    uid: stats.uid,
    gid: stats.gid,
    size: 0,
    linkname: null,
  };
  if (stats.isDirectory()) return { ...common, type: "directory" };
  if (stats.isSymbolicLink())
    return { ...common, type: "symlink", mode: 0o777, linkname: readlinkSync(whole) };
  if (!stats.isFile()) return null;
  accessSync(whole, constants.R_OK);
  return { ...common, type: "file", size: stats.size };
}
