import fs from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { dirname } from "node:path";
import { orNull } from "../lib/errors.ts";

/* Every command loads this file. `fs.promises` is loaded only when it is used. */

export interface ReplaceOptions {
  /** By default, only the owner may read the file. */
  readonly mode?: number;
  /**
   * What a loss of power leaves. `file`, the default: the old content or the new one. `folder`: the
   * new one. `nothing`: possibly an empty file.
   */
  readonly sync?: "nothing" | "file" | "folder";
  /** Whether other processes may replace the file at the same time. */
  readonly isShared?: boolean;
}

/** Writes a file atomically: a reader sees all of the old content, or all of the new one. */
export function replaceFile(
  path: string,
  content: string | Uint8Array,
  options: ReplaceOptions = {},
): Promise<void> {
  return replaceFileWith(path, (file) => file.writeFile(content), options);
}

/** Like `replaceFile`, for content that comes in pieces. If `write` throws, the old file stays. */
export async function replaceFileWith<Result>(
  path: string,
  write: (file: FileHandle) => Promise<Result>,
  { mode = 0o600, sync = "file", isShared = false }: ReplaceOptions,
): Promise<Result> {
  const draft = draftOf(path, isShared);
  // A crash may have left a file with another mode, or somebody may have put a link there.
  await fs.promises.rm(draft, { force: true });
  const file = await fs.promises.open(draft, "wx", mode);
  try {
    const result = await write(file);
    if (sync !== "nothing") await file.sync();
    await file.close();
    await fs.promises.rename(draft, path);
    if (sync === "folder") await syncFolder(dirname(path));
    return result;
  } catch (error) {
    await Promise.allSettled([file.close(), fs.promises.rm(draft)]);
    throw error;
  }
}

/** Like `replaceFile`, but blocks until it is done. */
export function replaceFileNow(
  path: string,
  content: string,
  options: ReplaceOptions & { readonly owner?: Pick<fs.Stats, "uid" | "gid"> | null } = {},
): void {
  const { mode = 0o600, sync = "file", isShared = false, owner = null } = options;
  const draft = draftOf(path, isShared);
  fs.rmSync(draft, { force: true });
  try {
    fs.writeFileSync(draft, content, { flag: "wx", mode, flush: sync !== "nothing" });
    if (owner !== null) fs.lchownSync(draft, owner.uid, owner.gid);
    fs.renameSync(draft, path);
  } catch (error) {
    fs.rmSync(draft, { force: true });
    throw error;
  }
  if (sync === "folder") syncFolderNow(dirname(path));
}

/** Creates or replaces a symbolic link in one step. */
export async function replaceLink(path: string, target: string): Promise<void> {
  const draft = draftOf(path, false);
  await fs.promises.rm(draft, { force: true });
  await fs.promises.symlink(target, draft);
  await fs.promises.rename(draft, path);
}

function draftOf(path: string, isShared: boolean): string {
  return isShared ? `${path}.${process.pid}.tmp` : `${path}.tmp`;
}

/** Makes the names of the files in a folder durable. Windows cannot do this. */
export async function syncFolder(path: string): Promise<void> {
  if (process.platform === "win32") return;
  const folder = await fs.promises.open(path, "r");
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}

/** Like `syncFolder`, but blocks until it is done. */
export function syncFolderNow(path: string): void {
  const fd = fs.openSync(path, "r");
  try {
    fs.fsyncSync(fd);
  } finally {
    fs.closeSync(fd);
  }
}

/** Returns the text of a file, or null if the file cannot be read. */
export function readFileText(path: string): string | null {
  return orNull(() => fs.readFileSync(path, "utf8"));
}

export function fileKind(path: string): "file" | "folder" | null {
  const stat = fs.statSync(path, { throwIfNoEntry: false });
  if (stat === undefined) return null;
  return stat.isDirectory() ? "folder" : "file";
}

/** The JSON in a file. Null if the file cannot be read, or does not fit the schema. */
export function readJsonFile<T>(path: string, schema: { parse(value: unknown): T }): T | null {
  return orNull(() => schema.parse(JSON.parse(fs.readFileSync(path, "utf8"))));
}
