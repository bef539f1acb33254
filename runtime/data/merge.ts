import { createHash } from "node:crypto";
import { type BigIntStats, constants } from "node:fs";
import {
  chmod,
  chown,
  type FileHandle,
  link,
  lstat,
  mkdir,
  open,
  readdir,
  readlink,
  rename,
} from "node:fs/promises";
import { codeOf, fault, messageOf, OrchError } from "../../lib/errors.ts";
import { isMissing } from "./paths.ts";
import { FOLDER, withPinned } from "./pinned.ts";
import type { Place } from "./places.ts";

/*
 * Moves a staged tree into live data while containers use it. They may swap any folder for a link,
 * so each live name is looked up in an open folder, and none is followed. A file arrives by one
 * link or rename. Names need not be UTF-8, so paths here have one character for each byte.
 */

const MAX_CHANGES = 100_000;
const FILE = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;

export interface Change {
  readonly path: string;
  readonly action: "add" | "replace";
  /** A missing folder is added whole. A folder that exists keeps its owner and mode. */
  readonly isFolder: boolean;
  readonly files: number;
  /** The size of the file that is replaced. */
  readonly bytes?: number;
}

export function shownPath(path: string): string {
  return Buffer.from(path, "latin1").toString();
}

function below(folder: string | FileHandle, path: string): Buffer {
  const start = typeof folder === "string" ? folder : `/proc/self/fd/${folder.fd}`;
  return Buffer.concat([Buffer.from(`${start}/`), Buffer.from(path, "latin1")]);
}

export function look(path: Buffer): Promise<BigIntStats | null> {
  return lstat(path, { bigint: true }).catch((error: unknown) => {
    if (isMissing(error)) return null;
    throw error;
  });
}

type Use = (folder: FileHandle) => Promise<void>;

/** Throws ENOTDIR if the last name of the path is a link. */
async function inFolder(path: string | Buffer, use: Use): Promise<void> {
  const folder = await open(path, FOLDER);
  try {
    await use(folder);
  } finally {
    await folder.close();
  }
}

function descend(folder: FileHandle, [name, ...rest]: readonly string[], use: Use): Promise<void> {
  if (name === undefined) return use(folder);
  return inFolder(below(folder, name), (inner) => descend(inner, rest, use));
}

function inPlace({ live }: Place, use: Use): Promise<void> {
  return withPinned(live, (pinned) => inFolder(pinned, use));
}

/** Calls `use` for each change, with its name in its open folder. */
export function forEachLive(
  place: Place,
  changes: readonly Change[],
  use: (change: Change, live: Buffer) => Promise<void>,
): Promise<void> {
  const byFolder = Map.groupBy(changes, ({ path }) => path.slice(0, path.lastIndexOf("/") + 1));
  return inPlace(place, async (root) => {
    for (const [above, own] of byFolder)
      await descend(root, above.split("/").slice(0, -1), async (folder) => {
        for (const change of own) await use(change, below(folder, change.path.slice(above.length)));
      });
  });
}

/** Returns what the live data lacks of `top`. Throws OrchError `conflict` if it cannot take it. */
export async function findChanges(
  place: Place,
  top: string,
  signal: AbortSignal,
): Promise<readonly Change[]> {
  const changes: Change[] = [];
  const compare = async (folder: FileHandle, above: string): Promise<void> => {
    for (const name of (await readdir(below(top, above), "latin1")).toSorted()) {
      signal.throwIfAborted();
      const [path, live] = [above + name, below(folder, name)];
      const [saved, now] = [await lstat(below(top, path), { bigint: true }), await look(live)];
      const isFolder = saved.isDirectory();
      if (now === null)
        changes.push({ path, action: "add", isFolder, files: await count(top, path, isFolder) });
      else if (now.isDirectory() !== isFolder) throw otherKind(path, now);
      else if (isFolder) await inFolder(live, (inner) => compare(inner, `${path}/`));
      else if (!areAlike(saved, now) || !(await haveSameContent(below(top, path), live, now)))
        changes.push({ path, action: "replace", isFolder, files: 1, bytes: Number(now.size) });
      if (changes.length <= MAX_CHANGES) continue;
      const message = `More than ${MAX_CHANGES} files differ`;
      throw new OrchError(fault("too-large", message, "Choose a smaller folder, or all data."));
    }
  };
  await inPlace(place, (folder) => compare(folder, ""));
  return changes;
}

