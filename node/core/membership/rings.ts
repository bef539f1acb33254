import type { NodeId } from "../../../state/ids.ts";
import { RINGS } from "../timing.ts";

/** The nodes that a node observes, and those that observe it. */
export interface Neighbours {
  readonly subjects: readonly NodeId[];
  readonly observers: readonly NodeId[];
}

/**
 * Chooses observers as in Rapid (ATC '18). Each ring orders the members by a hash of ring and id,
 * and a node observes the one that follows it on each ring. So every node has about the same number
 * of observers, from all over the cluster, and all nodes with the same member list agree on them.
 * In a small cluster every node observes every other.
 */
export function neighboursOf(self: NodeId, members: readonly NodeId[]): Neighbours {
  const others = members.filter((id) => id !== self);
  if (others.length <= RINGS) return { subjects: others, observers: others };
  const own = hashOf(self);
  const hashes = others.map(hashOf);
  const subjects = new Set<NodeId>();
  const observers = new Set<NodeId>();
  for (let ring = 0; ring < RINGS; ring++) {
    const [next, previous] = beside(self, onRing(own, ring), others, hashes, ring);
    subjects.add(next);
    observers.add(previous);
  }
  return { subjects: [...subjects], observers: [...observers] };
}

/**
 * Returns the same neighbours as `neighboursOf`, but sorts the members only once for all nodes.
 * Otherwise the manager of thousands of nodes would walk the whole list for each of them.
 */
export class Rings {
  readonly #members: readonly NodeId[];
  readonly #ids: readonly NodeId[];
  readonly #ranks: ReadonlyMap<NodeId, number>;
  /**
   * For each ring, `order` lists the members in the order of the ring, and `at` contains each
   * member's position in `order`. Both identify a member by its rank, which is its position in
   * `#ids`.
   */
  readonly #rings: readonly { readonly order: Uint32Array; readonly at: Uint32Array }[];

  constructor(members: readonly NodeId[]) {
    this.#members = members;
    this.#ids = members.toSorted((a, b) => (a < b ? -1 : 1));
    this.#ranks = new Map(this.#ids.map((id, rank) => [id, rank]));
    const hashes = this.#ids.map(hashOf);
    this.#rings = Array.from({ length: RINGS }, (_, ring) => orderOf(hashes, ring));
  }

  of(node: NodeId): Neighbours {
    const rank = this.#ranks.get(node);
    const count = this.#ids.length;
    if (rank === undefined || count - 1 <= RINGS) return neighboursOf(node, this.#members);
    const subjects = new Set<NodeId>();
    const observers = new Set<NodeId>();
    for (const { order, at } of this.#rings) {
      const place = at[rank] ?? 0;
      subjects.add(this.#ids[order[(place + 1) % count] ?? 0] ?? node);
      observers.add(this.#ids[order[(place + count - 1) % count] ?? 0] ?? node);
    }
    return { subjects: [...subjects], observers: [...observers] };
  }
}

/**
 * `orderOf` sorts members by one number each: place on the ring * RANKS + rank. RANKS is larger
 * than any cluster, and small enough that the result is an exact number.
 */
const RANKS = 0x10_0000;

function orderOf(hashes: readonly number[], ring: number): { order: Uint32Array; at: Uint32Array } {
  const count = hashes.length;
  // If two members have the same place, the one with the lower id comes first. This uses plain
  // loops because they are fast: a manager of thousands of nodes runs them at every change of the
  // member list.
  const keys = new Float64Array(count);
  for (let rank = 0; rank < count; rank++)
    keys[rank] = onRing(hashes[rank] ?? 0, ring) * RANKS + rank;
  keys.sort();
  const order = new Uint32Array(count);
  const at = new Uint32Array(count);
  for (let place = 0; place < count; place++) {
    const key = keys[place] ?? 0;
    const rank = key - Math.floor(key / RANKS) * RANKS;
    order[place] = rank;
    at[rank] = place;
  }
  return { order, at };
}

/** The members after and before `self` on a ring. */
function beside(
  self: NodeId,
  place: number,
  others: readonly NodeId[],
  hashes: readonly number[],
  ring: number,
): [NodeId, NodeId] {
  let next = self;
  let previous = self;
  let after = Number.POSITIVE_INFINITY;
  let before = Number.POSITIVE_INFINITY;
  for (let i = 0; i < others.length; i++) {
    const at = onRing(hashes[i] ?? 0, ring);
    const id = others[i] ?? self;
    // If two members have the same place, the one with the lower id comes first.
    const isAfter = at > place || (at === place && id > self);
    const forward = at - place + (isAfter ? 0 : TURN);
    const backward = place - at + (isAfter ? TURN : 0);
    if (forward < after || (forward === after && id < next)) [after, next] = [forward, id];
    if (backward < before || (backward === before && id > previous))
      [before, previous] = [backward, id];
  }
  return [next, previous];
}

const TURN = 0x1_0000_0000;

/**
 * Returns a fixed number for each node, at least 0 and below 1. The nodes use it to spread a
 * regular action evenly over its interval.
 */
export function shareOf(node: NodeId): number {
  return onRing(hashOf(node), RINGS) / TURN;
}

/** Returns the 32-bit FNV-1a hash of an id. */
function hashOf(id: NodeId): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < id.length; i++) hash = Math.imul(hash ^ id.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}

/**
 * The place of a node on a ring. It is the node's hash, changed by the number of the ring and mixed
 * with the finalizer of MurmurHash3.
 */
function onRing(hash: number, ring: number): number {
  let h = (hash + Math.imul(ring + 1, 0x9e3779b9)) | 0;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
