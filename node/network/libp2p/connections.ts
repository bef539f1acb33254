import { randomBytes } from "node:crypto";
import { performance } from "node:perf_hooks";
import type { Connection, Stream } from "@libp2p/interface";
import { pollUntil } from "../../../io/waits.ts";
import { backoffMs } from "../../../lib/backoff.ts";
import { rotated } from "../../../lib/collections.ts";
import { every } from "../../../runtime/pulse.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { PeerAddress } from "../../core/ports/network.ts";
import type { Counters } from "./counters.ts";
import { hangUp, StreamLostError } from "./frame-stream.ts";
import { dialLimitMs, type Limits } from "./network-limits.ts";
import { PeerStream, type PeerStreamHandlers } from "./peer-stream.ts";
import { RPC_PROTOCOL } from "./protocols.ts";
import { Rivals } from "./rivals.ts";

export interface ConnectionsInit {
  readonly self: NodeId;
  readonly limits: Limits;
  readonly counters: Counters;
  readonly isMember: (peer: NodeId) => boolean;
  /**
   * Opens a new connection, even if one is open already, because the open one may no longer work.
   */
  readonly dial: (
    peer: NodeId,
    addresses: readonly string[],
    signal: AbortSignal,
  ) => Promise<Connection>;
  /** Adds the addresses that have worked to the `listed` ones, and puts all in order. */
  readonly toDial: (peer: NodeId, listed: readonly string[]) => readonly string[];
  /** Whether a bulk stream still uses this connection. */
  readonly hasBulk: (connection: Connection) => boolean;
  readonly onFrame: (from: NodeId, frame: Uint8Array) => void;
  readonly onPeerUp: (peer: NodeId) => void;
  readonly onPeerLost: (peer: NodeId) => void;
  readonly onCopy: (by: NodeId, address: string) => void;
}

interface Peer {
  readonly id: NodeId;
  addresses: readonly string[];
  desired: boolean;
  canWait: boolean;
  /** The stream that carries the messages; null while the peer is not connected. */
  peerStream: PeerStream | null;
  failures: number;
  /** How many attempts have run out of time since the peer was last connected. */
  timeouts: number;
  /** Whether the peer was ever connected at its current addresses. */
  everUp: boolean;
  /** Whether the next attempt dials the hinted addresses instead of the known ones. */
  byHint: boolean;
  timer: NodeJS.Timeout | null;
  dialling: AbortController | null;
  unwantedSinceMs: number;
}

/** Addresses that a member has announced, and how many more times they are tried. */
interface Hint {
  readonly addresses: readonly string[];
  triesLeft: number;
}

/**
 * How many unresponsive addresses one dial has time to try (see `dialOpts` in host.ts).
 * The next dial of the same hint continues with the next address.
 */
const ADDRESSES_IN_A_DIAL = 3;

/**
 * Keeps one stream to each peer. Both nodes may open a stream, so the node with the smaller id
 * decides which stream is used, and tells the other node.
 */
export class Connections {
  readonly #init: ConnectionsInit;
  readonly #peers = new Map<NodeId, Peer>();
  readonly #peerStreams = new Set<PeerStream>();
  /** The last hint for each member. Non-members have no hints. */
  readonly #hints = new Map<NodeId, Hint>();
  /** The peers that can wait and are due for a dial, oldest first, and how many are dialled. */
  readonly #queue = new Set<Peer>();
  #unhurriedDials = 0;
  readonly #better = new WeakSet<Connection>();
  readonly #incarnation = randomBytes(12).toString("hex");
  readonly #stopTicks: () => void;
  readonly #handlers: PeerStreamHandlers;
  readonly #rivals: Rivals;
  readonly #bornAtMs = performance.now();
  #tickedAtMs = performance.now();
  #closed = false;

  constructor(init: ConnectionsInit) {
    this.#init = init;
    this.#rivals = new Rivals(init.limits);
    this.#handlers = {
      onHello: (peerStream) => this.#onHello(peerStream),
      onAccept: (peerStream) => this.#onAccept(peerStream),
      onData: (peerStream, payload) => this.#onData(peerStream, payload),
      onCopy: ({ peer }, address) => {
        if (!this.#closed) init.onCopy(peer, address);
      },
      onClosed: (peerStream, reason) => this.#onClosed(peerStream, reason),
    };
    this.#stopTicks = every(init.limits.tickMs, () => this.#tick());
  }

