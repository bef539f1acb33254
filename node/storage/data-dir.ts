import { randomBytes } from "node:crypto";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import { replaceFileNow, syncFolderNow } from "../../io/files.ts";
import { STARTING_DATA_FORMAT } from "../../lib/data-format.ts";
import { codeOf, OrchError } from "../../lib/errors.ts";
import { damaged, noNode, refusal, trying, unwritable } from "./errors.ts";
import { FORMAT_FILE, formatText, readFormat, writeFormat } from "./format-file.ts";
import {
  type DataDir,
  KEY_FILE,
  LOCK_FILE,
  LOG_FOLDER,
  LOG_ID_FILE,
  LOG_KEY_FILE,
  SEALING_KEY_FILE,
  SNAPSHOT_FOLDER,
} from "./layout.ts";
import { lockDataDir } from "./lock.ts";
import { FIRST_RECORD } from "./log.ts";
import { ASIDE, FORMAT_1_FOLDER } from "./old-logs.ts";
import { segmentNumbers } from "./read-segments.ts";
import { createSegments } from "./segments.ts";

const NEW_LOG_FOLDER = "log-new";
const DRAFT_FOLDER = "migration";
const PROBE_FILE = "probe";
const TEMPORARY = ".tmp";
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
const FOREIGN =
  "Check --data-dir. If this was the folder of a node, keep it, and join with an empty folder as --data-dir.";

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
  const release = lockDataDir(path);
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
    trying(path, "cannot sync it", () => syncFolderNow(path));
    return { ...unlocked(path, version), release };
  } catch (error) {
    release();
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
    syncFolderNow(path);
    renameSync(join(draft, FORMAT_FILE), join(path, FORMAT_FILE));
    for (const line of changes) log?.(line);
  } catch (error) {
    throw error instanceof OrchError ? error : unwritable(path, "cannot migrate it", error);
  }
}

/** A folder that the caller's lock already protects. */
export function unlocked(path: string, version: string): DataDir {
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
  syncFolderNow(path);
  for (const name of [LOG_FOLDER, SNAPSHOT_FOLDER, LOG_ID_FILE]) {
    if (!existsSync(join(draft, name))) continue;
    if (existsSync(join(path, name))) renameSync(join(path, name), join(aside, name));
    syncFolderNow(aside);
    renameSync(join(draft, name), join(path, name));
    syncFolderNow(path);
  }
  rmSync(draft, { recursive: true });
}

/**
 * Moves the log, the snapshots and their keys from a locked folder into a subfolder, and creates a
 * new log. The node gets the sealing key again when it holds the log again. All other files stay,
 * such as the node's key. Returns the subfolder. After a crash on the way, the folder may be
 * refused as damaged, and the call can be repeated.
 */
export function renewLog(path: string, version: string): string {
  return trying(path, "cannot replace the log", () => {
    const aside = join(path, `${ASIDE}${new Date().toISOString().replaceAll(":", "-")}`);
    mkdirSync(aside, { mode: 0o700 });
    rmSync(join(path, DRAFT_FOLDER), { recursive: true, force: true });
    for (const name of [LOG_FOLDER, SNAPSHOT_FOLDER, LOG_ID_FILE, LOG_KEY_FILE, SEALING_KEY_FILE]) {
      if (existsSync(join(path, name))) renameSync(join(path, name), join(aside, name));
    }
    syncFolderNow(aside);
    syncFolderNow(path);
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

/**
 * The format of a folder whose node has not run with this version, and may not have run with the
 * previous release. Null for any other folder. Changes nothing. Throws OrchError.
 */
export function earlierFormat(path: string): number | null {
  if (!existsSync(join(path, FORMAT_FILE))) return null;
  const format = readFormat(path);
  // After an interrupted migration, the parts of the folder do not fit until `openDataDir` has run.
  const isMigrating = format > 1 && existsSync(join(path, DRAFT_FOLDER));
  return format < STARTING_DATA_FORMAT && !isMigrating ? format : null;
}

function makeFolder(path: string): void {
  mkdirSync(dirname(path), { recursive: true });
  try {
    mkdirSync(path, { mode: 0o700 });
    syncFolderNow(dirname(path));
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
    writeFileSync(file, Buffer.alloc(4096), { mode: 0o600, flush: true });
  } finally {
    rmSync(file, { force: true });
  }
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
    syncFolderNow(log);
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
      syncFolderNow(path);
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
  replaceFileNow(join(folder, name), text, { sync: "folder" });
}
