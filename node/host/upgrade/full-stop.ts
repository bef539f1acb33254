import { createServer } from "node:http";
import { join } from "node:path";
import { z } from "zod";
import { pollUntil } from "../../../io/waits.ts";
import { ERRORS, type Fault, OrchError } from "../../../lib/errors.ts";
import { isBeforeSharedRelease, OLDEST_SHARED_LEVEL } from "../../../state/feature-level.ts";
import type { NodeId } from "../../../state/ids.ts";
import { listenOnSocket } from "../../api/socket.ts";
import { type FullStop, type Presence, reasonToWait } from "../../core/full-stop.ts";
import type { Identity } from "../../core/ports/disk.ts";
import type { Query } from "../../core/request.ts";
import type { Network, NetworkHandlers } from "../../core/ports/network.ts";
import { writeSearchNote } from "../../machine/search-note.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { secretsOf } from "../../network/cluster-id.ts";
import { loadIdentityKey } from "../../network/libp2p/identity.ts";
import { createNetwork } from "../../network/libp2p/libp2p.ts";
import { decodeMessage, encodeMessage, UPGRADE_FRAMES } from "../../network/wire.ts";
import { KEY_FILE } from "../../storage/layout.ts";
import { lockDataDir } from "../../storage/lock.ts";
import { savedAddresses } from "../entry/address-keeper.ts";
import { type OldFolder, replayOldFolder } from "./old-folder.ts";

const POLL_MS = 500;
/** How long the members that run get to connect. */
const SETTLE_MS = 10_000;
const STEADY_MS = 3_000;

/**
 * 0.4.0 raises a folder's format only at its next write, so an idle node may have an earlier format
 * in a cluster that needs no full stop. Its manager does not know `UPGRADE_FRAMES`, and is asked
 * for the level. A worker may read only its own record, which says whether it last ran 0.4.0. That
 * release can open the folder again, so nothing is lost even if the level is too low.
 */
function managerRequest({ node, memberKey }: Identity): Uint8Array {
  const query: Query = memberKey === undefined ? { kind: "cluster" } : { kind: "node", node };
  const request = { kind: "read", query, stale: false } as const;
  return encodeMessage({ kind: "forward", id: 0, since: 0, request });
}
const sharedBody = z.union([
  z.object({ log: z.object({ featureLevel: z.int().min(OLDEST_SHARED_LEVEL) }) }),
  z.object({ role: z.string(), version: z.string().refine((it) => !isBeforeSharedRelease(it)) }),
]);
const sharedAnswer = z.object({ outcome: z.object({ response: z.object({ body: sharedBody }) }) });

export interface WaitOptions {
  readonly log: (line: string) => void;
  /** Called when the node has to wait for a person. Its socket then answers with the reason. */
  readonly waits: () => void;
}

/**
 * Resolves when the node may open its data folder, which has the earlier `format`. Until then the
 * stored data does not change, so the earlier release can still use it. Throws OrchError if this
 * version cannot read the folder.
 */
export async function awaitFullStop(
  settings: NodeSettings,
  format: number,
  options: WaitOptions,
): Promise<void> {
  const { dataDir } = settings;
  const unlock = lockDataDir(dataDir);
  try {
    const folder = await replayOldFolder(dataDir, format);
    if (folder !== null) await untilUpgradable(settings, folder, options);
  } finally {
    writeSearchNote(dataDir, null);
    unlock();
  }
}

