import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, rm, statfs, writeFile } from "node:fs/promises";
import type { Socket } from "node:net";
import { z } from "zod";
import { readFileText, replaceLink } from "../../io/files.ts";
import { pollUntil, whileWaiting } from "../../io/waits.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import type { Command } from "../daemon/launch.ts";
import { runTool } from "../data/tools.ts";
import type { Work } from "../data/work.ts";
import { linkOf, type SetFolders } from "./folders.ts";
import { isRunning, killHelpers, readProcess, startHelper } from "./helpers.ts";
import { IMAGE_BYTES, readNote } from "./image.ts";
import { mountPointOf } from "./mount.ts";
import { daemonOf, flushBoth, qmp } from "./qemu.ts";
import { KEY_USER, type Offer, type Stream } from "./server.ts";

/*
 * The owner's link to its mirror. qemu reaches the mirror through a relay that takes one connection
 * and then ends. When that breaks, qemu holds all writes while it tries to connect again, and only
 * `releaseLink` gives it something to connect to. So no failure can confirm a write.
 */

/** The mirror's node, as its owner asks it. */
export interface MirrorPeer {
  begin(asked: { readonly bytes: number; readonly checkpoints: readonly string[] }): Promise<Offer>;
  /** `take` hands the socket to a program, before the mirror sends its first byte. */
  connect(stream: Stream, take: (socket: Socket) => Promise<void>): Promise<void>;
  checkpoint(name: string): Promise<void>;
  reserve(bytes: number): Promise<void>;
}

/** The longest time that qemu accepts, which is 136 years. */
const RECONNECT_S = 2 ** 32 - 1;
const POLL_MS = 50;
/** With a pre-shared key, GnuTLS would choose ChaCha20, which most servers compute far slower. */
const CIPHERS = "NORMAL:-CIPHER-ALL:+AES-128-GCM:+CHACHA20-POLY1305";

const nodesSchema = z.array(
  z.object({
    "node-name": z.string(),
    "dirty-bitmaps": z.array(z.object({ name: z.string().optional(), count: z.int() })).default([]),
  }),
);
const jobsSchema = z.array(
  z.object({
    status: z.string(),
    error: z.string().optional(),
    "current-progress": z.number(),
    "total-progress": z.number(),
  }),
);

export interface LinkObservation {
  readonly epoch: number;
  readonly isSynced: boolean;
  /** Whether a connection for which writes wait has ended. */
  readonly isCut: boolean;
}

export function observeLink(folders: SetFolders): LinkObservation | null {
  const link = linkOf(folders);
  const epoch = readFileText(`${link}/epoch`);
  if (epoch === null) return null;
  const isCut = [`${link}/live`, `${link}/changes`].some(
    (name) => existsSync(`${name}.pid`) && !isRunning(name),
  );
  return { epoch: Number(epoch), isSynced: existsSync(`${link}/synced`), isCut };
}

/** Changes whenever bytes pass between the owner and its mirror. */
export function trafficOf(folders: SetFolders): string | null {
  return readProcess(`${linkOf(folders)}/live`, "io");
}

export async function beginLink(folders: SetFolders, epoch: number): Promise<void> {
  await mkdir(linkOf(folders), { recursive: true, mode: 0o700 });
  await writeFile(`${linkOf(folders)}/epoch`, String(epoch));
}

/**
 * Brings the mirror's image up to date while tasks write, and marks the link as synced. Abort the
 * signal before the link is released, because from then on every write seems to reach the mirror.
 */
