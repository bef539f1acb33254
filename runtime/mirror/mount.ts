import { mkdir, readlink, rm, writeFile } from "node:fs/promises";
import { readFileText, replaceLink } from "../../io/files.ts";
import type { Command } from "../daemon/launch.ts";
import { mountPoints } from "../data/paths.ts";
import { runTool } from "../data/tools.ts";
import type { MirrorObservation } from "../worker/mirror.ts";
import type { SetFolders } from "./folders.ts";
import { takeCheckpoint } from "./handover.ts";
import { isRunning, killHelpers, startHelper } from "./helpers.ts";
import { flushImage, IMAGE_BYTES, imageOf, writeNote } from "./image.ts";
import { daemonOf, qmp } from "./qemu.ts";
import { sendSignal } from "../../io/signals.ts";

/*
 * The owner's mount: XFS → loop device → nbdfuse → qemu-storage-daemon → both images. qemu's quorum
 * driver confirms a write or a flush only if both of its children have. See decision 0151.
 */

/** The nodes of qemu's graph, from the bottom. `far` leads to `nowhere` unless there is a link. */
function blockNodes(folders: SetFolders): readonly object[] {
  const noReads = [{ event: "none", iotype: "read" }];
  const both = { children: ["local", "write-only"], "vote-threshold": 2, "read-pattern": "fifo" };
  return [
    // The page cache would hold each block twice, and writing it back could need memory.
    { "node-name": "local", driver: "file", filename: imageOf(folders), cache: { direct: true } },
    { "node-name": "nowhere", driver: "null-co", size: IMAGE_BYTES },
    { "node-name": "far", driver: "raw", file: "nowhere" },
    // After a failed read, the quorum would ask the next child, which may have other data.
    { "node-name": "write-only", driver: "blkdebug", image: "far", "inject-error": noReads },
    { "node-name": "disk", driver: "quorum", ...both },
  ];
}

export function mountPointOf({ run }: SetFolders): string {
  return `${run}/mnt`;
}

function fuseOf({ run }: SetFolders): string {
  return `${run}/path/fuse`;
}

/** Mounts the image where no task finds it yet. After a failure, call `closeMount`. */
export async function openMount(
  folders: SetFolders,
  epoch: number,
  signal: AbortSignal,
): Promise<void> {
  const [daemon, fuse, point] = [daemonOf(folders), fuseOf(folders), mountPointOf(folders)];
  for (const folder of [fuse, point]) await mkdir(folder, { recursive: true, mode: 0o700 });
  await writeFile(`${folders.run}/path/epoch`, String(epoch));
  await replaceLink(`${folders.run}/files`, "closed");
  // The note's name would also be there after a reboot, when the disk may have gone back in time.
  const checkpoint = readFileText(`${folders.run}/checkpoint`);
  await rm(`${folders.run}/checkpoint`, { force: true });
  // From now on the image gets writes that no former owner has recorded.
  await writeNote(folders, { checkpoint: null });
  await flushImage(folders, signal);
  const command: Command = [
    "qemu-storage-daemon",
    `--chardev=socket,id=qmp,path=${daemon}.qmp,server=on,wait=off`,
    "--monitor=chardev=qmp",
    ...blockNodes(folders).map((node) => `--blockdev=${JSON.stringify(node)}`),
    `--nbd-server=addr.type=unix,addr.path=${daemon}.nbd`,
    "--export=nbd,id=disk,node-name=disk,name=,writable=on",
    "--export=nbd,id=local,node-name=local,name=local",
    `--pidfile=${daemon}.ready`,
  ];
  await startHelper(daemon, command, { readyFile: `${daemon}.ready` });
  // Another node has this checkpoint only if its image equals this one.
  if (checkpoint !== null)
    await qmp(folders, signal, "block-dirty-bitmap-add", { node: "disk", name: checkpoint });
  const words = ["-C", "1", "-P", `${fuse}.ready`, fuse, "--unix", `${daemon}.nbd`];
  await startHelper(fuse, ["nbdfuse", ...words], { readyFile: `${fuse}.ready` });
  const attach: Command = ["losetup", "--find", "--show", "--direct-io=on", `${fuse}/nbd`];
  const loop = (await runTool(attach, signal)).trim();
  try {
    // An ended container may still hold an earlier mount with the same UUID. `_netdev` makes
    // systemd unmount it while the mirror can still answer.
    await runTool(["mount", "-t", "xfs", "-o", "nouuid,noatime,_netdev", loop, point], signal);
  } finally {
    // The device then goes with its last user.
    await runTool(["losetup", "--detach", loop], new AbortController().signal);
  }
  await writeFile(`${folders.run}/path/mounted`, "");
}

export function exposeMount({ run }: SetFolders): Promise<void> {
  return replaceLink(`${run}/files`, "mnt");
}

/**
 * Ends the mount without a flush, as a loss of power would. The daemon dies first, so each write
 * that it holds fails, and no process waits for it any longer.
 */
export async function closeMount(folders: SetFolders, signal: AbortSignal): Promise<void> {
  const { run } = folders;
  // A link that leads nowhere keeps `mkdir -p` from making the data anew in memory.
  await replaceLink(`${run}/files`, "closed");
  await killHelpers(`${run}/path/`);
  for (const point of [mountPointOf(folders), fuseOf(folders)])
    if ((await mountPoints()).includes(point))
      await runTool(["umount", "--lazy", "--no-canonicalize", point], signal);
  await takeCheckpoint(folders);
  await rm(`${run}/path`, { recursive: true, force: true });
}

/** Makes all held writes fail. It needs none of the node's threads for files. */
export function killDaemon(folders: SetFolders): void {
  const daemon = daemonOf(folders);
  if (isRunning(daemon)) sendSignal(Number(readFileText(`${daemon}.pid`)), "SIGKILL");
}

export async function observeMount(folders: SetFolders): Promise<MirrorObservation["mount"]> {
  const epoch = readFileText(`${folders.run}/path/epoch`);
  if (epoch === null) return null;
  const isMounted = readFileText(`${folders.run}/path/mounted`) !== null;
  return {
    epoch: Number(epoch),
    isWorking: isMounted && isRunning(daemonOf(folders)) && isRunning(fuseOf(folders)),
    isExposed: (await readlink(`${folders.run}/files`).catch(() => "")) === "mnt",
  };
}
