import { performance } from "node:perf_hooks";
import type { Connection, Listener, PrivateKey, StreamHandler } from "@libp2p/interface";
import { multiaddr, type Multiaddr } from "@multiformats/multiaddr";
import { fault, OrchError } from "../../../lib/errors.ts";
import { every } from "../../../runtime/pulse.ts";
import { nodeId, type NodeId } from "../../../state/ids.ts";
import type {
  ClusterSecrets,
  Network,
  NetworkHandlers,
  PeerAddress,
} from "../../core/ports/network.ts";
import { isMultiaddr } from "./address.ts";
import { BulkConnections } from "./bulk/bulk-connections.ts";
import {
  type Answer,
  type BulkCall,
  type BulkCounts,
  type FrameLink,
  readBulk,
  serveBulk,
  streamLink,
} from "./bulk/bulk.ts";
import type { Verifier } from "./connection-proof.ts";
import { ConnectionProtector } from "./connection-protector.ts";
import { Connections } from "./connections.ts";
import { newCounters, type Counters } from "./counters.ts";
import { hangUp } from "./frame-stream.ts";
import { Gossip, isGossip } from "./gossip.ts";
import { DialBack } from "./dial-back.ts";
import { Discovery } from "./discovery/discovery.ts";
import { createHost, startHost, type Host } from "./host.ts";
import { nodeIdOf } from "./identity.ts";
import { LIMITS, type Limits } from "./network-limits.ts";
import {
  BULK_FRAME,
  BULK_PROTOCOL,
  BULK_TLS_PROTOCOL,
  CHANNEL_PROTOCOL,
  JOIN_PROTOCOL,
  RPC_PROTOCOL,
  MEMBERS_PROTOCOL,
} from "./protocols.ts";
import { serveJoin, type JoinServer } from "./serve-join.ts";
import { RefusalLog } from "./refusal-log.ts";
import { NonMembers } from "./non-members.ts";
import { MemberQuery } from "./member-query.ts";
import { type AddressMemory, PathFinder } from "./path-finder.ts";
import type { ProgramSockets } from "./bulk/program-sockets.ts";

export interface NetworkOptions {
  readonly key: PrivateKey;
  /** Multiaddrs to listen on. */
  readonly listen: readonly string[];
  /** Further multiaddrs at which others may reach this node. */
  readonly announce: readonly string[];
  readonly events: NetworkHandlers;
  /** Writes a line to the operator's log. */
  readonly log: (line: string) => void;
  /**
   * The id of the cluster to discover on the local network, by multicast DNS. Null disables
   * discovery.
   */
  readonly discover: string | null;
  /** Keeps the addresses that the network finds. Without it, they are lost when the node ends. */
  readonly memory?: AddressMemory;
  /** Takes the connections for programs that arrive on the node's port. */
  readonly programSockets?: ProgramSockets;
}

const NO_MEMORY: AddressMemory = { saved: { learned: [], worked: [] }, onChange: () => {} };

/**
 * Starts the network over libp2p. No other node can use it before `admit` is called. Throws
 * OrchError port-in-use, or usage if `--listen` names an address that this node cannot use.
 */
export async function createNetwork(
  options: NetworkOptions,
  limits: Limits = LIMITS,
): Promise<Network> {
  const { key, listen, announce, events, log } = options;
  const counters = newCounters();
  const refusals = new RefusalLog(log);
  const bulkConnections = new BulkConnections(limits, counters);
  const protector: ConnectionProtector = new ConnectionProtector({
    key,
    limits,
    verifier: () => network.verifier(),
    removal: events,
    onTicket: (...shown) =>
      bulkConnections.redeem(...shown) || options.programSockets?.redeem(...shown) === true,
    onRefused: (by, refusal) => {
      // A worker has no secret to show, so refusals are usual until both ends have the member list.
      const own = network.verifier();
      if (!own?.isLost && (refusal === "worker" || own?.credentials.joinSecret === null)) return;
      // Log a refusal only if it carries a member's id. Ids are not verified here, so another
      // machine could otherwise fill the log by using a new id each time.
      if (nonMembers.isMember(by)) refusals.add(by, refusal, performance.now());
    },
  });
  const nonMembers = new NonMembers(protector, limits, counters);
  const host = await createHost(key, listen, announce, protector, nonMembers, limits);
  const network: Libp2pNetwork = new Libp2pNetwork(
    options,
    host,
    { protector, nonMembers, bulkConnections },
    counters,
    limits,
  );
  await network.start(listen);
  return network;
}

/** The parts that see a connection before libp2p does. */
interface Guards {
  readonly protector: ConnectionProtector;
  readonly nonMembers: NonMembers;
  readonly bulkConnections: BulkConnections;
}