export async function catchUp(
  folders: SetFolders,
  peer: MirrorPeer,
  bytesPerSecond: number,
  work: Work,
): Promise<void> {
  const [link, { signal }] = [linkOf(folders), work];
  const ask = qmp.bind(null, folders, signal);
  const checkpoints = (await changedBytes(folders, signal)).keys().toArray();
  const offer = await peer.begin({ bytes: (await readNote(folders)).reservedBytes, checkpoints });
  await writeFile(`${link}/keys.psk`, `${KEY_USER}:${offer.key}\n`);
  const bitmap = offer.checkpoint ?? (await seed(folders, peer, bytesPerSecond, work));
  const key = { id: "key", dir: link, endpoint: "client", username: KEY_USER, priority: CIPHERS };
  await ask("object-add", { "qom-type": "tls-creds-psk", ...key });
  for (const stream of ["changes", "live"] as const) {
    const server = { type: "unix", path: await relay(folders, peer, stream) };
    const client = { server, "tls-creds": "key", "reconnect-delay": RECONNECT_S };
    await ask("blockdev-add", { driver: "nbd", "node-name": stream, ...client });
  }
  await ask("blockdev-reopen", { options: [{ driver: "raw", "node-name": "far", file: "live" }] });
  // The job copies a changed block before a task may overwrite it, so no old content arrives late.
  const job = { "job-id": "catch-up", device: "disk", target: "changes", "auto-dismiss": false };
  const copy = { sync: "bitmap", bitmap, "bitmap-mode": "never", speed: bytesPerSecond };
  await ask("blockdev-backup", { ...job, ...copy });
  const error = await endOfJob(folders, work);
  if (error !== undefined)
    throw new OrchError(fault("data-unwritable", `The mirror cannot catch up: ${error}`, ""));
  await rm(`${link}/changes.pid`);
  await ask("blockdev-del", { "node-name": "changes" });
  await checkpoint(folders, peer, signal);
  signal.throwIfAborted();
  await writeFile(`${link}/synced`, "");
}

/** Starts the relay of a stream, and returns the path at which it takes its one connection. */
async function relay(folders: SetFolders, peer: MirrorPeer, stream: Stream): Promise<string> {
  const name = `${linkOf(folders)}/${stream}`;
  const command: Command = ["socat", "-b262144", `UNIX-LISTEN:${name}.relay`, "STDIO"];
  const readyFile = `${name}.relay`;
  await peer.connect(stream, (socket) => startHelper(name, command, { socket, readyFile }));
  await replaceLink(name, `${stream}.relay`);
  return name;
}

/**
 * Copies the allocated blocks into the mirror's empty image, and returns the checkpoint from before
 * that. Tasks do not wait for the mirror meanwhile, so its failure costs them nothing.
 */
async function seed(
  folders: SetFolders,
  peer: MirrorPeer,
  bytesPerSecond: number,
  { signal, progress }: Work,
): Promise<string> {
  const name = await recordChanges(folders, signal);
  try {
    const reader = ["nbdkit", "-r", "--exit-with-parent", "--filter=truncate", "--filter=rate"];
    const source = [
      ...reader,
      "nbd",
      `socket=${daemonOf(folders)}.nbd`,
      "export=local",
      `rate=${8 * bytesPerSecond}`,
      `truncate=${(await readNote(folders)).reservedBytes}`,
    ];
    const query = `socket=${await relay(folders, peer, "seed")}&tls-psk-file=${linkOf(folders)}/keys.psk`;
    const flags = ["--destination-is-zero", "--connections=1", "--requests=8", "--flush"];
    const target = `nbds+unix://${KEY_USER}@/?${query}`;
    const { blocks, bavail, bsize } = await statfs(mountPointOf(folders));
    const copying = runTool(["nbdcopy", ...flags, "--", "[", ...source, "]", target], signal);
    const sent = (): string => readProcess(`${linkOf(folders)}/seed`, "io") ?? "";
    for await (const io of whileWaiting(copying, sent, 1_000)) {
      const totalBytes = (blocks - bavail) * bsize;
      const doneBytes = Math.min(totalBytes, Number(/wchar: (\d+)/u.exec(io)?.[1] ?? totalBytes));
      progress({ doneBytes, totalBytes, leftMs: null });
    }
    await peer.checkpoint(name);
    return name;
  } catch (error) {
    const bitmap = { node: "disk", name };
    const limit = AbortSignal.timeout(1_000);
    await qmp(folders, limit, "block-dirty-bitmap-remove", bitmap).catch(() => undefined);
    throw error;
  }
}

/** Lets qemu record which blocks are written from now on, and returns the name of that record. */
async function recordChanges(folders: SetFolders, signal: AbortSignal): Promise<string> {
  const name = randomBytes(12).toString("hex");
  await qmp(folders, signal, "block-dirty-bitmap-add", { node: "disk", name });
  return name;
}

