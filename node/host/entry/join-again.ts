import { resolve } from "node:path";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { orchVersion } from "../../../runtime/installation.ts";
import { lockDataDir } from "../../storage/lock.ts";
import { savedAddresses } from "./address-keeper.ts";
import { type Identity, type JoinAddress, NO_WRITE } from "../../core/ports/disk.ts";
import type { LocalView } from "../../../contract/local.ts";
import { restartDetached } from "../../machine/detach.ts";
import { askNode } from "../../machine/readiness.ts";
import { AddressBook } from "../../network/address-book.ts";
import { probeAddress, whyNotMember } from "../../network/address-probe.ts";
import { hostPortOf, peerAddresses } from "../../network/join-target.ts";
import { parsePeer } from "../../network/libp2p/address.ts";
import { parseToken } from "../../network/libp2p/token.ts";
import { joinAfresh } from "./rejoin.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { stopNode } from "../stop.ts";
import { openDataDir } from "../../storage/data-dir.ts";
import { lastIdentity, openDisk } from "../../storage/disk.ts";

/** What a repeated `orch node join` does before it starts the node of its data folder. */

const ASK_MS = 5_000;
const NEEDS_TOKEN = {
  message: "That node does not accept the join token in the data folder",
  hint: "Print the current token with `orch node token` on that node. Then repeat this command with --token.",
};

export interface JoinTarget {
  readonly peer: string;
  /** An empty string to use the secret in the data folder. */
  readonly token: string;
}

/**
 * Gives the node the address of a member, and stops the node if it runs without a manager. The node
 * keeps its identity. Throws OrchError: data-in-use if the node runs
 * and needs no help, unreachable if no member answers.
 */
export async function joinAgain(
  settings: NodeSettings,
  target: JoinTarget,
  log: (line: string) => void,
): Promise<void> {
  const path = resolve(settings.dataDir);
  const isSearching = await runsWithoutManager(path);
  if (!isSearching) lockDataDir(path)();
  const identity = lastIdentity(path);
  if (identity === null) return;
  refuseOtherCluster(path, identity, target.token);
  const { found, failure } = await findNode(target.peer, identity);
  const isKnown = identity.peers.some(({ id }) => id === found?.id);
  const hasOtherWay = !isKnown && (await reachesKnownMember(path, identity));
  if (found === null && !hasOtherWay) throw failure;
  if (isSearching) {
    const pid = await stopNode(path, "SIGUSR2");
    log(`Stopped process ${pid}, which ran the node without a manager`);
  }
  if (found === null) log(`${failure.message}. The node uses the addresses that it knows`);
  else if (isKnown) await remember(path, found);
  // Only a new admission tells the node about members that it has never heard of.
  else if (!hasOtherWay) await readmit(settings, target, isSearching, log);
  else log(`The node stays in cluster ${identity.clusterId}, and uses the addresses that it knows`);
}

/** A node that `hasRun` before the command runs again if the cluster does not admit it. */
async function readmit(
  settings: NodeSettings,
  target: JoinTarget,
  hasRun: boolean,
  log: (line: string) => void,
): Promise<void> {
  try {
    const oldLog = await joinAfresh(settings, target, log);
    log(`The cluster has admitted this node again. ${oldLog}`);
  } catch (error) {
    const reason = faultOf(error);
    const outcome =
      hasRun && (await restartDetached(resolve(settings.dataDir)))
        ? "The node runs as before, in the background."
        : "The node does not run now. `orch node start` runs it as before.";
    const needsToken = target.token === "" && reason.code === "token-refused";
    const { message, hint } = needsToken ? NEEDS_TOKEN : reason;
    throw new OrchError({ ...reason, message, hint: `${hint} ${outcome}` }, error);
  }
}

export async function runsWithoutManager(dataDir: string): Promise<boolean> {
  return (await askNode<LocalView>(dataDir, "/readyz", ASK_MS))?.manager === null;
}

/** Throws OrchError if the token belongs to another cluster. An outdated one or none will do. */
export function refuseOtherCluster(dataDir: string, identity: Identity, text: string): void {
  if (text === "") return;
  const token = parseToken(text);
  if ("code" in token) throw new OrchError(token);
  if (token.clusterId === identity.clusterId) return;
  throw new OrchError(
    fault(
      "already-initialized",
      `${dataDir} already holds node ${identity.node} of cluster ${identity.clusterId}`,
      "The token is for another cluster. To give up the old node, run `orch node uninstall --delete-data`.",
    ),
  );
}

/** Finds the node at the typed address. `failure` is the error for the case that there is none. */
async function findNode(
  peer: string,
  { node }: Identity,
): Promise<{ found: JoinAddress | null; failure: OrchError }> {
  const reasons: string[] = [];
  let found: JoinAddress | null = null;
  for (const word of await peerAddresses(peer)) {
    const address = parsePeer(word)?.replace(/\/p2p\/.*/, "");
    if (address === undefined) {
      const hint = "Use host, host:port (the default port is 7400) or a multiaddr.";
      throw new OrchError(fault("usage", `"${word}" is not the address of a node`, hint));
    }
    const probed = await probeAddress(address);
    if (probed.kind === "node" && probed.id !== node) {
      found = { id: probed.id, address };
      break;
    }
    const why = probed.kind === "node" ? "that is this node itself" : whyNotMember(probed);
    reasons.push(`${hostPortOf(address)}: ${why}`);
  }
  const message = `Cannot reach a member at ${reasons.join("; ")}`;
  const hint = "Check that a node of the cluster runs there, and that its TCP port is open.";
  return { found, failure: new OrchError(fault("unreachable", message, hint, { peer })) };
}

/** Whether another member answers at one of the addresses that the node dials when it starts. */
async function reachesKnownMember(path: string, identity: Identity): Promise<boolean> {
  const { node, joinAddress } = identity;
  const { peers } = joinAddress === undefined ? identity : withAddress(identity, joinAddress);
  const book = new AddressBook(savedAddresses(path).worked);
  const others = peers.filter(({ id }) => id !== node);
  const answers = others.flatMap(({ id, addresses }) =>
    book.toDial(id, addresses).map(async (address) => {
      const probed = await probeAddress(address);
      return probed.kind === "node" && probed.id === id;
    }),
  );
  return (await Promise.all(answers)).includes(true);
}

async function remember(path: string, joinAddress: JoinAddress): Promise<void> {
  const dataDir = await openDataDir(path, orchVersion());
  try {
    const { disk, image } = await openDisk(dataDir);
    if (image.identity !== null)
      await disk.write({ ...NO_WRITE, identity: withAddress(image.identity, joinAddress) });
    await disk.close();
  } finally {
    dataDir.release();
  }
}

function withAddress(identity: Identity, joinAddress: JoinAddress): Identity {
  const { id, address } = joinAddress;
  const peers = identity.peers.map((peer) =>
    peer.id === id ? { ...peer, addresses: [...new Set([address, ...peer.addresses])] } : peer,
  );
  return { ...identity, peers, joinAddress };
}
