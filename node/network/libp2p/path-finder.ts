import { performance } from "node:perf_hooks";
import type { Connection, IdentifyResult } from "@libp2p/interface";
import { backoffMs } from "../../../lib/backoff.ts";
import { rotated } from "../../../lib/collections.ts";
import { every } from "../../../runtime/pulse.ts";
import { nodeId, type NodeId } from "../../../state/ids.ts";
import {
  AddressBook,
  betterThan,
  guessesFrom,
  remoteAddress,
  type Worked,
} from "../address-book.ts";
import { AdvertisedAddresses } from "../advertised-addresses.ts";
import { LearnedAddresses } from "../learned-addresses.ts";
import type { Connections } from "./connections.ts";
import type { Limits } from "./network-limits.ts";
import type { PeerStream } from "./peer-stream.ts";

/** What a node has found out about addresses, and keeps over a restart. */
export interface FoundAddresses {
  /** Where members have reached this node, although its machine has no such address. */
  readonly learned: readonly string[];
  readonly worked: Worked;
}

export interface AddressMemory {
  readonly saved: FoundAddresses;
  /** Called after each change. Must not throw. */
  readonly onChange: (found: FoundAddresses) => void;
}

export interface PathFinderInit {
  readonly limits: Limits;
  readonly memory: AddressMemory;
  readonly connections: () => Connections;
  /** The addresses on which this node listens, and those that it advertises. */
  readonly own: () => readonly string[];
  readonly advertised: readonly string[];
  readonly log: (line: string) => void;
  readonly isWorker: (peer: NodeId) => boolean;
  /** Opens one more connection to a member. It closes after `unusedMs` unless a stream uses it. */
  readonly open: (
    peer: NodeId,
    addresses: readonly string[],
    signal: AbortSignal,
  ) => Promise<Connection>;
  readonly hasBulk: (connection: Connection) => boolean;
}

interface Identified extends Pick<IdentifyResult, "observedAddr" | "listenAddrs"> {
  readonly connection: Pick<Connection, "direction" | "remotePeer" | "remoteAddr">;
}

/** Where a member's last connection came from, and which addresses the member says it has. */
interface Sighting {
  readonly source: string;
  readonly own: readonly string[];
  readonly atMs: number;
}

/** A test that is repeated less and less often while it fails. */
interface Retry {
  failures: number;
  nextAtMs: number;
}

/** The tests that belong to one stream. */
interface Search {
  /** Whether the member can be reached where its connections come from. */
  readonly guess: Retry;
  /** Whether the stream can move to a private network. */
  readonly move: Retry;
}

/**
 * Finds the addresses that no member list has yet, and the best one for each member (decision
 * 0025). All of it comes from libp2p's identify, in which each end of a connection tells the other
 * at which address it sees it.
 */
export class PathFinder {
  readonly #init: PathFinderInit;
  readonly #book: AddressBook;
  readonly #learned: LearnedAddresses;
  readonly #advertised: AdvertisedAddresses;
  readonly #sightings: Map<NodeId, Sighting> = new Map();
  /** The learned address through which each inbound connection has come. */
  readonly #entrances: WeakMap<Identified["connection"], string> = new WeakMap();
  readonly #searches: WeakMap<PeerStream, Search> = new WeakMap();
  readonly #testing: Set<NodeId> = new Set();
  readonly #closing: AbortController = new AbortController();
  readonly #stopTicks: () => void;

  constructor(init: PathFinderInit) {
    this.#init = init;
    this.#book = new AddressBook(init.memory.saved.worked);
    this.#learned = new LearnedAddresses(init.memory.saved.learned, init.limits.unconfirmedMs);
    this.#advertised = new AdvertisedAddresses(init.advertised);
    this.#stopTicks = every(init.limits.tickMs, () => this.#tick());
  }

  /** A member's `listed` addresses and those that have worked, in the order in which to dial. */
  toDial(peer: NodeId, listed: readonly string[]): readonly string[] {
    return this.#book.toDial(peer, listed);
  }

