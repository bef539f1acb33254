import { EMPTY_MEMBERSHIP, type Membership } from "../../../consensus/membership.ts";
import { Prng } from "../../../lib/prng.ts";
import { ClusterState } from "../../../state/cluster.ts";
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
 * file. Null if the folder has no member. Throws OrchError.
 */
export async function replayOldFolder(path: string, format: number): Promise<OldFolder | null> {
  const { image, state } = decoded(await inspectFolder(path), format);
  const { identity } = image;
  if (identity === null) return null;
  const replica = new Replica(identity.raftId, image, state, new Prng(1), LOG_BOUNDS);
  while (replica.take([]).hasMore);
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
