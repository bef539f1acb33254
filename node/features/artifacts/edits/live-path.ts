import { createHash, randomUUID } from "node:crypto";
import { constants, createReadStream } from "node:fs";
import * as fs from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { outputOf } from "../../../../io/programs.ts";
import { codeOf } from "../../../../lib/errors.ts";
import { FOLDER as OPEN_FOLDER } from "../../../../runtime/data/pinned.ts";
import { statOrNull } from "../../../../runtime/data/tools.ts";
import { type Entry, type Files, FOLDER } from "./merge.ts";

/* Reads and changes a path to which running tasks write, and follows none of their links. */

/** A pipe in the place of a file must not block. */
const PLAIN = constants.O_NOFOLLOW | constants.O_NONBLOCK;
const EXECUTABLE = 0o111;

/** Describes an unpacked seed. */
export async function filesAt(top: string, sender: string | undefined): Promise<Files> {
  const files = new Map<string, Entry>();
  const names = [""];
  for (const name of names) {
    const path = join(top, name);
    const content = (await contentAt(path)) ?? "";
    const isExecutable = content.startsWith("file") && ((await fs.stat(path)).mode & 0o100) !== 0;
    files.set(name, { content, sender, ...(isExecutable && { isExecutable }) });
    if (content === FOLDER) for (const each of await fs.readdir(path)) names.push(join(name, each));
  }
  return files;
}

async function contentAt(path: string): Promise<string | null> {
  const stats = await statOrNull(path);
  if (stats === null) return null;
  if (stats.isSymbolicLink()) return `link ${await fs.readlink(path)}`;
  if (!stats.isFile()) return stats.isDirectory() ? FOLDER : "special";
  await using file = await fs.open(path, constants.O_RDONLY | PLAIN);
  const sum = createHash("sha256");
  for await (const chunk of file.createReadStream({ autoClose: false })) sum.update(chunk);
  return `file ${sum.digest("base64url")}`;
}

export class LivePath {
  readonly #anchor: string;
  readonly #path: string;

  /** `anchor` is `path` or a folder above it. Only an admin can have made links down to there. */
  constructor(anchor: string, path: string) {
    this.#anchor = anchor;
    this.#path = path;
  }

  /** Changes when a move, a recovery or a restore replaces the data. Null if there is none. */
  identity(): Promise<string | null> {
    return this.#at("", async (path) => {
      const stats = await fs.lstat(path, { bigint: true });
      return `${stats.ino} ${stats.birthtimeNs}`;
    }).catch(asAbsent);
  }

  /** Whether the path is a link, or lies behind one. */
  isLinked(): Promise<boolean> {
    return this.#at("", async (path) => (await fs.lstat(path)).isSymbolicLink()).catch(
      (error: unknown) => ["ENOTDIR", "ELOOP"].includes(codeOf(error) ?? ""),
    );
  }

  read = (name: string): Promise<string | null> => this.#at(name, contentAt).catch(asAbsent);

  list = async (name: string): Promise<readonly string[]> => {
    const names = await this.#at(join(name, "any"), (path) => fs.readdir(dirname(path))).catch(
      asAbsent,
    );
    return (names ?? []).map((each) => join(name, each));
  };

  /** Leaves a folder that still has content. */
  remove(name: string): Promise<unknown> {
    return this.#at(name, async (path) => {
      if ((await statOrNull(path))?.isDirectory() !== true) return fs.rm(path, { force: true });
      await fs.rmdir(path).catch((error: unknown) => {
        if (codeOf(error) !== "ENOTEMPTY") throw error;
      });
    }).catch(asAbsent);
  }

  /** Keeps the node's version at `aside`. A file stays in place too, to pass on its owner. */
  setAside(name: string, aside: string): Promise<unknown> {
    return this.#at(name, async (path) => {
      const stats = await statOrNull(path);
      if (stats === null) return;
      await fs.mkdir(dirname(aside), { recursive: true });
      await outputOf(stats.isFile() ? "cp" : "mv", [stats.isFile() ? "-aT" : "-T", path, aside]);
    }).catch(asAbsent);
  }

  /**
   * Makes the name equal to `from`. A file that is replaced keeps its owner and mode, which its
   * task may have chosen. With `isMounted`, it keeps its inode too, because containers hold that.
   */
  write(name: string, from: string, isMounted: boolean): Promise<void> {
    return this.#at(name, async (path) => {
      const [sent, found] = [await fs.lstat(from), await statOrNull(path)];
      const old = sent.isFile() && found?.isFile() === true ? found : null;
      if (found?.isDirectory() === true) await fs.rmdir(path);
      else if (sent.isDirectory()) await fs.rm(path, { force: true });
      const isInPlace = sent.isDirectory() || (isMounted && old !== null);
      const draft = isInPlace ? path : join(dirname(path), `.orch-${randomUUID()}`);
      const { uid, gid, mode } = old ?? sent;
      try {
        if (sent.isSymbolicLink()) await fs.symlink(await fs.readlink(from), draft);
        else {
          if (sent.isDirectory()) await fs.mkdir(path, 0o700);
          const flags = isInPlace ? constants.O_WRONLY | constants.O_TRUNC | PLAIN : "wx";
          await using file = await fs.open(draft, sent.isFile() ? flags : OPEN_FOLDER, 0o600);
          // A container may create a device, and put it in the file's place at any moment.
          if (sent.isFile() && !(await file.stat()).isFile()) throw new Error(`${name} is no file`);
          if (sent.isFile()) await fs.writeFile(file, createReadStream(from));
          if (process.getuid?.() === 0) await file.chown(uid, gid);
          await file.chmod(((mode & ~EXECUTABLE) | (sent.mode & EXECUTABLE)) & 0o777);
          await file.sync();
        }
        if (!isInPlace) await fs.rename(draft, path);
      } finally {
        if (!isInPlace) await fs.rm(draft, { force: true });
      }
    });
  }

  /** The path that `use` gets stays right, even if a task swaps a folder above it for a link. */
  async #at<T>(name: string, use: (path: string) => Promise<T>): Promise<T> {
    const parts = relative(this.#anchor, join(this.#path, name)).split("/");
    const last = parts.pop() || ".";
    // Other programs can use this name too.
    const handles = `/proc/${process.pid}/fd`;
    let folder = await fs.open(this.#anchor, constants.O_RDONLY | constants.O_DIRECTORY);
    try {
      for (const part of parts) {
        const above = folder;
        folder = await fs.open(`${handles}/${above.fd}/${part}`, OPEN_FOLDER);
        await above.close();
      }
      return await use(`${handles}/${folder.fd}/${last}`);
    } finally {
      await folder.close();
    }
  }
}

function asAbsent(error: unknown): null {
  if (["ENOENT", "ENOTDIR", "ELOOP"].includes(codeOf(error) ?? "")) return null;
  throw error;
}
