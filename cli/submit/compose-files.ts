import { closeSync, existsSync, openSync, readSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join, relative, resolve } from "node:path";
import type { FileContent, Files } from "../../compose/document/files.ts";
import { codeOf, messageOf } from "../../lib/errors.ts";

/** The names of Compose files, in the order in which Docker Compose looks for them. */
const NAMES = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDES = [
  "compose.override.yml",
  "compose.override.yaml",
  "docker-compose.override.yml",
  "docker-compose.override.yaml",
];

/**
 * Finds the Compose file in a folder, or else in the closest folder above it, and the override file
 * beside it. Returns an empty list if there is none.
 */
export function findComposeFiles(start: string): readonly string[] {
  for (let folder = resolve(start); ; folder = dirname(folder)) {
    const [main, override] = [NAMES, OVERRIDES].map((names) =>
      names.map((name) => join(folder, name)).find((path) => existsSync(path)),
    );
    if (main !== undefined) return override === undefined ? [main] : [main, override];
    if (folder === dirname(folder)) return [];
  }
}

/** The files of this machine, for the loader of Compose files. */
export const MACHINE_FILES: Files = {
  get home() {
    return homedir();
  },
  read: readBounded,
  nameOf,
};

/** Names a file as the user would: by its path from the current folder, if that is shorter. */
export function nameOf(path: string): string {
  const fromHere = relative(process.cwd(), path);
  return fromHere !== "" && fromHere.length < path.length ? fromHere : path;
}

/** Reads at most one byte more than `maxBytes`, because a file such as /dev/zero has no end. */
function readBounded(path: string, maxBytes: number): FileContent {
  try {
    const file = openSync(path, "r");
    try {
      return { kind: "file", bytes: readUpTo(file, maxBytes + 1) };
    } finally {
      closeSync(file);
    }
  } catch (error) {
    const code = codeOf(error);
    if (code === "ENOENT" || code === "ENOTDIR") return { kind: "missing" };
    if (code === "EISDIR") return { kind: "unreadable", reason: "this is a folder" };
    if (code === "EACCES") return { kind: "unreadable", reason: "you may not read this file" };
    return { kind: "unreadable", reason: messageOf(error) };
  }
}

function readUpTo(file: number, maxBytes: number): Uint8Array {
  const chunks: Uint8Array[] = [];
  for (let left = maxBytes; left > 0;) {
    const chunk = new Uint8Array(Math.min(left, 65_536));
    const count = readSync(file, chunk);
    if (count === 0) break;
    chunks.push(chunk.subarray(0, count));
    left -= count;
  }
  return Buffer.concat(chunks);
}
