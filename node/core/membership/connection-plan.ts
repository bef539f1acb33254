import { isVoter, type Membership, logHolderIds } from "../../../consensus/membership.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { NodeId } from "../../../state/ids.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import { type Neighbours, neighboursOf, Rings } from "./rings.ts";
import type { Member } from "../message.ts";
import { FULL_MESH_NODES } from "../timing.ts";

/** The members according to the log, sorted by id. */
export function membersOf(state: ClusterState, membership: Membership): Member[] {
  const holders = new Set(logHolderIds(membership));
  return [...state.nodes.values()]
    .map(({ id, raftId, name, addresses, role }) => ({
      id,
      raftId,
      name,
      addresses,
      holdsLog: holders.has(raftId),
      votes: isVoter(membership, raftId),
      ...(isWorker({ role }) && { isWorker: true as const }),
    }))
    .toSorted((a, b) => (a.id < b.id ? -1 : 1));
}

/**
 * The members that a node stays connected with. In a small cluster: all other members. In a large
 * cluster: the log holders (including the manager), the node's subjects and its observers. Gossip
 * uses the same connections.
 */
export function connectList(
  self: NodeId,
  members: readonly Member[],
  { subjects, observers }: Neighbours = neighboursOf(
    self,
    members.map(({ id }) => id),
  ),
): Member[] {
  if (members.length <= FULL_MESH_NODES) return members.filter(({ id }) => id !== self);
  const wanted = new Set([...subjects, ...observers]);
  return members.filter(({ id, holdsLog }) => id !== self && (holdsLog || wanted.has(id)));
}

/**
 * Finds the members that a node needs at once: itself, and those that it connects to. One worker is
 * among them too, because a job's `node.role` depends on whether there is any.
 */
export class NearMembers {
  readonly #byId: ReadonlyMap<NodeId, Member>;
  readonly #ofAll: readonly Member[];
  readonly #rings: Rings;

  constructor(members: readonly Member[]) {
    this.#byId = new Map(members.map((member) => [member.id, member]));
    const worker = members.find((member) => member.isWorker === true);
    this.#ofAll = members.filter((member) => member.holdsLog || member === worker);
    this.#rings = new Rings([...this.#byId.keys()]);
  }

  holdsLog(node: NodeId): boolean {
    return this.#byId.get(node)?.holdsLog === true;
  }

  /** A member may appear more than once. */
  of(node: NodeId): readonly Member[] {
    const { subjects, observers } = this.#rings.of(node);
    const ids = [node, ...subjects, ...observers];
    return [...this.#ofAll, ...ids.flatMap((id) => this.#byId.get(id) ?? [])];
  }
}
