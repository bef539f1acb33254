import { constants, existsSync } from "node:fs";
import { mkdir, open, readFile, rename, rm, statfs } from "node:fs/promises";
import { z } from "zod";
import { syncFolder } from "../../io/files.ts";
import { fault, OrchError, orNull } from "../../lib/errors.ts";
import { isMissing } from "../data/paths.ts";
import { runTool } from "../data/tools.ts";
import type { SetFolders } from "./folders.ts";

/* The image of a mirror set on this node's disk, and the note beside it. */

export const MIB: number = 2 ** 20;
/**
 * The length of every image, which is sparse beyond its file system. So that can grow while it is
 * mounted, although no program between it and the images can change its size.
 */
export const IMAGE_BYTES: number = 2 ** 42;
/** Images never shrink, so they must leave as much of a disk as ends its disk pressure. */
const RESERVE = { share: 0.15, maxBytes: 3072 * MIB } as const;
/** Disks write a sector whole or not at all. */
const NOTE_BYTES = 512;
/** With it, a newer mkfs uses no feature that the kernel of another node may lack. */
const OLD_FEATURES = "/usr/share/xfsprogs/mkfs/lts_5.15.conf";

const noteSchema = z.object({
  epoch: z.int(),
  /** The start of the image that the disk has room for. The file system is never larger. */
  reservedBytes: z.int(),
  /** The image has all writes from before its owner began to record changes under this name. */
  checkpoint: z.string().nullable(),
  /** Set from the start of a catch-up to its end. */
  isTorn: z.boolean().optional(),
});
export type Note = z.infer<typeof noteSchema>;

export function imageOf({ disk }: SetFolders): string {
  return `${disk}/image`;
}

export async function readNote({ disk }: SetFolders): Promise<Note> {
  const text = await readFile(`${disk}/note`, "utf8").catch((error: unknown) => {
    if (isMissing(error)) return "";
    throw error;
  });
  const note = orNull(() => noteSchema.parse(JSON.parse(text)));
  return note ?? { epoch: 0, reservedBytes: 0, checkpoint: null };
}

/** It overwrites the note in place, because an owner must be able to go on with a full disk. */
export function writeNote(folders: SetFolders, changes: Partial<Note>): Promise<void> {
  // Growth runs beside the keeper's actions, and neither may undo the other's change.
  const before = noteWrites.get(folders.disk) ?? Promise.resolve();
  const write = before.then(() => changeNote(folders, changes));
  const ended = write.catch(() => undefined);
  noteWrites.set(folders.disk, ended);
  return write.finally(
    () => noteWrites.get(folders.disk) === ended && noteWrites.delete(folders.disk),
  );
}

const noteWrites = new Map<string, Promise<unknown>>();

async function changeNote(folders: SetFolders, changes: Partial<Note>): Promise<void> {
  const [path, note] = [`${folders.disk}/note`, { ...(await readNote(folders)), ...changes }];
  const isNew = !existsSync(path);
  await mkdir(folders.disk, { recursive: true, mode: 0o700 });
  await using file = await open(path, constants.O_WRONLY | constants.O_CREAT, 0o600);
  await file.write(JSON.stringify(note).padEnd(NOTE_BYTES), 0);
  await file.sync();
  for (const folder of isNew ? ["", "/..", "/../.."] : []) await syncFolder(folders.disk + folder);
}

/** Resolves when the disk has written something. It changes nothing that counts. */
export async function touchDisk({ disk }: SetFolders): Promise<void> {
  await using file = await open(`${disk}/note`, "r+");
  await file.write(" ", NOTE_BYTES - 1);
  await file.sync();
}

/** Replaces the image by one that is all zeros. */
export async function makeImage(
  folders: SetFolders,
  bytes: number,
  signal: AbortSignal,
): Promise<void> {
  await deleteImage(folders);
  {
    await using file = await open(imageOf(folders), "wx", 0o600);
    await file.truncate(IMAGE_BYTES);
  }
  await reserve(folders, bytes, signal);
  await syncFolder(folders.disk);
}

export async function deleteImage(folders: SetFolders): Promise<void> {
  await writeNote(folders, { reservedBytes: 0, checkpoint: null, isTorn: false });
  await rm(imageOf(folders), { force: true });
}

/** Keeps the image beside the set's folder, where only a user deletes it. */
export async function setImageAside(folders: SetFolders, epoch: number): Promise<void> {
  await rename(imageOf(folders), `${folders.disk}.before-recovery-${epoch}`);
  await syncFolder(`${folders.disk}/..`);
}

/** How much more of the disk images may take. */
export async function spareBytes({ disk }: SetFolders): Promise<number> {
  const { bavail, blocks, bsize } = await statfs(disk);
  return bavail * bsize - Math.min(RESERVE.maxBytes, RESERVE.share * blocks * bsize);
}

/** Allocates the start of the image, so that no write to it can find the disk full. */
export async function reserve(
  folders: SetFolders,
  bytes: number,
  signal: AbortSignal,
): Promise<void> {
  const [{ reservedBytes }, spare] = [await readNote(folders), await spareBytes(folders)];
  if (bytes <= reservedBytes) return;
  const lackingMib = Math.ceil((bytes - reservedBytes - spare) / MIB);
  if (lackingMib > 0) {
    const message = `The disk lacks ${lackingMib} MiB for the image of the mirrored data`;
    const hint = `Free some space on the disk of ${folders.disk}.`;
    throw new OrchError(fault("too-large", message, hint));
  }
  const range = [`--offset=${reservedBytes}`, `--length=${bytes - reservedBytes}`];
  await runTool(["fallocate", ...range, imageOf(folders)], signal);
  await writeNote(folders, { reservedBytes: bytes });
}

/** Makes a new image with an empty file system. Its reflinks make snapshots instant. */
export async function formatImage(
  folders: SetFolders,
  bytes: number,
  signal: AbortSignal,
): Promise<void> {
  await makeImage(folders, bytes, signal);
  const sizes = ["-d", `size=${bytes},agcount=2`, "-l", "size=64m", "-s", "size=4096"];
  const format = (...features: readonly string[]): Promise<string> =>
    runTool(["mkfs.xfs", "-qKf", ...features, ...sizes, imageOf(folders)], signal);
  // The mkfs of Debian 12 cannot read its own file, and has these features by default.
  await format("-c", `options=${OLD_FEATURES}`).catch(() => format());
}

/** Puts all that was written to the image on the disk. Throws if some of it was lost. */
export async function flushImage(folders: SetFolders, signal: AbortSignal): Promise<void> {
  await runTool(["sync", "--", imageOf(folders)], signal);
}
