import { stat } from "node:fs/promises";
import { within } from "../../io/waits.ts";
import { type Fault, fault, messageOf } from "../../lib/errors.ts";
import type { SetFolders } from "./folders.ts";
import { touchDisk } from "./image.ts";
import { observeLink, trafficOf } from "./link.ts";
import { mountPointOf } from "./mount.ts";
import { flushBoth, qmp } from "./qemu.ts";

/* Finds out whether the writes of a mounted set get through, and if not, which side holds them. */

/** A flush may take this long while no byte passes, or the second time in all. */
const STALL_MS = { silent: 3_000, busy: 60_000 } as const;
/** The time for the owner's own disk, and for its daemon, to show that they work. */
const OWN_MS = 5_000;
const POLL_MS = 250;

export interface Ailment {
  /** `stall`: the owner's side is too slow, but may recover. */
  readonly of: "mount" | "stall" | "link";
  readonly fault: Fault;
}

/** Sends one flush through both disks. Null if all is well, or `signal` has aborted. */
export async function probe(
  folders: SetFolders,
  signal: AbortSignal,
  onFlush: () => void,
): Promise<Ailment | null> {
  const ended = new AbortController();
  try {
    const flushing = flushBoth(folders, AbortSignal.any([signal, ended.signal])).then(() => true);
    if (await hasStalled(folders, flushing)) return await causeOfStall(folders);
    onFlush();
    // XFS answers this with an error after it has shut down.
    await stat(mountPointOf(folders));
    return null;
  } catch (error) {
    const message = `The mirrored file system has failed: ${messageOf(error)}`;
    return signal.aborted ? null : ailment("mount", message);
  } finally {
    ended.abort();
  }
}

async function hasStalled(folders: SetFolders, flushing: Promise<boolean>): Promise<boolean> {
  let [traffic, silentMs] = [trafficOf(folders), 0];
  // Counting the polls keeps a pause of this process from looking like one of the mirror.
  for (let waitedMs = 0; waitedMs < STALL_MS.busy; waitedMs += POLL_MS) {
    if ((await within(flushing, POLL_MS)) !== null) return false;
    const before = traffic;
    traffic = trafficOf(folders);
    silentMs = traffic === before ? silentMs + POLL_MS : 0;
    if (silentMs >= STALL_MS.silent) break;
  }
  return true;
}

/** To drop a sound mirror because of the owner's own disk would give up the better of the two. */
async function causeOfStall(folders: SetFolders): Promise<Ailment> {
  if (
    (await within(
      touchDisk(folders).then(() => true),
      OWN_MS,
    )) === null
  )
    return ailment("stall", "The disk with the image does not answer");
  // While a mirror catches up, the daemon may wait for it in the middle of a command.
  if (observeLink(folders)?.isSynced === true) {
    const answer = qmp(folders, AbortSignal.timeout(OWN_MS), "query-version");
    if ((await answer.catch(() => null)) === null)
      return ailment("stall", "qemu-storage-daemon does not answer");
  }
  return ailment("link", `The mirror has not answered for ${STALL_MS.silent / 1000} seconds`);
}

function ailment(of: Ailment["of"], message: string): Ailment {
  const hint = "Check the disks of both nodes, and the network between them.";
  return { of, fault: fault("data-unwritable", message, hint) };
}
