import { createReadStream } from "node:fs";
import { chmod, lchown, mkdir, open, symlink } from "node:fs/promises";
import { join, posix } from "node:path";
import { Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import tar from "tar-stream";
import { type TarContent, tarHeader } from "./tar-header.ts";

/* A folder or file that travels, as a tar archive. See decision 0086. */

type Bytes = AsyncIterable<Uint8Array>;

/** The name that the folder or file itself has in its archive. */
export const TOP = "content";
const BLOCK_BYTES = 512;
/** The library writes no larger user or group id into a plain header. */
const MAX_PLAIN_ID = 0o777_777;
/** The library replaces a mode of 0, and drops this bit. */
const KEEPS_MODE = 0o100_000;
/** A large file is flushed in steps, so that the log's own writes never wait for all of it. */
const SYNC_BYTES = 16 << 20;

export interface FolderEntry {
  /** Relative to the folder, with `/`. Empty for the folder or file itself. */
  readonly path: string;
  readonly type: "directory" | "file" | "symlink";
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /** 0 unless it is a file. */
  readonly size: number;
  readonly linkname: string | null;
  /** Where a file is read, if not at its path. */
  readonly source?: string;
}

/**
 * Packs these entries of `root`, in which each folder comes before its content. The archive has no
 * dates, so equal entries give equal bytes. Throws if a file cannot be read, or has another size.
 */
export async function* packEntries(root: string, entries: readonly FolderEntry[]): Bytes {
  for (const { path, mode, source = join(root, path), ...entry } of entries) {
    const { uid, gid, size } = entry;
    const isPlain = Math.max(uid, gid) <= MAX_PLAIN_ID;
    yield* tarHeader({
      ...entry,
      linkname: entry.linkname ?? "",
      name: posix.join(TOP, path),
      mode: mode | KEEPS_MODE,
      mtime: new Date(0),
      ...(!isPlain && { pax: { uid: String(uid), gid: String(gid) } }),
    });
    if (entry.type !== "file") continue;
    const file = createReadStream(source, { end: size });
    yield* file;
    if (file.bytesRead !== size) throw new Error(`${source} has changed meanwhile`);
    yield Buffer.alloc((BLOCK_BYTES - (size % BLOCK_BYTES)) % BLOCK_BYTES);
  }
  yield Buffer.alloc(2 * BLOCK_BYTES);
}

/**
 * Creates `TOP` in the empty folder `into`. Each entry must be new, and lie in a folder that the
 * archive has created, so neither a name nor a link leads elsewhere. Throws otherwise.
 */
export async function unpackEntries(archive: Bytes, into: string): Promise<void> {
  const folders = new Map<string, tar.Header>();
  const write = async (header: tar.Header, content: TarContent): Promise<void> => {
    const { name, type, linkname } = header;
    const isTop = name === TOP && type !== "symlink";
    if (!isTop && (!folders.has(posix.dirname(name)) || posix.normalize(name) !== name))
      throw new Error(`its archive has the name ${JSON.stringify(name)} outside of its folders`);
    const path = join(into, name);
    if (type === "file") return writeFile(path, content).then(() => give(path, header));
    content.resume();
    if (type === "symlink") return symlink(linkname, path).then(() => give(path, header));
    if (type !== "directory") throw new Error(`its archive has an entry of the type ${type}`);
    await mkdir(path, 0o700);
    folders.set(name, header);
  };
  const entries = tar.extract();
  entries.on("entry", (header, content, next) => {
    write(header, content).then(() => next(), next);
  });
  await pipeline(archive, entries);
  if (folders.size === 0) await (await open(join(into, TOP))).close();
  for (const [name, header] of folders) await give(join(into, name), header);
}

async function writeFile(path: string, content: TarContent): Promise<void> {
  await using file = await open(path, "wx", 0o600);
  let unsyncedBytes = 0;
  const append = async (chunk: Uint8Array): Promise<void> => {
    await file.appendFile(chunk);
    unsyncedBytes += chunk.length;
    if (unsyncedBytes < SYNC_BYTES) return;
    unsyncedBytes = 0;
    await file.datasync();
  };
  const write = (chunk: Uint8Array, _: unknown, done: (error?: Error) => void): void =>
    void append(chunk).then(() => done(), done);
  // The archive may have failed during `open`, and a pipeline from a dead stream never ends.
  if (content.destroying) throw new Error(`its archive ends before ${path}`);
  await pipeline(content, new Writable({ write }));
}

/** Only root may set any owner. That matters only for what not everybody may read. */
async function give(path: string, { type, mode, pax, ...header }: tar.Header): Promise<void> {
  const owner = { ...header, ...Object(pax) };
  const [uid, gid] = [Number(owner.uid), Number(owner.gid)];
  const self = process.getuid?.();
  await lchown(path, uid, gid).catch((error: unknown) => {
    if (self === 0) throw error;
    if ((mode & 0o004) === 0 && uid !== 0 && uid !== self)
      throw new Error(`only root can give ${header.name} to user ${uid}`);
  });
  // Any other user than root could not delete the files of a read-only folder.
  const own = type === "directory" && self !== 0 ? 0o700 : 0;
  if (type !== "symlink") await chmod(path, mode | own);
}