  /**
   * Sets the peers with which this node stays connected. If a peer has new addresses and is not
   * connected, this node dials it soon.
   */
  connect(wanted: readonly PeerAddress[]): void {
    const before = new Map([...this.#peers].filter(([, peer]) => peer.desired));
    for (const { id, addresses, canWait = false } of wanted) {
      if (id === this.#init.self) continue;
      before.delete(id);
      const peer = this.#peer(id);
      const changed = addresses.join() !== peer.addresses.join();
      peer.addresses = [...addresses];
      const hurries = peer.canWait && !canWait;
      peer.canWait = canWait;
      if (peer.desired && !changed && !hurries) continue;
      if (!peer.desired) peer.peerStream?.tellWanted(true);
      peer.desired = true;
      peer.failures = 0;
      // A peer with new addresses may not know this node yet, so do not wait long for the peer to
      // dial.
      if (changed) peer.everUp = false;
      peer.timeouts = 0;
      this.#schedule(peer, this.#delayMs(peer));
    }
    for (const peer of before.values()) {
      peer.desired = false;
      peer.unwantedSinceMs = performance.now();
      peer.peerStream?.tellWanted(false);
      this.#forgetIfUnused(peer);
    }
  }

  /**
   * Remembers addresses at which a member may be. This node tries them alternately with the known
   * addresses, and forgets them after a few failures. A node that answers there must prove that it
   * is that member.
   */
  hint(id: NodeId, addresses: readonly string[]): void {
    const { isMember, limits } = this.#init;
    if (!isMember(id)) return;
    const before = this.#hints.get(id);
    this.#hints.set(id, { addresses, triesLeft: limits.hintTries });
    // A repeated hint must not restart the attempts. Otherwise the known addresses might never be
    // tried.
    if (before?.addresses.join() === addresses.join()) return;
    const peer = this.#peers.get(id);
    if (peer === undefined || !peer.desired || peer.peerStream !== null) return;
    peer.failures = 0;
    peer.everUp = false;
    peer.byHint = true;
    this.#schedule(peer, this.#delayMs(peer));
  }

  /** The members to which this node should be connected but is not. */
  missing(): NodeId[] {
    return [...this.#peers.keys()].filter((id) => this.isMissing(id));
  }

  isMissing(id: NodeId): boolean {
    const peer = this.#peers.get(id);
    return peer?.desired === true && peer.peerStream === null && this.#init.isMember(id);
  }

  /** Called when the member list has changed. Dials new members and cuts off former ones. */
  membersChanged(): void {
    for (const id of this.#hints.keys()) if (!this.#init.isMember(id)) this.#hints.delete(id);
    for (const peer of this.#peers.values()) {
      if (!this.#init.isMember(peer.id)) {
        peer.dialling?.abort();
        peer.peerStream?.abort(new StreamLostError("no longer a member"));
      } else if (peer.desired && peer.timer === null && !this.#queue.has(peer))
        this.#schedule(peer, this.#delayMs(peer));
    }
  }

  /** Sends a frame to a connected peer. Returns false if the frame was dropped. */
  send(to: NodeId, frame: Uint8Array): boolean {
    return this.#peers.get(to)?.peerStream?.send(frame) ?? false;
  }

  addressesOf(peer: NodeId): readonly string[] {
    return this.#init.toDial(peer, this.#peers.get(peer)?.addresses ?? []);
  }

  peerStreamWith(peer: NodeId): PeerStream | null {
    return this.#peers.get(peer)?.peerStream ?? null;
  }

  connectionTo(peer: NodeId): Connection | null {
    return this.peerStreamWith(peer)?.connection ?? null;
  }

  /** The streams of the connected peers. */
  *inUse(): Generator<PeerStream> {
    for (const { peerStream } of this.#peers.values()) if (peerStream !== null) yield peerStream;
  }

  /** Replaces the peer's stream by one on a better connection. Rejects if that fails. */
  async move(id: NodeId, connection: Connection): Promise<void> {
    this.#better.add(connection);
    const signal = AbortSignal.timeout(this.#init.limits.helloMs);
    const stream = await connection.newStream(RPC_PROTOCOL, { signal, maxOutboundStreams: 4 });
    await this.#begin(this.#peer(id), stream, connection, true).settled;
    if (this.connectionTo(id) !== connection) throw new StreamLostError("the old stream is kept");
  }

  /**
   * Whether a stream to this peer uses the connection, or may use it soon because this node is
   * dialling the peer.
   */
  mayUse(id: NodeId, connection: Connection): boolean {
    const isDialling = (this.#peers.get(id)?.dialling ?? null) !== null;
    return (
      isDialling ||
      [...this.#peerStreams].some((peerStream) => peerStream.connection === connection)
    );
  }

  /**
   * Called when a peer has opened a connection. The peer will probably open a stream on it, so this
   * node waits a moment before it dials the peer.
   */
  onInboundConnection(id: NodeId): void {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.peerStream !== null || peer.dialling !== null) return;
    peer.failures = 0;
    const { inboundWaitMs, unhurriedMs } = this.#init.limits;
    this.#schedule(peer, peer.canWait ? unhurriedMs : inboundWaitMs);
  }

  onInboundStream(id: NodeId, stream: Stream, connection: Connection): void {
    if (this.#closed) stream.abort(new StreamLostError("closing"));
    else this.#begin(this.#peer(id), stream, connection, false);
  }

  /**
   * Stops all timers and waits until queued data has been sent, but at most `ms`. Handlers are no
   * longer called, not even during the wait.
   */
  async close(ms: number): Promise<void> {
    this.#closed = true;
    this.#stopTicks();
    this.#rivals.close();
    for (const peer of this.#peers.values()) {
      if (peer.timer !== null) clearTimeout(peer.timer);
      peer.timer = null;
      peer.dialling?.abort();
    }
    await pollUntil(() => [...this.#peerStreams].every(({ idle }) => idle), ms, 5);
  }

  #peer(id: NodeId): Peer {
    let peer = this.#peers.get(id);
    if (peer === undefined) {
      peer = {
        id,
        addresses: [],
        desired: false,
        canWait: false,
        peerStream: null,
        failures: 0,
        timeouts: 0,
        everUp: false,
        byHint: false,
        timer: null,
        dialling: null,
        unwantedSinceMs: performance.now(),
      };
      this.#peers.set(id, peer);
    }
    return peer;
  }

  #forgetIfUnused(peer: Peer): void {
    if (peer.desired) return;
    this.#queue.delete(peer);
    if (peer.timer !== null) clearTimeout(peer.timer);
    peer.timer = null;
    peer.dialling?.abort();
    const begun = [...this.#peerStreams].some((peerStream) => peerStream.peer === peer.id);
    if (peer.peerStream === null && peer.dialling === null && !begun) this.#peers.delete(peer.id);
  }

  #schedule(peer: Peer, delayMs: number): void {
    if (peer.timer !== null) clearTimeout(peer.timer);
    peer.timer = null;
    this.#queue.delete(peer);
    if (!this.#needsDial(peer)) return;
    peer.timer = setTimeout(() => {
      peer.timer = null;
      if (!peer.canWait) return void this.#attempt(peer);
      this.#queue.add(peer);
      this.#dialQueued();
    }, delayMs);
  }

  #needsDial(peer: Peer): boolean {
    return !this.#closed && peer.dialling === null && this.isMissing(peer.id);
  }

  /** The slower the handshakes are, the fewer begin. So they cannot crowd out the node's work. */
  #dialQueued(): void {
    for (const peer of this.#queue) {
      if (this.#unhurriedDials >= this.#init.limits.unhurriedDials) return;
      this.#queue.delete(peer);
      if (!this.#needsDial(peer)) continue;
      this.#unhurriedDials += 1;
      void this.#attempt(peer).finally(() => {
        this.#unhurriedDials -= 1;
        this.#dialQueued();
      });
    }
  }

  #delayMs(peer: Peer): number {
    const { backoffFirstMs, backoffLastMs, inboundWaitMs, unhurriedMs } = this.#init.limits;
    const jitter = 0.5 + Math.random() / 2;
    if (peer.canWait) {
      const firstMs = this.#init.self < peer.id ? inboundWaitMs : unhurriedMs;
      return backoffMs(firstMs, peer.failures, unhurriedMs) * jitter;
    }
    // Let the node with the smaller id dial first. If the peer was never connected, it may not know
    // this node's address, so wait only briefly.
    if (peer.failures === 0 && this.#init.self > peer.id)
      return inboundWaitMs * jitter * (peer.everUp ? 2 : 0.3);
    return backoffMs(backoffFirstMs, peer.failures, backoffLastMs) * jitter;
  }

  async #attempt(peer: Peer): Promise<void> {
    const { limits, isMember, dial } = this.#init;
    const cancel = new AbortController();
    peer.dialling = cancel;
    let connection: Connection | undefined;
    const rounds = peer.timeouts / Math.max(1, this.addressesOf(peer.id).length);
    const late = AbortSignal.timeout(dialLimitMs(limits, rounds));
    try {
      const signal = AbortSignal.any([cancel.signal, late]);
      connection = await dial(peer.id, this.#addressesToTry(peer), signal);
      signal.throwIfAborted();
      if (peer.peerStream !== null || !isMember(peer.id))
        throw new StreamLostError("no longer needed");
      const stream = await connection.newStream(RPC_PROTOCOL, { signal, maxOutboundStreams: 4 });
      await this.#begin(peer, stream, connection, true).settled;
    } catch {
      // The peer did not answer, refused the connection, or is no longer needed. If it is still
      // needed, the code below plans another attempt.
    }
    peer.dialling = null;
    // A spare connection stays for `unusedMs`, because the peer may learn its address from it.
    if (peer.peerStream !== null) return;
    if (connection !== undefined) hangUp(connection, "not used");
    peer.failures++;
    if (late.aborted) peer.timeouts++;
    this.#schedule(peer, this.#delayMs(peer));
    this.#forgetIfUnused(peer);
  }

  /**
   * Chooses the addresses for one attempt. The order rotates, because an attempt has time for only
   * a few unresponsive addresses. Hinted addresses are tried in separate attempts.
   */
  #addressesToTry(peer: Peer): readonly string[] {
    const hint = this.#hints.get(peer.id);
    const byHint = hint !== undefined && (peer.byHint || peer.addresses.length === 0);
    peer.byHint = !byHint;
    if (!byHint) return rotated(this.addressesOf(peer.id), peer.failures);
    hint.triesLeft -= 1;
    if (hint.triesLeft <= 0) this.#hints.delete(peer.id);
    const triesBefore = this.#init.limits.hintTries - 1 - hint.triesLeft;
    return rotated(hint.addresses, triesBefore * ADDRESSES_IN_A_DIAL);
  }

  #begin(peer: Peer, stream: Stream, connection: Connection, dialledByUs: boolean): PeerStream {
    const { limits, counters } = this.#init;
    const peerStream = new PeerStream(
      {
        peer: peer.id,
        stream,
        connection,
        dialledByUs,
        incarnation: this.#incarnation,
        ageMs: performance.now() - this.#bornAtMs,
        desired: peer.desired,
        nowMs: performance.now(),
        clock: () => performance.now(),
      },
      limits,
      counters,
      this.#handlers,
    );
    this.#peerStreams.add(peerStream);
    return peerStream;
  }

  #onHello(peerStream: PeerStream): void {
    if (this.#init.self > peerStream.peer) return;
    const current = this.#peer(peerStream.peer).peerStream;
    const second = current !== null && current.incarnation === peerStream.incarnation;
    const keepCurrent =
      second &&
      ((peerStream.dialledByUs && !this.#better.has(peerStream.connection)) ||
        performance.now() - current.openedAtMs < this.#init.limits.minUptimeMs);
    if (keepCurrent) this.#discard(peerStream, current);
    else this.#admit(peerStream, true);
  }

  #onAccept(peerStream: PeerStream): void {
    if (this.#init.self > peerStream.peer) this.#admit(peerStream, false);
    else peerStream.abort(new StreamLostError("the peer accepted a stream, but this node decides"));
  }

  /** Uses a stream, unless the peer's current stream belongs to another process that still runs. */
  #admit(peerStream: PeerStream, tellPeer: boolean): void {
    const { peerStream: current, addresses } = this.#peer(peerStream.peer);
    const use = (): void => this.#use(peerStream, tellPeer);
    if (current === null || current.incarnation === peerStream.incarnation) use();
    else {
      const address = addresses[0] ?? current.connection.remoteAddr.toString();
      this.#rivals.compare(current, peerStream, address, use);
    }
  }

  #use(peerStream: PeerStream, tellPeer: boolean): void {
    const peer = this.#peer(peerStream.peer);
    const previous = peer.peerStream;
    if (previous !== null) {
      // Unset the previous stream before it ends. Otherwise `#onClosed` would end its connection
      // and dial the peer again.
      peer.peerStream = null;
      this.#discard(previous, peerStream);
      if (!this.#closed) this.#init.onPeerLost(peer.id);
    }
    peer.peerStream = peerStream;
    peer.everUp = true;
    peer.timeouts = 0;
    const hint = this.#hints.get(peer.id);
    if (hint !== undefined) hint.triesLeft = this.#init.limits.hintTries;
    if (peer.timer !== null) clearTimeout(peer.timer);
    peer.timer = null;
    peerStream.take(tellPeer);
    if (!this.#closed) this.#init.onPeerUp(peer.id);
  }

  #discard(peerStream: PeerStream, kept: PeerStream): void {
    const reason = new StreamLostError("another stream is used");
    if (peerStream.connection === kept.connection) peerStream.abortStream(reason);
    else peerStream.abort(reason);
  }

  #onData(peerStream: PeerStream, payload: Uint8Array): void {
    if (this.#closed || this.#peers.get(peerStream.peer)?.peerStream !== peerStream) return;
    this.#init.counters.framesIn++;
    this.#init.onFrame(peerStream.peer, payload);
  }

  #onClosed(peerStream: PeerStream, reason: Error): void {
    this.#peerStreams.delete(peerStream);
    const peer = this.#peers.get(peerStream.peer);
    if (peer === undefined) return;
    const wasInUse = peer.peerStream === peerStream;
    if (wasInUse) {
      peer.peerStream = null;
      // End the whole connection, because gossipsub opens its stream only once per connection. On
      // the next connection it opens a new one.
      hangUp(peerStream.connection, reason);
      const short = performance.now() - peerStream.openedAtMs < this.#init.limits.minUptimeMs;
      peer.failures = short ? peer.failures + 1 : 0;
      this.#schedule(peer, this.#delayMs(peer));
      if (!this.#closed) this.#init.onPeerLost(peer.id);
    }
    this.#rivals.ended(peerStream, wasInUse);
    this.#forgetIfUnused(peer);
  }

  #tick(): void {
    const { limits } = this.#init;
    const nowMs = performance.now();
    // If this process stalled, do not count that time as silence of the peers. What they sent
    // meanwhile is still unread in the sockets.
    const stallMs = nowMs - this.#tickedAtMs - limits.tickMs;
    this.#tickedAtMs = nowMs;
    for (const peerStream of this.#peerStreams) {
      if (stallMs > limits.tickMs)
        peerStream.heardAtMs = Math.min(nowMs, peerStream.heardAtMs + stallMs);
      if (
        !peerStream.accepted &&
        nowMs - peerStream.openedAtMs - Math.max(0, stallMs) > limits.silenceMs
      ) {
        peerStream.abort(new StreamLostError("no hello in time"));
      } else if (nowMs - peerStream.heardAtMs > limits.silenceMs) {
        peerStream.abort(new StreamLostError("silent for too long"));
      } else if (peerStream.accepted && this.#unwanted(peerStream, nowMs)) {
        peerStream.abort(new StreamLostError("neither end wants this connection"));
      } else peerStream.keepAlive(nowMs);
    }
  }

  #unwanted(peerStream: PeerStream, nowMs: number): boolean {
    const peer = this.#peer(peerStream.peer);
    const { idleCloseMs } = this.#init.limits;
    if (peer.desired || peerStream.wanted) return false;
    if (nowMs - peer.unwantedSinceMs < idleCloseMs || nowMs - peerStream.openedAtMs < idleCloseMs)
      return false;
    return !this.#init.hasBulk(peerStream.connection);
  }
}
