import { EMPTY_MEMBERSHIP, type Membership } from "../../../consensus/membership.ts";
import type { Entry } from "../../../consensus/message.ts";
import { Prng } from "../../../lib/prng.ts";
import { ClusterState, decodeEnvelope } from "../../../state/cluster.ts";
import { OLDEST_SHARED_LEVEL } from "../../../state/feature-level.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import { SnapshotDecoder } from "../../../state/snapshot/snapshot.ts";
import { afterWrite, EMPTY_DISK, type Identity, type Peer } from "../../core/ports/disk.ts";
import { Replica } from "../../core/replica.ts";
import { LOG_BOUNDS } from "../../core/timing.ts";
import { hostPortOf } from "../../network/join-target.ts";
import { convertLog } from "../../storage/format-1/convert.ts";
import { inspectFolder, type Inspected } from "../../storage/inspect.ts";

export interface OldMember extends Peer {
  readonly name: string;
  readonly isWorker: boolean;
}

/** What a node of an earlier release knew when it stopped. */
export interface OldFolder {
  readonly identity: Identity;
  readonly membership: Membership;
  readonly others: readonly OldMember[];
}

/**
 * Replays a locked data folder in memory, which proves that this version can open it. Changes no
 * file. Null if the folder has no member, or needs no full stop. Throws OrchError.
 */
export async function replayOldFolder(path: string, format: number): Promise<OldFolder | null> {
  const { image, state } = decoded(await inspectFolder(path), format);
  const { identity } = image;
  if (identity === null) return null;
  const replica = new Replica(identity.raftId, image, state, new Prng(1), LOG_BOUNDS);
  while (replica.take([]).hasMore);
  if (replica.state.featureLevel >= OLDEST_SHARED_LEVEL || image.entries.some(finalizes))
    return null;
  // The identity may name log holders that the log does not have yet, and the reverse.
  const members = new Map<string, OldMember>();
  for (const peer of identity.peers)
    members.set(peer.id, { ...peer, name: hostPortOf(peer.addresses[0]), isWorker: false });
  for (const node of replica.state.nodes.values()) {
    const { id, raftId, name } = node;
    const addresses = members.get(id)?.addresses ?? node.addresses;
    members.set(id, { id, raftId, name, addresses, isWorker: isWorker(node) });
  }
  members.delete(identity.node);
  const { joinAddress } = identity;
  const others = [...members.values()].map((member) =>
    member.id === joinAddress?.id
      ? { ...member, addresses: [joinAddress.address, ...member.addresses] }
      : member,
  );
  const membership = identity.memberKey === undefined ? replica.membership : EMPTY_MEMBERSHIP;
  return { identity, membership, others };
}

/**
 * Whether the entry raises the cluster to a shared level. The folder may not say yet that it is
 * committed, but it was only proposed when all members supported that level.
 */
function finalizes({ kind, data }: Entry): boolean {
  if (kind !== "normal" || data.length === 0) return false;
  const { command } = decodeEnvelope(data);
  return command.kind === "feature-level" && command.level >= OLDEST_SHARED_LEVEL;
}

function decoded(
  { image, chunks }: Inspected,
  format: number,
): Pick<Inspected, "image"> & { readonly state: ClusterState } {
  if (format === 1) {
    const { write, state } = convertLog(image, chunks);
    return { image: afterWrite(EMPTY_DISK, write), state };
  }
  if (image.snapshot === null) return { image, state: new ClusterState() };
  const decoder = new SnapshotDecoder();
  for (const chunk of chunks) decoder.add(chunk);
  return { image, state: decoder.finish() };
}
