import { createHash } from "node:crypto";
import {
  accessSync,
  chmodSync,
  constants,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  rmdirSync,
  rmSync,
  statfsSync,
} from "node:fs";
import { chmod, chown, mkdir, open, rename } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { fault, messageOf, OrchError } from "../lib/errors.ts";
import { unpackFolder } from "../lib/bytes/packed-folder.ts";
import type { ServiceFile } from "../state/spec.ts";
import type { ContainerSpec } from "./engine.ts";

/** The types of file systems that are only in memory, as statfs returns them: tmpfs and ramfs. */
const IN_MEMORY: ReadonlySet<number> = new Set([0x01_02_19_94, 0x85_84_58_f6]);
/** Where Linux has such a file system. A user who is not root can only write to the second. */
const MEMORY_FOLDERS = ["/run", "/dev/shm"];

type FilesOf = Pick<ContainerSpec, "job" | "files">;
/** Returns the content of one version. Throws OrchError if no log holder gives it now. */
export type FetchContent = (job: string, file: ServiceFile) => Promise<Uint8Array>;

/**
 * The configs and secrets of this node's tasks, as files that their containers can mount. Configs
 * are in the data folder. Secrets are only in memory, so after a reboot they are fetched again.
 * Tasks with the same version share a file. A file never changes, because a container that restarts
 * must find the same one.
 */
export class FileStore {
  readonly #configs: string;
  /** Null if this machine has no file system in memory that orch may use. */
  readonly #secrets: string | null;
  readonly #fetch: FetchContent;
  /** The files that are being written, by path. */
  readonly #writing = new Map<string, Promise<void>>();

  /** `runtimeDir`: a folder of the node. Nothing else may use its subfolder `configs`. */
  constructor(runtimeDir: string, fetch: FetchContent) {
    this.#configs = join(runtimeDir, "configs");
    this.#secrets = secretFolder(runtimeDir);
    this.#fetch = fetch;
  }

  /**
   * Returns the path of each file of a container, in the order of its spec. First fetches and
   * writes those that are missing. Throws OrchError.
   */
  async provide({ job, files }: FilesOf): Promise<readonly string[]> {
    const paths: string[] = [];
    for (const file of files) {
      const path = this.#pathOf(job, file);
      await this.#ensure(path, job, file);
      paths.push(path);
    }
    return paths;
  }

  /**
   * Deletes the files that none of these containers uses. This is synchronous, because a later
   * container may need one of the files again.
   */
  sweep(containers: readonly FilesOf[]): void {
    const used = new Set(
      containers.flatMap(({ job, files }) =>
        files.map((file) => (this.#folderOf(file) === null ? "" : this.#pathOf(job, file))),
      ),
    );
    for (const folder of [this.#configs, this.#secrets]) {
      if (folder === null || !isOwnFolder(folder)) continue;
      for (const name of readdirSync(folder)) {
        const path = join(folder, name);
        const isNew = [...this.#writing.keys()].some((written) => path.startsWith(written));
        if (!used.has(path) && !isNew) remove(path);
      }
      if (readdirSync(folder).length === 0) rmdirSync(folder);
    }
  }

  #folderOf({ kind }: ServiceFile): string | null {
    return kind === "config" ? this.#configs : this.#secrets;
  }

  #pathOf(job: string, file: ServiceFile): string {
    const { kind, external, name, version, isFolder, uid, gid, mode } = file;
    const folder = this.#folderOf(file);
    if (folder === null) throw noMemory(file);
    const identity = [kind, external ? null : job, name, version, isFolder, uid, gid, mode];
    return join(folder, createHash("sha256").update(JSON.stringify(identity)).digest("hex"));
  }

  async #ensure(path: string, job: string, file: ServiceFile): Promise<void> {
    const running = this.#writing.get(path);
    if (running !== undefined) return running;
    // Another user of the machine may have put the folder there, with files of their choice.
    if (isOwnFolder(dirname(path)) && existsSync(path)) return;
    const writing = this.#write(path, job, file);
    this.#writing.set(path, writing);
    try {
      await writing;
    } finally {
      this.#writing.delete(path);
    }
  }

  async #write(path: string, job: string, file: ServiceFile): Promise<void> {
    const content = await this.#fetch(job, file);
    const temporary = `${path}.new`;
    try {
      makeOwnFolder(dirname(path));
      remove(temporary);
      if (file.isFolder) await writeFolder(temporary, content, file);
      else await writeOne(temporary, content, file, file.mode);
      await rename(temporary, path);
    } catch (error) {
      if (error instanceof OrchError) throw error;
      const message = `Cannot write the ${file.kind} "${file.name}" on this node: ${messageOf(error)}`;
      const hint = `Check that ${dirname(path)} is writable and not full.`;
      throw new OrchError(fault("engine-unavailable", message, hint), error);
    }
  }
}