async function untilUpgradable(
  settings: NodeSettings,
  folder: OldFolder,
  { log, waits }: WaitOptions,
): Promise<void> {
  const { dataDir } = settings;
  const presences = new Map<NodeId, Presence>();
  const observe = (isSettled: boolean): FullStop => ({
    self: folder.identity.raftId,
    membership: folder.membership,
    others: folder.others.map(({ id, name, raftId }) => ({
      name,
      raftId,
      presence: presences.get(id) ?? "absent",
    })),
    isSettled,
  });
  const first = reasonToWait(observe(false));
  if (first === null) return;
  let reason: Fault = first;
  const network = await connect(settings, folder, handlersFor(presences, first), log);
  const server = createServer(({ url }, answer) => {
    // A command that comes through ssh first asks for the cluster, and only then gets the reason.
    const isHealth = url === "/healthz";
    const status = isHealth ? 200 : ERRORS[reason.code].status;
    answer.writeHead(status, { "content-type": "application/json" });
    answer.end(JSON.stringify(isHealth ? { cluster: folder.identity.clusterId } : reason));
  });
  try {
    const closeSocket = await listenOnSocket(server, join(dataDir, "orch.sock"));
    const settledAtMs = performance.now() + SETTLE_MS;
    const polls = [Uint8Array.of(UPGRADE_FRAMES.poll), managerRequest(folder.identity)];
    let [told, changedAtMs] = ["", 0];
    const mayBegin = (): boolean => {
      for (const id of presences.keys()) for (const frame of polls) network.send(id, frame);
      const isSettled = performance.now() >= settledAtMs;
      const found = reasonToWait(observe(isSettled));
      if (found === null) return true;
      // A member that has just connected counts as older until it answers, which is worth no line.
      if (found.message !== reason.message) changedAtMs = performance.now();
      reason = found;
      const isSteady = isSettled && performance.now() - changedAtMs >= STEADY_MS;
      if (!isSteady || told === found.message) return false;
      told = found.message;
      log(`${told}. ${found.hint}`);
      writeSearchNote(dataDir, { lines: [told], hint: found.hint, isHopeless: true });
      waits();
      return false;
    };
    await pollUntil(mayBegin, Infinity, POLL_MS);
    server.close().closeAllConnections();
    await closeSocket();
  } finally {
    await network.close();
  }
}

async function connect(
  { dataDir, listen, advertise, discovery }: NodeSettings,
  { identity, others }: OldFolder,
  events: NetworkHandlers,
  log: WaitOptions["log"],
): Promise<Network> {
  const network = await createNetwork({
    key: await loadIdentityKey(join(dataDir, KEY_FILE)),
    listen,
    announce: advertise,
    memory: { saved: savedAddresses(dataDir), onChange: ignore },
    log,
    discover: discovery ? identity.clusterId : null,
    events,
  });
  const workers = others.filter(({ isWorker }) => isWorker).map(({ id }) => id);
  const members = new Set([identity.node, ...others.map(({ id }) => id)]);
  network.admit(members, secretsOf(identity), new Set(workers));
  network.connect(others);
  return network;
}

/** Notes in `presences` what the members say, and refuses all their requests with `refusal`. */
function handlersFor(presences: Map<NodeId, Presence>, refusal: Fault): NetworkHandlers {
  const refuse = (): never => {
    throw new OrchError(refusal);
  };
  return {
    onPeerUp: (peer) => presences.set(peer, presences.get(peer) ?? "older"),
    onPeerLost: (peer) => presences.delete(peer),
    onFrame: (from, frame) => {
      const [kind] = frame;
      if (kind === UPGRADE_FRAMES.poll || kind === UPGRADE_FRAMES.waiting)
        presences.set(from, "waiting");
      if (kind === UPGRADE_FRAMES.working || sharedAnswer.safeParse(decodeMessage(frame)).success)
        presences.set(from, "working");
    },
    // The usual start tells the user what a removed node can do.
    onRemoved: (by) => presences.set(by, "working"),
    onBulk: refuse,
    onChannel: refuse,
    onJoin: () => Promise.reject(new OrchError(refusal)),
    onMemberQuery: () => null,
    isRemoved: () => false,
    wasMember: () => false,
    onCopy: ignore,
    onDialable: ignore,
    onGossip: ignore,
    onKnownMembers: ignore,
  };
}

function ignore(): void {}
