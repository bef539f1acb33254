import { lstatSync, readdirSync, readFileSync, statSync, type Stats } from "node:fs";
import { join, posix } from "node:path";
import type { FoundPath } from "../../compose/document/travelling-files.ts";
import type { PackedFile } from "../../lib/bytes/packed-folder.ts";
import { modeOf } from "./listing.ts";

/** A folder with more files than this is data, not configuration. */
const MAX_FILES = 500;

/** Reads a file or a whole folder of this machine, unless it has more than `maxBytes`. */
export function lookAtPath(path: string, maxBytes: number): FoundPath {
  try {
    const stats = statSync(path);
    const owned = { uid: stats.uid, gid: stats.gid, mode: modeOf(stats) };
    if (isSmall(stats, maxBytes)) return { ...owned, kind: "file", bytes: readFileSync(path) };
    const files = stats.isDirectory() ? filesIn(path, maxBytes) : null;
    return files === null ? { kind: "other" } : { ...owned, kind: "folder", files };
  } catch {
    // The file is missing or unreadable. Its mount stays, so the engine reports the problem.
    return { kind: "other" };
  }
}

function isSmall(stats: Stats, maxBytes: number): boolean {
  return stats.isFile() && stats.size <= maxBytes;
}

/** Returns null if the folder is too large, or has links, sockets or the like. */
function filesIn(root: string, maxBytes: number): readonly PackedFile[] | null {
  const files: PackedFile[] = [];
  const folders = [""];
  let leftBytes = maxBytes;
  for (const folder of folders) {
    for (const name of readdirSync(join(root, folder))) {
      const path = posix.join(folder, name);
      const stats = lstatSync(join(root, path));
      if (stats.isDirectory()) {
        folders.push(path);
        files.push({ path, mode: modeOf(stats), data: null });
      } else if (!isSmall(stats, leftBytes)) return null;
      else {
        leftBytes -= stats.size;
        const data = readFileSync(join(root, path)).toString("base64");
        files.push({ path, mode: modeOf(stats), data });
      }
      if (files.length >= MAX_FILES) return null;
    }
  }
  return files;
}