class Libp2pNetwork implements Network {
  readonly self: NodeId;
  readonly #host: Host;
  readonly #nonMembers: NonMembers;
  readonly #counters: Counters;
  readonly #events: NetworkHandlers;
  readonly #limits: Limits;
  readonly #connections: Connections;
  readonly #gossip: Gossip;
  readonly #discovery: Discovery | null;
  readonly #listeners = new Set<Listener>();
  readonly #closing = new AbortController();
  readonly #stopRepairs: () => void;
  readonly #bulkCounts: BulkCounts = new Map();
  readonly #channelCounts: BulkCounts = new Map();
  readonly #protector: ConnectionProtector;
  readonly #bulkConnections: BulkConnections;
  readonly #memberQuery: MemberQuery;
  readonly #dialBack: DialBack;
  readonly #paths: PathFinder;
  /** When each connection was opened, by the monotonic clock. libp2p only remembers the date. */
  readonly #openedAtMs: WeakMap<Connection, number> = new WeakMap();
  #closed: Promise<void> | null = null;

  constructor(
    options: NetworkOptions,
    host: Host,
    { protector, nonMembers, bulkConnections }: Guards,
    counters: Counters,
    limits: Limits,
  ) {
    const { key, events, discover, log } = options;
    const self = nodeIdOf(key);
    this.self = self;
    this.#host = host;
    this.#nonMembers = nonMembers;
    this.#protector = protector;
    this.#bulkConnections = bulkConnections;
    this.#counters = counters;
    this.#events = events;
    this.#limits = limits;
    const isMember = (peer: NodeId): boolean => nonMembers.isMember(peer);
    this.#paths = this.#newPathFinder(options);
    this.#connections = new Connections({
      self,
      limits,
      counters,
      isMember,
      dial: (peer, addresses, signal) => this.#paths.dial(peer, addresses, signal),
      toDial: (peer, listed) => this.#paths.toDial(peer, listed),
      hasBulk,
      onFrame: events.onFrame,
      onPeerUp: (peer) => {
        this.#discovery?.found(peer);
        events.onPeerUp(peer);
      },
      onPeerLost: (peer) => {
        events.onPeerLost(peer);
        this.#discovery?.askSoon();
      },
      onCopy: events.onCopy,
    });
    this.#discovery = discover === null ? null : this.#newDiscovery(key, discover, log);
    this.#gossip = new Gossip(host, limits, counters, isMember, (from, payload) => {
      if (this.#closed === null) events.onGossip(from, payload);
    });
    this.#memberQuery = new MemberQuery({
      limits,
      counters,
      provenBy: (connection) => protector.provenBy(connection),
      onMemberQuery: events.onMemberQuery,
      onKnownMembers: (by, list) => {
        if (this.#closed === null) events.onKnownMembers(by, list);
      },
    });
    this.#dialBack = new DialBack({
      limits,
      peerStreamWith: (peer) => this.#connections.peerStreamWith(peer),
      dial: async (peer, signal) => {
        await this.#paths.dial(peer, this.#connections.addressesOf(peer), signal);
      },
      onDialable: events.onDialable,
    });
    this.#stopRepairs = every(1_000, () => {
      for (const { connection, openedAtMs } of this.#connections.inUse())
        this.#gossip.repair(connection, performance.now() - openedAtMs);
      this.#closeUnused();
    });
  }

  #newPathFinder({ announce, log, memory = NO_MEMORY }: NetworkOptions): PathFinder {
    return new PathFinder({
      limits: this.#limits,
      memory,
      connections: () => this.#connections,
      own: () => [...announce, ...this.addresses()],
      advertised: announce,
      isWorker: (peer) => this.#nonMembers.isWorker(peer),
      log,
      open: (peer, addresses, signal) =>
        this.#host.dial(dialable(peer, addresses), { signal, force: true }),
      hasBulk,
    });
  }

  /**
   * Closes the connections that only gossipsub uses, because gossipsub would keep them open
   * forever.
   */
  #closeUnused(): void {
    for (const connection of this.#host.getConnections()) {
      const peer = peerOf(connection);
      const openedAtMs = this.#openedAtMs.get(connection) ?? -Infinity;
      const isYoung = performance.now() - openedAtMs < this.#limits.unusedMs;
      if (isYoung || !this.#nonMembers.isMember(peer)) continue;
      if (this.#connections.mayUse(peer, connection)) continue;
      if (connection.streams.every(({ protocol }) => isGossip(protocol)))
        hangUp(connection, "only gossip uses this connection");
    }
  }

  async start(listen: readonly string[]): Promise<void> {
    const host = this.#host;
    this.#nonMembers.watch(host, (connection) => this.#memberQuery.ask(connection));
    host.addEventListener("transport:listening", (event) => this.#listeners.add(event.detail));
    host.addEventListener("transport:close", (event) => this.#listeners.delete(event.detail));
    host.addEventListener("connection:open", (event) => {
      this.#openedAtMs.set(event.detail, performance.now());
      if (event.detail.direction === "inbound")
        this.#connections.onInboundConnection(peerOf(event.detail));
    });
    host.addEventListener("peer:identify", ({ detail }) => {
      if (this.#nonMembers.isMember(peerOf(detail.connection))) this.#paths.identified(detail);
    });
    await this.#handle();
    try {
      await startHost(host, listen);
    } catch (error) {
      await this.close();
      throw error;
    }
    this.#gossip.start();
    this.#discovery?.start();
  }

  addresses(): readonly string[] {
    return [...this.#listeners].flatMap((listener) =>
      listener.getAddrs().map((address) => address.toString()),
    );
  }

  send(to: NodeId, frame: Uint8Array): void {
    if (this.#connections.send(to, frame)) this.#counters.framesOut++;
    else this.#counters.framesDropped++;
  }

  connect(peers: readonly PeerAddress[]): void {
    if (this.#closed !== null) return;
    this.#connections.connect(peers);
    this.#discovery?.askSoon();
  }

  dialBack(peers: readonly NodeId[]): void {
    this.#dialBack.ask(peers);
  }

  /**
   * What the other end of a new connection must prove; null before the first `admit`, when no node
   * may connect.
   */
  verifier(): Verifier | null {
    return this.#nonMembers.verifier(this.#memberQuery.isLost);
  }

  admit(
    members: ReadonlySet<NodeId>,
    secrets: ClusterSecrets,
    workers?: ReadonlySet<NodeId>,
  ): void {
    if (this.#closed !== null) return;
    this.#nonMembers.admit(members, secrets, workers);
    this.#discovery?.admit(members);
    this.#dialBack.membersChanged((peer) => members.has(peer));
    // Defer this work. It may end streams, which calls handlers, and `admit` must never call a
    // handler synchronously.
    setImmediate(() => {
      if (this.#closed !== null) return;
      this.#connections.membersChanged();
      this.#nonMembers.cutOffFormer(this.#host.getConnections());
    });
  }

  findCluster(on: boolean): void {
    if (this.#closed !== null) return;
    this.#memberQuery.findCluster(on);
    for (const connection of this.#host.getConnections())
      this.#nonMembers.askIfPromoted(connection);
  }

  remoteAddress(peer: NodeId): string | null {
    return this.#connections.connectionTo(peer)?.remoteAddr.toString() ?? null;
  }

  isConnected(peer: NodeId): boolean {
    return this.#connections.connectionTo(peer) !== null;
  }

  gossip(payload: Uint8Array): void {
    if (this.#closed === null) this.#gossip.publish(payload);
  }

  bulk(
    to: NodeId,
    request: Uint8Array,
    signal: AbortSignal,
    isLarge = false,
  ): AsyncIterable<Uint8Array> {
    return this.#read(to, { request, input: null }, this.#bulkCounts, signal, isLarge);
  }

  channel(
    to: NodeId,
    request: Uint8Array,
    input: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    isLarge = false,
  ): AsyncIterable<Uint8Array> {
    return this.#read(to, { request, input }, this.#channelCounts, signal, isLarge);
  }

  #read(
    to: NodeId,
    call: BulkCall,
    counts: BulkCounts,
    signal: AbortSignal,
    isLarge: boolean,
  ): AsyncIterable<Uint8Array> {
    const either = AbortSignal.any([signal, this.#closing.signal]);
    return readBulk(
      to,
      (until) => this.#bulkConnection(to, until),
      isLarge ? { ...call, quickLink: (over) => this.#bulkConnections.take(over, either) } : call,
      either,
      counts,
      this.#limits,
      this.#counters,
    );
  }

  counters(): Counters {
    return { ...this.#counters };
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #bulkConnection(to: NodeId, signal: AbortSignal): Promise<Connection> {
    const open = this.#connections.connectionTo(to);
    if (open !== null) return open;
    const addresses = dialable(to, this.#connections.addressesOf(to));
    if (addresses.length > 0 && this.#nonMembers.isMember(to))
      return this.#host.dial(addresses, { signal });
    throw new OrchError(
      fault(
        "unreachable",
        `Node ${to} is not connected, and its address is not known`,
        "`orch node ls` shows whether the node is up.",
        {
          node: to,
        },
      ),
    );
  }

  #newDiscovery(key: PrivateKey, clusterId: string, log: NetworkOptions["log"]): Discovery {
    const connections = this.#connections;
    return new Discovery({
      key,
      self: this.self,
      clusterId,
      limits: this.#limits,
      log,
      addresses: () => this.addresses(),
      missing: () => connections.missing(),
      isMissing: (peer) => connections.isMissing(peer),
      onHeard: (peer, addresses) => connections.hint(peer, addresses),
    });
  }

  async #handle(): Promise<void> {
    const host = this.#host;
    const limits = this.#limits;
    const nonMembers = this.#nonMembers;
    await host.handle(
      RPC_PROTOCOL,
      nonMembers.membersOnly((stream, connection) =>
        this.#connections.onInboundStream(peerOf(connection), stream, connection),
      ),
      { maxInboundStreams: 4, maxOutboundStreams: 4 },
    );
    await this.#handleBulk();
    await host.handle(
      MEMBERS_PROTOCOL,
      nonMembers.membersOnly((stream, connection) => {
        void this.#memberQuery.serve(stream, connection);
      }),
      { maxInboundStreams: 1 },
    );
    const server: JoinServer = {
      limits,
      counters: this.#counters,
      onJoin: this.#events.onJoin,
    };
    await host.handle(
      JOIN_PROTOCOL,
      (stream, connection) => {
        nonMembers.joinBegins(connection);
        void serveJoin(stream, connection, this.#protector.provenBy(connection), server);
      },
      { maxInboundStreams: 1 },
    );
  }

  async #handleBulk(): Promise<void> {
    const [limits, counters, { onBulk, onChannel }] = [this.#limits, this.#counters, this.#events];
    const bulk = (from: NodeId): Answer => ({
      takesInput: false,
      serve: (request, _input, signal) => onBulk(from, request, signal),
    });
    const channel = (from: NodeId): Answer => ({
      takesInput: true,
      serve: (request, input, signal) => onChannel(from, request, input, signal),
    });
    const serve = (link: FrameLink, answers: Record<number, Answer>): void =>
      void serveBulk(link, answers, this.#closing.signal, limits, counters);
    const handle = (protocol: string, most: number, handler: StreamHandler): Promise<void> =>
      this.#host.handle(protocol, this.#nonMembers.membersOnly(handler), {
        maxInboundStreams: most,
        maxOutboundStreams: most,
      });
    for (const [protocol, most, answer] of [
      [BULK_PROTOCOL, limits.bulkStreamsPerPeer, bulk],
      [CHANNEL_PROTOCOL, limits.channelsPerPeer, channel],
    ] as const)
      await handle(protocol, 2 * most, (stream, connection) => {
        const link = streamLink(stream, limits.bulkRequestBytes, counters);
        serve(link, { [BULK_FRAME.request]: answer(peerOf(connection)) });
      });
    await handle(BULK_TLS_PROTOCOL, limits.bulkConnectionsPerPeer, async (stream, connection) => {
      const link = await this.#bulkConnections.accept(stream, connection);
      const from = peerOf(connection);
      if (link !== null)
        serve(link, { [BULK_FRAME.request]: bulk(from), [BULK_FRAME.channel]: channel(from) });
    });
  }

  async #close(): Promise<void> {
    this.#stopRepairs();
    this.#dialBack.close();
    this.#paths.close();
    this.#discovery?.close();
    await this.#connections.close(this.#limits.closeMs / 5);
    this.#closing.abort(
      new OrchError(
        fault(
          "unreachable",
          "This node is shutting down",
          "Ask another node, or wait until this one runs again.",
        ),
      ),
    );
    this.#nonMembers.close();
    const connections = this.#host.getConnections();
    // Use a timeout, because an unresponsive peer could delay a graceful close forever.
    const timer = Promise.withResolvers<void>();
    const deadline = setTimeout(timer.resolve, (this.#limits.closeMs / 5) * 3);
    const polite = Promise.all(
      connections.map((connection) =>
        connection
          .close({ signal: AbortSignal.timeout(this.#limits.closeMs / 5) })
          .catch((error: unknown) => {
            hangUp(connection, error instanceof Error ? error : String(error));
          }),
      ),
    ).then(() => this.#host.stop());
    await Promise.race([polite.catch(() => {}), timer.promise]);
    clearTimeout(deadline);
    for (const connection of this.#host.getConnections()) hangUp(connection, "closed");
  }
}

function hasBulk({ streams }: Connection): boolean {
  const protocols = [BULK_PROTOCOL, CHANNEL_PROTOCOL, BULK_TLS_PROTOCOL];
  return streams.some(({ protocol }) => protocols.includes(protocol));
}

function peerOf(connection: Connection): NodeId {
  return nodeId(connection.remotePeer.toString());
}

/**
 * Adds the peer's id to its addresses, so that whoever answers must prove that identity. Skips
 * addresses that name another peer.
 */
function dialable(peer: NodeId, addresses: readonly string[]): Multiaddr[] {
  return addresses
    .map((address) => (address.includes("/p2p/") ? address : `${address}/p2p/${peer}`))
    .filter((address) => address.endsWith(`/p2p/${peer}`) && isMultiaddr(address))
    .map((address) => multiaddr(address));
}