async function writeFolder(path: string, content: Uint8Array, file: ServiceFile): Promise<void> {
  const files = unpackFolder(Buffer.from(content).toString("utf8"));
  if (files === null) {
    const message = `The content of ${file.kind} "${file.name}" is not a packed folder`;
    throw new OrchError(
      fault("engine-refused", message, "Run the job again with its Compose file."),
    );
  }
  await mkdir(path, { mode: 0o755 });
  for (const { path: inner, mode, data } of files) {
    await mkdir(join(path, dirname(inner)), { recursive: true, mode: 0o755 });
    if (data === null) await mkdir(join(path, inner), { recursive: true });
    else await writeOne(join(path, inner), Buffer.from(data, "base64"), file, mode);
  }
  // Set the modes of folders last, innermost first, because a mode may forbid changes.
  const folders = files.filter(({ data }) => data === null).toReversed();
  for (const { path: inner, mode } of [...folders, { path: "", mode: file.mode }]) {
    await give(join(path, inner), file, mode);
    await chmod(join(path, inner), mode);
  }
}

/** Removes a file or folder if it exists, even if it is read-only. */
function remove(path: string): void {
  // Root needs no permission, and must not walk through folders that another user can change.
  if (process.getuid?.() !== 0) makeWritable(path);
  rmSync(path, { recursive: true, force: true });
}

function makeWritable(path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) return;
  chmodSync(path, 0o700);
  for (const name of readdirSync(path)) makeWritable(join(path, name));
}

async function writeOne(
  path: string,
  content: Uint8Array,
  file: ServiceFile,
  mode: number,
): Promise<void> {
  const handle = await open(path, "wx", 0o600);
  try {
    await handle.writeFile(content);
    // After a power failure, a container must not find an empty file.
    await handle.sync();
  } finally {
    await handle.close();
  }
  await give(path, file, mode);
  await chmod(path, mode);
}

/**
 * Sets a file's owner, which only root may do. A failure is ignored if everybody may read the file,
 * or if the owner should be root, who may read all files in the container.
 */
async function give(
  path: string,
  { kind, name, uid, gid }: ServiceFile,
  mode: number,
): Promise<void> {
  try {
    await chown(path, uid, gid);
  } catch (error) {
    if ((mode & 0o004) !== 0 || uid === 0) return;
    const message = `Cannot give the ${kind} "${name}" to user ${uid}, because orch does not run as root on this node`;
    const hint = "Run orch as root, or use the mode 0444.";
    throw new OrchError(fault("engine-refused", message, hint), error);
  }
}

/**
 * The folder for a node's secrets, in a file system that is only in memory. Null if the machine has
 * none that this process may use. The name contains a hash of the node's own folder, because
 * several nodes may run on a machine.
 */
export function secretFolder(runtimeDir: string): string | null {
  const hash = createHash("sha256").update(resolve(runtimeDir)).digest("hex");
  const base = MEMORY_FOLDERS.find(isInMemory);
  return base === undefined ? null : join(base, `orch-${hash.slice(0, 16)}`);
}

function isInMemory(folder: string): boolean {
  try {
    accessSync(folder, constants.W_OK);
    return IN_MEMORY.has(statfsSync(folder).type);
  } catch {
    return false;
  }
}

/**
 * Creates a folder that only this user can read. Refuses one that somebody else has put there,
 * because every user may write to /dev/shm.
 */
export function makeOwnFolder(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o700 });
  if (!isOwnFolder(path)) throw new Error(`${path} belongs to another user`);
}

/** Whether this is a folder of this user that nobody else can read. */
function isOwnFolder(path: string): boolean {
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined || !found.isDirectory()) return false;
  return found.uid === process.getuid?.() && (found.mode & 0o077) === 0;
}

function noMemory({ name }: ServiceFile): OrchError {
  const message = `Secret "${name}" cannot be on this node, because neither ${MEMORY_FOLDERS.join(" nor ")} is a file system in memory that orch may write to`;
  const hint = "Mount a tmpfs at /dev/shm, or run the service on other nodes with a constraint.";
  return new OrchError(fault("engine-refused", message, hint));
}
