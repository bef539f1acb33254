import { fault, OrchError } from "../../../lib/errors.ts";
import { epochMs } from "../../../runtime/clock.ts";
import { bootstrap } from "../../core/bootstrap.ts";
import {
  afterWrite,
  type Disk,
  type DiskImage,
  EMPTY_DISK,
  type Identity,
  NO_WRITE,
} from "../../core/ports/disk.ts";
import { newClusterId, newSecret } from "../../network/cluster-id.ts";
import { joinCluster, type Newcomer } from "../../network/join-cluster.ts";
import { hostPortOf, peerAddresses } from "../../network/join-target.ts";
import { nodeIdOf } from "../../network/libp2p/identity.ts";
import { formatToken, parseToken } from "../../network/libp2p/token.ts";
import { newRange } from "../../features/overlay/new-range.ts";
import type { SealingKey } from "../../features/secrets/sealing-key.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { noNode } from "../../storage/errors.ts";

/**
 * Whether the node creates a cluster, joins one, or continues in the cluster that it belongs to.
 */
export type StartMode =
  | { readonly kind: "init" }
  | { readonly kind: "join"; readonly peer: string; readonly token: string }
  | { readonly kind: "start" };

export function refuseWrongMode(mode: StartMode, identity: Identity | null, dataDir: string): void {
  if (mode.kind === "start" && identity === null) throw noNode(dataDir);
  if (mode.kind !== "start" && identity !== null) {
    throw new OrchError(
      fault(
        "already-initialized",
        `${dataDir} already holds node ${identity.node} of cluster ${identity.clusterId}`,
        "Run it with `orch node start`, or name another folder with --data-dir.",
      ),
    );
  }
}

/**
 * Creates a cluster or joins one. In the mode `start` it changes nothing, because the node already
 * belongs to a cluster. Returns the new content of the disk, and the lines to show to a person.
 */
export async function enter(
  mode: StartMode,
  settings: NodeSettings,
  { image, disk }: { readonly image: DiskImage; readonly disk: Disk },
  newcomer: Newcomer,
  sealingKey: SealingKey,
): Promise<{ image: DiskImage; greeting: string[] }> {
  if (mode.kind === "start") return { image, greeting: [] };
  if (mode.kind === "join") {
    const token = parseToken(mode.token);
    if ("code" in token) throw new OrchError(token);
    // An interrupted `init` in this folder may have left the key of another cluster.
    await sealingKey.forget();
    const identity = await joinCluster(await peerAddresses(mode.peer), token, newcomer);
    await disk.write({ ...NO_WRITE, identity });
    const role = identity.memberKey === undefined ? "" : " as a worker";
    const greeting = [`  joined cluster ${identity.clusterId}${role}`];
    return { image: { ...image, identity }, greeting };
  }
  const { facts } = newcomer;
  const self = nodeIdOf(newcomer.key);
  const clusterId = newClusterId();
  const joinSecret = newSecret();
  const overlayRange = await newRange(settings.overlayRange);
  const cluster = { clusterId, joinSecret, memberSecret: newSecret(), overlayRange };
  // Create the key first, so that a cluster never exists without it.
  await sealingKey.create();
  const write = bootstrap(cluster, self, facts, epochMs());
  await disk.write(write, facts.featureLevel);
  const secret = new Uint8Array(Buffer.from(joinSecret, "base64url"));
  const token = formatToken({ clusterId, secret });
  const greeting = [
    `  founded cluster ${clusterId}`,
    `  add a machine:  orch node join ${hostPortOf(facts.addresses[0])}`,
    `  join token:     ${token}`,
  ];
  return { image: afterWrite(EMPTY_DISK, write), greeting };
}