async function count(top: string, path: string, isFolder: boolean): Promise<number> {
  if (!isFolder) return 1;
  let files = 0;
  for (const each of await readdir(below(top, path), { encoding: "latin1", withFileTypes: true }))
    files += await count(top, `${path}/${each.name}`, each.isDirectory());
  return files;
}

function otherKind(path: string, now: BigIntStats): OrchError {
  const kind = now.isDirectory() ? "a folder" : now.isSymbolicLink() ? "a link" : "a file";
  const message = `${shownPath(path)} is ${kind} now, but was ${now.isDirectory() ? "none" : "a folder"}`;
  const hint = "Nothing was changed. Rename it, or get the files with --to DIR.";
  return new OrchError(fault("conflict", message, hint));
}

/** Some versions of restic do not restore the time of a link. */
function areAlike(one: BigIntStats, other: BigIntStats): boolean {
  const isSame = (key: keyof BigIntStats): boolean => one[key] === other[key];
  const keys = ["mode", "uid", "gid", "size", "rdev"] as const;
  return keys.every(isSame) && (!one.isFile() || isSame("mtimeNs"));
}

async function haveSameContent(saved: Buffer, live: Buffer, now: BigIntStats): Promise<boolean> {
  if (now.isSymbolicLink())
    return (await readlink(saved, "latin1")) === (await readlink(live, "latin1"));
  return !now.isFile() || (await digest(saved, now)) === (await digest(live, now));
}

/** It reads no further than the known size, because a container may have swapped the file. */
async function digest(path: Buffer, { size }: BigIntStats): Promise<string> {
  const [hash, file] = [createHash("sha256"), await open(path, FILE)];
  for await (const chunk of file.createReadStream({ start: 0, end: Number(size) }))
    if (Buffer.isBuffer(chunk)) hash.update(chunk);
  return hash.digest("hex");
}

/** Each file that is replaced has a name in `aside` before it loses its own. */
export async function applyChanges(
  place: Place,
  top: string,
  changes: readonly Change[],
  aside: string,
): Promise<void> {
  let done = 0;
  try {
    await makeAside(top, changes, aside);
    await forEachLive(place, changes, async ({ path, action, isFolder }, live) => {
      if (action === "replace") await link(live, below(aside, path));
      // Unlike a rename, a link fails if a container has made the file meanwhile.
      await (action === "add" && !isFolder ? link : rename)(below(top, path), live);
      done += 1;
    });
  } catch (error) {
    const isFull = ["ENOSPC", "EDQUOT"].includes(codeOf(error) ?? "");
    const message = `The restore has stopped after ${done} of ${changes.length} changes: ${messageOf(error).split(",")[0]}`;
    const hint = `${isFull ? "Free some space" : "The volume may have changed meanwhile. Look at it"}, and repeat the command.`;
    throw new OrchError(fault(isFull ? "too-large" : "conflict", message, hint), error);
  }
}

/** The folders get their owners and modes, because an undo may have to add them to the volume. */
async function makeAside(top: string, changes: readonly Change[], aside: string): Promise<void> {
  const made = new Set<string>();
  for (const { path } of changes.filter(({ action }) => action === "replace")) {
    if (made.size === 0) await mkdir(aside, { recursive: true, mode: 0o700 });
    made.add("");
    for (const { index } of path.matchAll(/\//gu)) {
      const above = path.slice(0, index);
      if (made.has(above)) continue;
      const [{ uid, gid, mode }, folder] = [await lstat(below(top, above)), below(aside, above)];
      await mkdir(folder);
      await chown(folder, uid, gid);
      await chmod(folder, mode);
      made.add(above);
    }
  }
}
