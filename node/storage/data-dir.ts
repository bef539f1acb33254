import { randomBytes } from "node:crypto";
import {
  chmodSync,
  closeSync,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { DATA_FORMAT, STARTING_DATA_FORMAT } from "../../lib/data-format.ts";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import type { ErrorCode } from "../../lib/errors.ts";
import { FORMAT_FILE, formatText, writeFormat } from "./format-file.ts";
import { FIRST_RECORD } from "./log.ts";
import { createSegments, segmentNumbers } from "./segments.ts";

/**
 * The data folder. Only one process may use it, and it is refused if a part of it is missing or
 * damaged.
 *
 *     lock          locked by the running process; empty
 *     format.json   {"format": 2, "createdBy": "orch 0.1.0"}
 *     identity.key  the node's private key (written by network/libp2p/identity.ts)
 *     sealing.key   the key of the cluster's secrets, if the node holds the log (node/secrets/)
 *     log.id        the random id of the log
 *     log/          the segments of the log, each with the same id (segments.ts)
 *     snapshots/    one file for each snapshot; the log names the one it continues (snapshots.ts)
 *     old-log-T/    logs that could no longer be used; nothing reads them
 *     migration/    the converted log, while a folder of format 1 is being migrated
 *     format-1/     the files that the migration has replaced; nothing reads them
 *
 * In a new folder the log is first called `log-new`. Then log.id and format.json are written. The
 * last step renames the log to `log`. So a folder with a format.json once had all parts, and a part
 * that is missing now was deleted. Such a folder is refused, because a node that has lost its log
 * must not vote as if it had never voted before. If a folder has no format.json, its creation was
 * interrupted or the file was deleted. The creation is repeated only if the folder has none of the
 * files that a node writes after the creation. Otherwise the folder is refused.
 *
 * The lock is a POSIX record lock, for three reasons. The kernel frees it however the process ends.
 * It also works between containers that share the folder, which an abstract socket does not. And
 * taking it is one atomic step. If the lock were a file with a process id, two processes could take
 * it over from a dead process at the same time. Node.js has no function for such a lock, but its
 * SQLite has one: BEGIN IMMEDIATE takes the lock, and nothing is ever written to that database. The
 * lock is also lost if the process closes any other descriptor of the file, so no other code may
 * open `lock`.
 */
export interface DataDir {
  readonly path: string;
  /** The random id of the log, in hex. Each segment contains this id. */
  readonly logId: string;
  /** Gives the folder at least this format, durably. Rejects with OrchError data-unwritable. */
  raiseFormat(format: number): Promise<void>;
  /** Unlocks the folder. May be called more than once. */
  release(): void;
}

/** The file with the node's private key. Like all names here, it is relative to the data folder. */
export const KEY_FILE = "identity.key";
/** The file with the key that opens the secrets in the log. */
export const SEALING_KEY_FILE = "sealing.key";
/** The folder with the segments of the log. */
export const LOG_FOLDER = "log";
/** The folder with the snapshots. */
export const SNAPSHOT_FOLDER = "snapshots";

export const LOCK_FILE = "lock";
export const LOG_ID_FILE = "log.id";
const NEW_LOG_FOLDER = "log-new";
const DRAFT_FOLDER = "migration";
const FORMAT_1_FOLDER = "format-1";
const PROBE_FILE = "probe";
const TEMPORARY = ".tmp";
/** The name prefix of the subfolders with old logs. */
const ASIDE = "old-log-";
const LOG_ID = /^[0-9a-f]{32}$/;
/**
 * The names that an unused folder may contain: the remains of an interrupted creation, and the
 * `lost+found` of a new file system.
 */
const NOTHING_YET: ReadonlySet<string> = new Set([
  LOCK_FILE,
  LOG_ID_FILE,
  NEW_LOG_FOLDER,
  "lost+found",
]);
const USE_NEWER = "Use the newer orch that last ran here. An older one cannot read its data.";
const FOREIGN =
  "Check --data-dir. If this was the folder of a node, keep it, and join with an empty folder as --data-dir.";

/**
 * The locks that this process holds. Without a reference in this set, the garbage collector would
 * close their databases, which frees the locks.
 */
const held = new Set<DatabaseSync>();

/**
 * Opens the data folder for this process, and creates it (mode 0700) if it does not exist.
 * `version` is the version of orch, which is written into a new folder. Migrates a folder of format
 * 1, and tells `log` about it. Throws OrchError data-in-use, data-newer, data-older, data-damaged
 * or data-unwritable. After an error the folder is not locked.
 */
export async function openDataDir(
  dir: string,
  version: string,
  log?: (line: string) => void,
): Promise<DataDir> {
  const path = resolve(dir);
  // Check this before changing anything, because the folder may belong to something else, such as
  // /tmp.
  refuseForeign(path);
  trying(path, "cannot create the folder or write to it", () => {
    makeFolder(path);
    probe(path);
  });
  const lock = takeLock(path);
  try {
    const names = trying(path, "cannot read the folder", () => readdirSync(path));
    if (!names.includes(FORMAT_FILE)) create(path, names, version);
    else if (readFormat(path) === 1) await beginMigration(path, version, log);
    if (existsSync(join(path, DRAFT_FOLDER))) {
      trying(path, "cannot migrate it", () => finishMigration(path));
      const aside = join(path, FORMAT_1_FOLDER);
      log?.(
        `Migrated the data folder to format ${STARTING_DATA_FORMAT}. The old files are in ${aside}`,
      );
    }
    // An earlier process may have ended before its change of the format was durable.
    trying(path, "cannot sync it", () => syncFolder(path));
    const folder = unlocked(path, version);
    held.add(lock);
    return {
      ...folder,
      release: () => {
        if (held.delete(lock)) lock.close();
      },
    };
  } catch (error) {
    lock.close();
    throw error;
  }
}

/**
 * Writes the converted log into a subfolder, and then replaces format.json. Before that last step
 * the folder still belongs to the older orch, so every attempt starts again from the old log.
 */
async function beginMigration(
  path: string,
  version: string,
  log?: (line: string) => void,
): Promise<void> {
  const { convertFolder } = await import("./format-1/folder.ts");
  const draft = join(path, DRAFT_FOLDER);
  const aside = join(path, FORMAT_1_FOLDER);
  try {
    rmSync(draft, { recursive: true, force: true });
    mkdirSync(draft, { mode: 0o700 });
    create(draft, [], version);
    const changes = await convertFolder(unlocked(path, version), unlocked(draft, version));
    // The files of an earlier migration are out of date if the user went back in the meantime.
    rmSync(aside, { recursive: true, force: true });
    mkdirSync(aside, { mode: 0o700 });
    writeDurably(aside, FORMAT_FILE, readFileSync(join(path, FORMAT_FILE), "utf8"));
    syncFolder(path);
    renameSync(join(draft, FORMAT_FILE), join(path, FORMAT_FILE));
    for (const line of changes) log?.(line);
  } catch (error) {
    throw error instanceof OrchError ? error : unwritable(path, "cannot migrate it", error);
  }
}

/** A folder that the caller's lock already protects. */
function unlocked(path: string, version: string): DataDir {
  let format = readFormat(path);
  const raiseFormat = async (wanted: number): Promise<void> => {
    if (wanted <= format) return;
    await writeFormat(path, wanted, version).catch((error: unknown) => {
      throw unwritable(path, `cannot write ${FORMAT_FILE}`, error);
    });
    format = wanted;
  };
  return { path, logId: checkWhole(path), raiseFormat, release: () => undefined };
}

/** Exchanges the old files for the converted ones. After a crash, it continues where it was. */
function finishMigration(path: string): void {
  const draft = join(path, DRAFT_FOLDER);
  const aside = join(path, FORMAT_1_FOLDER);
  syncFolder(path);
  for (const name of [LOG_FOLDER, SNAPSHOT_FOLDER, LOG_ID_FILE]) {
    if (!existsSync(join(draft, name))) continue;
    if (existsSync(join(path, name))) renameSync(join(path, name), join(aside, name));
    syncFolder(aside);
    renameSync(join(draft, name), join(path, name));
    syncFolder(path);
  }
  rmSync(draft, { recursive: true });
}

/**
 * Locks the folder of a node that can no longer run, whatever is missing or damaged in it. Returns
 * a function that unlocks it. Throws OrchError data-in-use or data-unwritable.
 */
export function lockDataDir(path: string): () => void {
  const lock = takeLock(path);
  held.add(lock);
  return () => {
    if (held.delete(lock)) lock.close();
  };
}

/**
 * Moves the log, the snapshots and the sealing key of a locked folder into a subfolder, and creates
 * a new log. The node gets the key again when it holds the log again. All other files stay, such as
 * the node's key. Returns the subfolder. After a crash on the way, the folder may be refused as
 * damaged, and the call can be repeated.
 */
export function renewLog(path: string, version: string): string {
  return trying(path, "cannot replace the log", () => {
    const aside = join(path, `${ASIDE}${new Date().toISOString().replaceAll(":", "-")}`);
    mkdirSync(aside, { mode: 0o700 });
    rmSync(join(path, DRAFT_FOLDER), { recursive: true, force: true });
    for (const name of [LOG_FOLDER, SNAPSHOT_FOLDER, LOG_ID_FILE, SEALING_KEY_FILE]) {
      if (existsSync(join(path, name))) renameSync(join(path, name), join(aside, name));
    }
    syncFolder(aside);
    syncFolder(path);
    create(path, [], version);
    checkWhole(path);
    return aside;
  });
}

/**
 * Throws OrchError not-initialized if the folder is empty or does not exist, and data-damaged if it
 * belongs to something else. Changes nothing.
 */
export function requireNode(dir: string): void {
  const path = resolve(dir);
  refuseForeign(path);
  if (!existsSync(join(path, FORMAT_FILE))) throw noNode(path);
}

/** The error for a data folder that has no node. */
export function noNode(path: string): OrchError {
  const hint =
    "Check --data-dir. If this machine has no node yet, create a cluster with `orch node init`, or join one with `orch node join ADDRESS`.";
  return new OrchError(fault("not-initialized", `${path} holds no node yet`, hint, { dir: path }));
}

/**
 * The error for a data folder that exists but cannot be used. `what` says why, and follows the
 * folder's path in the message.
 */
export function damaged(path: string, what: string, cause?: unknown): OrchError {
  const hint = `Run \`orch node rejoin --data-dir ${path}\`. It keeps the damaged log in a subfolder, and the node gets its data from the others.`;
  return refusal("data-damaged", path, what, hint, cause);
}

/** The error for a folder with a part that a newer orch wrote. `what` names that part. */
export function newer(path: string, what: string, cause: unknown): OrchError {
  return refusal("data-newer", path, what, USE_NEWER, cause);
}

/**
 * The error for a disk that refuses an operation. `what` names the operation, for example "cannot
 * read the log".
 */
export function unwritable(path: string, what: string, cause: unknown): OrchError {
  const hint =
    "Check that the disk is healthy, mounted read-write and not full, and that orch may write there. Then start the node again.";
  return refusal("data-unwritable", path, `${what}: ${messageOf(cause)}`, hint, cause);
}

function makeFolder(path: string): void {
  mkdirSync(dirname(path), { recursive: true });
  try {
    mkdirSync(path, { mode: 0o700 });
    syncFolder(dirname(path));
  } catch (error) {
    if (codeOf(error) !== "EEXIST") throw error;
  }
  // Only the owner may read the node's key and its log. A folder that existed before may have
  // allowed others to read it.
  if ((statSync(path).mode & 0o777) !== 0o700) chmodSync(path, 0o700);
}

/**
 * Writes and syncs a small file, so that a full or read-only disk is noticed before the node
 * starts.
 */
function probe(path: string): void {
  const file = join(path, `${PROBE_FILE}.${process.pid}${TEMPORARY}`);
  try {
    writeSynced(file, Buffer.alloc(4096));
  } finally {
    rmSync(file, { force: true });
  }
}

function takeLock(path: string): DatabaseSync {
  const file = join(path, LOCK_FILE);
  let lock: DatabaseSync | null = null;
  try {
    lock = new DatabaseSync(file);
    // The journal stays in memory, because only the lock of this database is needed.
    lock.exec("PRAGMA journal_mode = MEMORY; BEGIN IMMEDIATE");
    return lock;
  } catch (error) {
    lock?.close();
    if (!(error instanceof Error) || !error.message.includes("locked"))
      throw unwritable(path, "cannot take its lock", error);
    const pid = holderOf(file);
    const who = pid === null ? "another process" : `process ${pid}`;
    throw new OrchError(
      fault(
        "data-in-use",
        `The data folder ${path} is in use by ${who}`,
        "Stop that node, or give this node a data folder of its own with --data-dir.",
        { dir: path, pid },
      ),
      error,
    );
  }
}

/** The id of the process that has locked the file; null if it cannot be found. */
function holderOf(file: string): number | null {
  try {
    const inode = statSync(file).ino;
    for (const line of readFileSync("/proc/locks", "utf8").split("\n")) {
      const [, kind, , , pid, place] = line.split(/\s+/u);
      if (kind === "POSIX" && place?.endsWith(`:${inode}`) === true && Number(pid) > 0)
        return Number(pid);
    }
  } catch {
    // Ignore the error. Some kernels have no /proc/locks, and the pid only makes the message
    // clearer.
  }
  return null;
}

function readFormat(path: string): number {
  const text = trying(path, `cannot read ${FORMAT_FILE}`, () =>
    readFileSync(join(path, FORMAT_FILE), "utf8"),
  );
  let format: unknown = null;
  let createdBy: unknown = null;
  try {
    const content: unknown = JSON.parse(text);
    if (typeof content === "object" && content !== null) {
      format = "format" in content ? content.format : null;
      createdBy = "createdBy" in content ? content.createdBy : null;
    }
  } catch (error) {
    throw damaged(path, `${FORMAT_FILE} is not JSON`, error);
  }
  if (typeof format !== "number" || !Number.isInteger(format) || format < 1) {
    throw damaged(path, `${FORMAT_FILE} does not contain the number of a format`);
  }
  if (format > DATA_FORMAT) {
    throw new OrchError(
      fault(
        "data-newer",
        `The data folder ${path} has format ${format}, made by ${String(createdBy)}, but this orch reads only formats up to ${DATA_FORMAT}`,
        USE_NEWER,
        { dir: path, format, supported: DATA_FORMAT },
      ),
    );
  }
  return format;
}

function refuseForeign(path: string): void {
  if (!existsSync(path)) return;
  const names = trying(path, "cannot read the folder", () => readdirSync(path));
  if (!names.includes(FORMAT_FILE)) refuseLeft(path, names);
}

function refuseLeft(path: string, names: readonly string[]): void {
  const left = names.filter((name) => !NOTHING_YET.has(name) && !name.endsWith(TEMPORARY));
  if (left.length > 0) {
    const there = left.toSorted().join(", ");
    const what = `${FORMAT_FILE} is missing, but the folder contains ${there}: this is not a data folder of orch, or some of its files were deleted`;
    throw refusal("data-damaged", path, what, FOREIGN, undefined);
  }
}

function create(path: string, names: readonly string[], version: string): void {
  refuseLeft(path, names);
  const logId = randomBytes(16).toString("hex");
  const log = join(path, NEW_LOG_FOLDER);
  try {
    rmSync(log, { recursive: true, force: true });
    mkdirSync(log, { mode: 0o700 });
    createSegments(log, logId, FIRST_RECORD);
    syncFolder(log);
    writeDurably(path, LOG_ID_FILE, `${logId}\n`);
    writeDurably(path, FORMAT_FILE, formatText(STARTING_DATA_FORMAT, version));
  } catch (error) {
    throw unwritable(path, "cannot create the log", error);
  }
}

/**
 * Checks that all parts of the folder exist, and returns the log's id. If the creation was
 * interrupted before its last step, first does that step.
 */
function checkWhole(path: string): string {
  const log = join(path, LOG_FOLDER);
  const made = join(path, NEW_LOG_FOLDER);
  if (!existsSync(log) && existsSync(made)) {
    trying(path, "cannot create the log", () => {
      renameSync(made, log);
      syncFolder(path);
    });
  }
  if (!existsSync(log))
    throw damaged(path, `the log is missing (the folder ${LOG_FOLDER}), ${presence(path)}`);
  if (trying(path, "cannot read the log", () => segmentNumbers(log)).length === 0)
    throw damaged(path, `the log is missing (${LOG_FOLDER} holds no segment), ${presence(path)}`);
  if (!existsSync(join(path, LOG_ID_FILE)))
    throw damaged(path, `${LOG_ID_FILE} is missing, but the log is there`);
  const logId = trying(path, `cannot read ${LOG_ID_FILE}`, () =>
    readFileSync(join(path, LOG_ID_FILE), "utf8"),
  ).trim();
  if (!LOG_ID.test(logId)) throw damaged(path, `${LOG_ID_FILE} does not hold the id of a log`);
  return logId;
}

function presence(path: string): string {
  return existsSync(join(path, KEY_FILE))
    ? `but the node's key (${KEY_FILE}) is there`
    : `and so is the node's key (${KEY_FILE})`;
}

/** Replaces a file. A crash leaves either the old content or the new one. */
function writeDurably(folder: string, name: string, text: string): void {
  const temporary = join(folder, `${name}${TEMPORARY}`);
  writeSynced(temporary, Buffer.from(text));
  renameSync(temporary, join(folder, name));
  syncFolder(folder);
}

function writeSynced(file: string, bytes: Uint8Array): void {
  const fd = openSync(file, "w", 0o600);
  try {
    for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at);
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}

function syncFolder(path: string): void {
  const fd = openSync(path, "r");
  try {
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}

/** Runs `work`, and turns an error of the system into OrchError data-unwritable. */
function trying<T>(path: string, what: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof OrchError) throw error;
    throw unwritable(path, what, error);
  }
}

function refusal(
  code: ErrorCode,
  path: string,
  what: string,
  hint: string,
  cause: unknown,
): OrchError {
  return new OrchError(fault(code, `Data folder ${path}: ${what}`, hint, { dir: path }), cause);
}

function codeOf(error: unknown): unknown {
  return error instanceof Error && "code" in error ? error.code : null;
}