  /** Opens a new connection, even if one is open already, and remembers which address worked. */
  async dial(peer: NodeId, addresses: readonly string[], signal: AbortSignal): Promise<Connection> {
    const connection = await this.#init.open(peer, addresses, signal);
    if (this.#book.worked(peer, connection.remoteAddr.toString())) this.#changed();
    return connection;
  }

  /** Takes what a member has said about a connection. */
  identified({ connection, observedAddr, listenAddrs }: Identified): void {
    if (connection.direction !== "inbound") return;
    const [peer, atMs] = [nodeId(connection.remotePeer.toString()), performance.now()];
    const source = connection.remoteAddr.toString();
    this.#sightings.set(peer, { source, own: listenAddrs.map(String), atMs });
    // The member has dialled, so it sees this node at the address that it dialled.
    const dialled = remoteAddress(observedAddr?.toString() ?? "");
    // A worker could name any address, which would then count as this node's in the whole cluster.
    if (dialled === null || this.#init.isWorker(peer)) return;
    const isOwn = this.#init.own().includes(dialled);
    const warning = this.#advertised.reached(dialled, isOwn);
    if (warning !== null) this.#init.log(warning);
    if (isOwn) return;
    this.#entrances.set(connection, dialled);
    if (this.#learned.reached(dialled, peer, atMs)) this.#changed();
  }

  close(): void {
    this.#stopTicks();
    this.#closing.abort();
  }

  #changed(): void {
    if (this.#closing.signal.aborted) return;
    this.#init.memory.onChange({ learned: this.#learned.all, worked: this.#book.entries });
  }

  #tick(): void {
    const { limits, connections } = this.#init;
    const nowMs = performance.now();
    const streams = new Map<NodeId, number>();
    for (const peerStream of connections().inUse()) {
      const { peer, connection, openedAtMs } = peerStream;
      streams.set(peer, openedAtMs);
      // The stream may be younger than what identify has said about its connection.
      const entrance = this.#entrances.get(connection);
      if (entrance !== undefined && this.#learned.reached(entrance, peer, nowMs)) this.#changed();
      this.#search(peerStream, nowMs);
    }
    for (const [peer, { atMs }] of this.#sightings)
      if (!streams.has(peer) && nowMs - atMs > limits.upgradeMs) this.#sightings.delete(peer);
    if (this.#learned.tick(streams, limits.tickMs)) this.#changed();
  }

  #search(peerStream: PeerStream, nowMs: number): void {
    const { peer, connection, dialledByUs, openedAtMs } = peerStream;
    const { limits, connections, hasBulk } = this.#init;
    if (this.#testing.has(peer) || this.#testing.size >= limits.parallelTests) return;
    const { guess, move } = this.#searches.get(peerStream) ?? this.#begin(peerStream);
    const used = connection.remoteAddr.toString();
    if (dialledByUs && nowMs >= move.nextAtMs && nowMs >= openedAtMs + limits.moveAfterMs) {
      const better = betterThan(used, connections().addressesOf(peer));
      if (better.length === 0 || hasBulk(connection)) move.nextAtMs = nowMs + limits.testFirstMs;
      else return void this.#test(peer, better, move, (found) => connections().move(peer, found));
    }
    const seen = this.#sightings.get(peer);
    if (seen === undefined || nowMs < guess.nextAtMs) return;
    const guesses = guessesFrom(seen.source, seen.own, connections().addressesOf(peer));
    const isInUse = dialledByUs && guesses.includes(remoteAddress(used) ?? "");
    if (guesses.length === 0 || isInUse) this.#sightings.delete(peer);
    else void this.#test(peer, guesses, guess, () => Promise.resolve());
  }

  #begin(peerStream: PeerStream): Search {
    const search = { guess: { failures: 0, nextAtMs: 0 }, move: { failures: 0, nextAtMs: 0 } };
    this.#searches.set(peerStream, search);
    return search;
  }

  /** Dials `addresses`, and passes the connection to `use`. Never rejects. */
  async #test(
    peer: NodeId,
    addresses: readonly string[],
    retry: Retry,
    use: (connection: Connection) => Promise<void>,
  ): Promise<void> {
    const { limits } = this.#init;
    const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(limits.dialMs)]);
    this.#testing.add(peer);
    try {
      const connection = await this.dial(peer, rotated(addresses, retry.failures), signal);
      // libp2p merges dials to the same peer, so the connection may be that of another dial.
      if (!addresses.includes(remoteAddress(connection.remoteAddr.toString()) ?? ""))
        throw new Error("another address has answered");
      await use(connection);
      retry.nextAtMs = Infinity;
    } catch {
      const waitMs = backoffMs(limits.testFirstMs, retry.failures++, limits.testLastMs);
      retry.nextAtMs = performance.now() + waitMs;
    }
    this.#testing.delete(peer);
  }
}
