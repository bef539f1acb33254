import { existsSync } from "node:fs";
import { rename, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { findEngines } from "../../../runtime/engines.ts";
import { orchVersion } from "../../../runtime/installation.ts";
import { type Identity, NO_WRITE } from "../../core/ports/disk.ts";
import { engineFacts } from "../../features/engine/docker.ts";
import { nodeFacts } from "../../machine/machine.ts";
import { joinCluster } from "../../network/join-cluster.ts";
import { peerAddresses } from "../../network/join-target.ts";
import { loadIdentityKey } from "../../network/libp2p/identity.ts";
import { type JoinToken, parseToken } from "../../network/libp2p/token.ts";
import { clearCopyNote, copyNoteOf } from "../recovery/old-copy.ts";
import { clearRemoved, hasLeft, wasRemoved } from "../recovery/removed.ts";
import { tokenSource } from "../recovery/token-source.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { untilFree } from "../stop.ts";
import { openDataDir, renewLog, requireNode } from "../../storage/data-dir.ts";
import { lastIdentity, openDisk } from "../../storage/disk.ts";
import { KEY_FILE, SEALING_KEY_FILE } from "../../storage/layout.ts";
import { lockDataDir } from "../../storage/lock.ts";

/** Holds the new key of a copied machine until the machine has joined with that key. */
const NEW_KEY_FILE = "identity.new";
/**
 * How long to wait until the cluster has noticed that this node ended. If the cluster still hears
 * from the node after that, the node runs on another machine.
 */
const STILL_UP_MS = 12_000;

export interface RejoinTarget {
  /** The address of a member; null to use the addresses in the data folder. */
  readonly peer: string | null;
  /** The join token; an empty string to use the secret in the data folder. */
  readonly token: string;
}

/**
 * Makes the machine a fresh member of its cluster, because it has left, or because its log is an
 * old copy or damaged. The node keeps its identity and its tasks, and gets a new log and raft id.
 * If the node also runs elsewhere, this machine is a copy and gets its own identity. Returns a
 * sentence about the old log. Changes nothing before the cluster has admitted the node.
 * Refuses the folder of a healthy node. Throws OrchError.
 */
export async function rejoin(
  settings: NodeSettings,
  target: RejoinTarget,
  log: (line: string) => void,
): Promise<string> {
  requireNode(settings.dataDir);
  const path = resolve(settings.dataDir);
  // A node that has just left still runs for a moment.
  if (wasRemoved(path)) await untilFree(path);
  else if (copyNoteOf(path) === null) await refuseHealthy(path, log);
  return joinAfresh(settings, target, log);
}

/** Like `rejoin`, but also for a healthy node. The node must not run. */
export async function joinAfresh(
  settings: NodeSettings,
  target: RejoinTarget,
  log: (line: string) => void,
): Promise<string> {
  const path = resolve(settings.dataDir);
  const [note, isErased] = [copyNoteOf(path), wasErased(path)];
  const unlock = lockDataDir(path);
  let aside: string;
  let identity: Identity;
  try {
    const known = lastIdentity(path);
    const { addresses, token } = await whereTo(path, target, known);
    const found = await findEngines(settings.driver, path, false);
    const facts = nodeFacts(settings, await engineFacts(found, settings.worker), orchVersion());
    const admit = async (file: string): Promise<Identity> =>
      joinCluster(addresses, token, { key: await loadIdentityKey(join(path, file)), facts });
    let file = note?.reason === "copy" ? NEW_KEY_FILE : KEY_FILE;
    const endMs = performance.now() + STILL_UP_MS;
    for (;;) {
      try {
        identity = await admit(file);
        break;
      } catch (error) {
        const { details } = faultOf(error);
        if (target.token === "" && faultOf(error).code === "token-refused")
          throw oldToken(path, error);
        if (details["isRunning"] !== true) throw error;
        if (performance.now() < endMs) await delay(1_000);
        else {
          log("The node in this folder runs on another machine. This machine joins as a new node");
          file = NEW_KEY_FILE;
        }
      }
    }
    aside = renewLog(path, orchVersion());
    if (file === NEW_KEY_FILE) await rename(join(path, file), join(path, KEY_FILE));
  } finally {
    unlock();
  }
  const dataDir = await openDataDir(path, orchVersion());
  const { disk } = await openDisk(dataDir);
  await disk.write({ ...NO_WRITE, identity });
  await disk.close();
  clearCopyNote(path);
  clearRemoved(path);
  if (isErased) {
    await rm(aside, { recursive: true, force: true });
    return "It had deleted its old log when it left";
  }
  return identity.memberKey === undefined
    ? `Its old log is in ${aside}, and nothing needs it any more`
    : "It is a worker, so its old log was deleted";
}

/**
 * If the folder's node is no longer a member, moves its log aside, so that it can create a cluster.
 * Returns the subfolder that keeps the old log, or null if there is none. Throws OrchError.
 */
export async function forgetLeftCluster(dataDir: string): Promise<string | null> {
  const path = resolve(dataDir);
  if (!wasRemoved(path)) return null;
  await untilFree(path);
  const unlock = lockDataDir(path);
  try {
    const isErased = wasErased(path);
    const aside = renewLog(path, orchVersion());
    clearRemoved(path);
    if (isErased) await rm(aside, { recursive: true });
    return isErased ? null : aside;
  } finally {
    unlock();
  }
}

/** A node whose process was killed while it left still has its log and key. */
function wasErased(path: string): boolean {
  return hasLeft(path) && !existsSync(join(path, SEALING_KEY_FILE));
}

/** Throws OrchError unless the log of the folder is damaged. */
async function refuseHealthy(path: string, log: (line: string) => void): Promise<void> {
  let identity: Identity | null;
  try {
    const dataDir = await openDataDir(path, orchVersion(), log);
    try {
      const { disk, image } = await openDisk(dataDir);
      ({ identity } = image);
      await disk.close();
    } finally {
      dataDir.release();
    }
  } catch (error) {
    if (faultOf(error).code === "data-damaged") return;
    throw error;
  }
  // An earlier call may have been interrupted just before it wrote the new identity.
  if (identity === null) return;
  throw new OrchError(
    fault(
      "conflict",
      `The node in ${path} is healthy, so it need not join again. Nothing was changed`,
      `Run it with \`orch node start --data-dir ${path}\`.`,
      { dir: path },
    ),
  );
}

/** The members to ask, and the token: from the command line, or else from the data folder. */
async function whereTo(
  path: string,
  { peer, token: text }: RejoinTarget,
  known: Identity | null,
): Promise<{ addresses: readonly string[]; token: JoinToken }> {
  const others = known?.peers.filter(({ id }) => id !== known.node) ?? [];
  const addresses =
    peer === null ? others.flatMap((other) => other.addresses) : await peerAddresses(peer);
  if (text === "" && known?.memberKey !== undefined) {
    const message = `The node in ${path} is a worker, and a worker keeps no join token`;
    const hint =
      "Run `orch node token --worker` on a full member. Then repeat this command with --token.";
    throw new OrchError(fault("usage", message, hint, { dir: path }));
  }
  if (addresses.length === 0 || (text === "" && known === null)) {
    const message = `The data folder ${path} no longer says how to reach the cluster`;
    const hint = `Run ${tokenSource(known)}. Then use its address and that token here: \`orch node rejoin ADDRESS --token TOKEN --data-dir ${path}\`.`;
    throw new OrchError(fault("usage", message, hint, { dir: path }));
  }
  const token = text === "" && known !== null ? tokenOf(known) : parseToken(text);
  if ("code" in token)
    throw new OrchError(
      known?.memberKey === undefined
        ? token
        : { ...token, hint: `Copy the whole token again from ${tokenSource(known)}.` },
    );
  if (known?.memberKey !== undefined && token.joinKey === undefined) throw fullToken(path);
  return { addresses, token };
}

/** The cluster has forgotten the role of a worker that left, and would give it every secret. */
function fullToken(path: string): OrchError {
  const message = `The node in ${path} was a worker, but this token is for full members. Nothing was changed`;
  const hint =
    "Join with the token of `orch node token --worker`, or with `orch node add --worker`. Then `orch node promote` can make it a full member. If you do not trust this machine, first run `orch node token --rotate`, because it has seen the token.";
  return new OrchError(fault("token-refused", message, hint, { dir: path }));
}

function tokenOf({ clusterId, joinSecret }: Identity): JoinToken {
  return { clusterId, secret: new Uint8Array(Buffer.from(joinSecret, "base64url")) };
}

function oldToken(path: string, cause: unknown): OrchError {
  const message = `The join token was replaced since the data folder ${path} was written`;
  const hint = `Print the current one with \`orch node token\` on a member, and add it: \`orch node rejoin --token TOKEN --data-dir ${path}\`.`;
  return new OrchError(fault("token-refused", message, hint, { dir: path }), cause);
}