/** Returns how much was written since each checkpoint. */
export async function changedBytes(
  folders: SetFolders,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, number>> {
  const disk = (await nodesOf(folders, signal)).find((node) => node["node-name"] === "disk");
  const bitmaps = disk?.["dirty-bitmaps"] ?? [];
  return new Map(bitmaps.flatMap(({ name, count }) => (name === undefined ? [] : [[name, count]])));
}

async function nodesOf(
  folders: SetFolders,
  signal: AbortSignal,
): Promise<z.infer<typeof nodesSchema>> {
  return nodesSchema.parse(await qmp(folders, signal, "query-named-block-nodes", { flat: true }));
}

/**
 * Flushes both disks, and moves the point from which this mirror would catch up after an absence.
 * Call it only while the mirror gets every write and lacks no earlier one.
 */
export async function checkpoint(
  folders: SetFolders,
  peer: MirrorPeer,
  signal: AbortSignal,
): Promise<void> {
  const earlier = (await changedBytes(folders, signal)).keys();
  const name = await recordChanges(folders, signal);
  await flushBoth(folders, signal);
  signal.throwIfAborted();
  await peer.checkpoint(name);
  await writeFile(`${linkOf(folders)}/checkpoint`, name);
  for (const old of earlier)
    await qmp(folders, signal, "block-dirty-bitmap-remove", { node: "disk", name: old });
}

/** Waits until qemu has no job, and returns the error of the last one. */
async function endOfJob(
  folders: SetFolders,
  { signal, progress }: Work,
): Promise<string | undefined> {
  let job: z.infer<typeof jobsSchema>[number] | undefined;
  const hasEnded = async (): Promise<boolean> => {
    [job] = jobsSchema.parse(await qmp(folders, signal, "query-jobs"));
    if (job === undefined) return true;
    const [doneBytes, totalBytes] = [job["current-progress"], job["total-progress"]];
    progress({ doneBytes, totalBytes, leftMs: null });
    return job.status === "concluded";
  };
  await pollUntil(hasEnded, Infinity, POLL_MS);
  if (job !== undefined) await qmp(folders, signal, "job-dismiss", { id: "catch-up" });
  return job?.error;
}

/**
 * Lets the owner go on alone. Call it only when the log has dropped the link's mirror. A sink takes
 * the mirror's place and answers the held writes, because qemu changes its graph only when no
 * request is open. `idle` resolves when the aborted work on the link has ended.
 */
export async function releaseLink(
  folders: SetFolders,
  idle: Promise<unknown>,
  signal: AbortSignal,
): Promise<void> {
  const [link, ask] = [linkOf(folders), qmp.bind(null, folders, signal)];
  await idle;
  // From now on the images differ, so `takeCheckpoint` must find nothing.
  await rm(`${link}/checkpoint`, { force: true });
  if (existsSync(`${link}/keys.psk`) && !isRunning(`${link}/sink`)) {
    for (const file of ["socket", "ready"]) await rm(`${link}/sink.${file}`, { force: true });
    const tls = ["--tls=require", `--tls-psk=${link}/keys.psk`];
    const listen = ["--foreground", `--unix=${link}/sink.socket`, `--pidfile=${link}/sink.ready`];
    const command: Command = ["nbdkit", ...listen, ...tls, "null", String(IMAGE_BYTES)];
    await startHelper(`${link}/sink`, command, { readyFile: `${link}/sink.ready` });
  }
  for (const stream of ["live", "changes"]) await replaceLink(`${link}/${stream}`, "sink.socket");
  await killHelpers(`UNIX-LISTEN:${link}/`);
  // It fails if there is no job, or if that has ended.
  await ask("job-cancel", { id: "catch-up" }).catch(() => undefined);
  await endOfJob(folders, { signal, progress: () => undefined });
  const far = { driver: "raw", "node-name": "far", file: "nowhere" };
  await ask("blockdev-reopen", { options: [far] });
  for (const { "node-name": name } of await nodesOf(folders, signal))
    if (name === "live" || name === "changes") await ask("blockdev-del", { "node-name": name });
  await ask("object-del", { id: "key" }).catch(() => undefined);
  await killHelpers(`${link}/`);
  await rm(link, { recursive: true, force: true });
}
