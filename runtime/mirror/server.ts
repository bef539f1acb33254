import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, rm, writeFile } from "node:fs/promises";
import type { Socket } from "node:net";
import { readFileText } from "../../io/files.ts";
import type { SetFolders } from "./folders.ts";
import { complaintOf, killHelpers, startHelper } from "./helpers.ts";
import { flushImage, imageOf, makeImage, readNote, reserve, writeNote } from "./image.ts";

/*
 * The mirror's side. Each connection of the owner gets an nbdkit of its own, which listens on no
 * port and ends with that connection.
 */

/** `seed` fills a new image, `changes` brings it up to date, and `live` has the tasks' writes. */
export const STREAMS = ["seed", "changes", "live"] as const;
export type Stream = (typeof STREAMS)[number];

/** The name under which both ends know the key of a link. */
export const KEY_USER = "owner";

/**
 * After an error of its disk, nbdkit waits 63 years for its next try. An answer with the error
 * would fail the owner's write, and a prompt second flush could succeed although data was lost.
 */
const HOLD_ERRORS = ["retry-request-retries=1", "retry-request-delay=2000000000"];
/** When it is told to end, as at a shutdown, nbdkit would answer the open writes with an error. */
const END_ABRUPTLY = `exec 3<&0; env --block-signal "$@" <&3 3<&- & trap 'kill -9 $!' HUP INT TERM; wait`;
const DISK_ERROR = /error: (?:pwrite|fdatasync|zero|fallocate)/u;

export interface Offer {
  readonly key: string;
  /** The owner's checkpoint from which the image can catch up. Null if it is empty. */
  readonly checkpoint: string | null;
}

/** Gets the image ready for the owner of this epoch, who records changes since `checkpoints`. */
export async function beginServing(
  folders: SetFolders,
  owner: {
    readonly epoch: number;
    readonly bytes: number;
    readonly checkpoints: readonly string[];
  },
  signal: AbortSignal,
): Promise<Offer> {
  const [folder, key] = [`${folders.run}/server`, randomBytes(32).toString("hex")];
  await mkdir(folder, { recursive: true, mode: 0o700 });
  await writeFile(`${folder}/epoch`, String(owner.epoch), { flag: "wx" });
  await writeFile(`${folder}/keys.psk`, `${KEY_USER}:${key}\n`);
  const { checkpoint } = await readNote(folders);
  const isKnown = checkpoint !== null && owner.checkpoints.includes(checkpoint);
  const isKept = isKnown && existsSync(imageOf(folders));
  await (isKept ? reserve : makeImage)(folders, owner.bytes, signal);
  await writeNote(folders, { isTorn: true });
  return { key, checkpoint: isKept ? checkpoint : null };
}

export function servedEpoch({ run }: SetFolders): number | null {
  const text = readFileText(`${run}/server/epoch`);
  return text === null ? null : Number(text);
}

/**
 * Hands the socket to nbdkit. A stream is served only once, because a new server would confirm the
 * flush of writes that the machine may have lost meanwhile.
 */
export async function serveStream(
  folders: SetFolders,
  stream: Stream,
  socket: Socket,
): Promise<void> {
  const name = `${folders.run}/server/${stream}`;
  await writeFile(`${name}.taken`, "", { flag: "wx" });
  const tls = ["--tls=require", `--tls-psk=${folders.run}/server/keys.psk`];
  const [filter, holding] =
    stream === "seed" ? [[], []] : [["--filter=retry-request"], HOLD_ERRORS];
  const file = ["file", imageOf(folders), ...holding];
  const server = ["nbdkit", "--single", ...tls, ...filter, ...file];
  await startHelper(name, ["sh", "-c", END_ABRUPTLY, "sh", ...server], { socket });
}

/** The first error of the disk for which a write of the owner waits. */
export function diskErrorOf({ run }: SetFolders): string | undefined {
  return STREAMS.flatMap((stream) => complaintOf(`${run}/server/${stream}`, DISK_ERROR) ?? [])[0];
}

/** Notes that the image has all that the owner had written before this checkpoint. */
export async function noteCheckpoint(
  folders: SetFolders,
  checkpoint: string,
  signal: AbortSignal,
): Promise<void> {
  await flushImage(folders, signal);
  // Only the checkpoint after the seed comes before that stream.
  const isTorn = !existsSync(`${folders.run}/server/live.taken`);
  await writeNote(folders, { checkpoint, isTorn });
  await writeFile(`${folders.run}/checkpoint`, checkpoint);
}

/** When this returns, no former owner can write to the image. Nothing starts a server at boot. */
export async function fence({ run }: SetFolders): Promise<void> {
  await killHelpers(`${run}/server/`);
  await rm(`${run}/server`, { recursive: true, force: true });
}
