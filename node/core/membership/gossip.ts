import type { Millis } from "../../../lib/millis.ts";
import type { Usage } from "../../../runtime/engine.ts";
import type { NodeId } from "../../../state/ids.ts";
import { shareOf } from "./rings.ts";
import type { Digest, Member } from "../message.ts";
import {
  DIGEST_LATE_MS,
  FULL_MESH_NODES,
  GOSSIP_MAX_MS,
  GOSSIP_MIN_MS,
  GOSSIP_PER_SECOND,
  GOSSIP_QUIET_FACTOR,
  GOSSIP_QUIET_MAX_MS,
} from "../timing.ts";

/** The usage that a node gossiped, and when it arrived here. */
export interface Measured {
  readonly usage: Usage;
  readonly atMs: Millis;
}

interface Heard {
  readonly digest: Digest;
  readonly atMs: Millis;
}

/** How often each of so many nodes gossips: with news, and without. */
export function gossipIntervals(nodes: number): Record<"everyMs" | "quietMs", Millis> {
  const spread = nodes > FULL_MESH_NODES ? (nodes * 1000) / GOSSIP_PER_SECOND : 0;
  const everyMs = Math.min(Math.max(spread, GOSSIP_MIN_MS), GOSSIP_MAX_MS);
  const quietMs = Math.max(everyMs, Math.min(GOSSIP_QUIET_FACTOR * everyMs, GOSSIP_QUIET_MAX_MS));
  return { everyMs, quietMs };
}

/** Decides when this node gossips its digest, and keeps the newest digest of every node. */
export class Digests {
  readonly #self: NodeId;
  readonly #orchVersion: string;
  readonly #known: Map<NodeId, Heard> = new Map();
  #publishedAtMs: Millis = 0;
  #count = 0;
  #newsAtMs: Millis = 0;
  /** When in each interval this node publishes, from 0 (the beginning) to 1 (the end). */
  readonly #share: number;

  constructor(self: NodeId, orchVersion: string) {
    this.#self = self;
    this.#share = shareOf(self);
    this.#orchVersion = orchVersion;
  }

  /** Stores a new measurement of this node, which `due` publishes later. `tasks`: see `Digest`. */
  measured(usage: Usage, tasks: number, now: Millis): void {
    if (tasks !== this.of(this.#self)?.tasks) this.#newsAtMs = now;
    const digest = { usage, tasks, orchVersion: this.#orchVersion, count: this.#count };
    this.#known.set(this.#self, { digest, atMs: now });
  }

  /** The peer may have just started, and then knows no digest. */
  peerUp(now: Millis): void {
    this.#newsAtMs = now;
  }

  /**
   * The digest to publish now, or null. The larger the cluster, the less often a node publishes.
   * Also drops the digests of removed members.
   */
  due(members: readonly Pick<Member, "id">[], now: Millis): Digest | null {
    const { everyMs, quietMs } = gossipIntervals(members.length);
    // News are repeated, because gossip needs a moment to reach a new peer.
    const isNews = this.#publishedAtMs < this.#newsAtMs + 2 * everyMs;
    if (!this.#isTurn(isNews ? everyMs : quietMs, now)) return null;
    const own = this.#known.get(this.#self);
    if (own === undefined) return null;
    this.#publishedAtMs = now;
    const there = new Set([...members.map(({ id }) => id), this.#self]);
    for (const id of this.#known.keys()) if (!there.has(id)) this.#known.delete(id);
    // The count must also exceed the counts that this node used before a restart.
    this.#count = Math.max(this.#count + 1, now);
    return { ...own.digest, count: this.#count };
  }

  /**
   * Each node publishes at its own offset in the interval, so that nodes started together don't
   * publish together.
   */
  #isTurn(everyMs: number, now: Millis): boolean {
    if (this.#publishedAtMs === 0) return true;
    const turn = (atMs: Millis): number => Math.floor(atMs / everyMs + this.#share);
    return turn(now) > turn(this.#publishedAtMs + everyMs / 2);
  }

  /**
   * Keeps a digest unless a newer one arrived before it. After a while a lower count is accepted
   * too, because the clock of that node may have been set back.
   */
  heard(from: NodeId, digest: Digest, now: Millis): void {
    const known = this.#known.get(from);
    const isOld = known !== undefined && known.digest.count >= digest.count;
    if (isOld && now - known.atMs < DIGEST_LATE_MS) return;
    this.#known.set(from, { digest, atMs: now });
  }

  /** The task count and version that the node gossiped last; null if there was no digest yet. */
  of(node: NodeId): Pick<Digest, "tasks" | "orchVersion"> | null {
    return this.#known.get(node)?.digest ?? null;
  }

  usageOf(node: NodeId): Usage | null {
    return this.#known.get(node)?.digest.usage ?? null;
  }

  usage(node: NodeId): Measured | null {
    const known = this.#known.get(node);
    return known === undefined ? null : { usage: known.digest.usage, atMs: known.atMs };
  }
}
