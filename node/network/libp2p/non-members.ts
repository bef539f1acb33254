import type { GossipSubComponents } from "@libp2p/gossipsub";
import type {
  Connection,
  ConnectionGater,
  Libp2p,
  MultiaddrConnection,
  Stream,
  StreamHandler,
  Topology,
} from "@libp2p/interface";
import { nodeId, type NodeId } from "../../../state/ids.ts";
import type { ClusterSecrets } from "../../core/ports/network.ts";
import { rareWindowUpdates } from "./coalesced-noise.ts";
import type { Verifier } from "./connection-proof.ts";
import type { ConnectionProtector } from "./connection-protector.ts";
import type { Counters } from "./counters.ts";
import { hangUp, StreamLostError } from "./frame-stream.ts";
import type { Limits } from "./network-limits.ts";

/** libp2p does not export this type. */
export type Registrar = GossipSubComponents["registrar"];

/**
 * Lets non-members use only the join protocol, and limits how many of them are connected and for
 * how long. Each of them has proved the join secret or the member secret (see
 * connection-protector.ts).
 */
export class NonMembers {
  readonly gater: ConnectionGater;
  readonly #limits: Limits;
  readonly #counters: Counters;
  readonly #encrypted = new WeakSet<object>();
  /** Connections that non-members opened, with the timer that ends each. */
  readonly #open = new Map<Connection, NodeJS.Timeout>();
  readonly #joining = new Set<Connection>();
  #members: ReadonlySet<NodeId> = new Set();
  #workers: ReadonlySet<NodeId> = new Set();
  #secrets: ClusterSecrets | null = null;
  /**
   * Asks a non-member for the member list, and resolves when the query is over. Returns null if the
   * node is not asked.
   */
  #ask: (connection: Connection) => Promise<void> | null = () => null;

  constructor(protector: ConnectionProtector, limits: Limits, counters: Counters) {
    this.#limits = limits;
    this.#counters = counters;
    this.gater = {
      denyDialMultiaddr: () => false,
      denyInboundConnection: (raw) => {
        this.#watch(raw, protector);
        return false;
      },
      denyOutboundEncryptedConnection: (peer, raw) => protector.isRelayed(raw, peer),
      denyInboundEncryptedConnection: (peer, raw) => {
        this.#encrypted.add(raw);
        const node = nodeId(peer.toString());
        const isRefused =
          protector.isRelayed(raw, peer) ||
          (!this.#members.has(node) && this.#open.size >= limits.maxNonMembers);
        if (isRefused) counters.nonMembersRefused++;
        return isRefused;
      },
    };
  }

  isMember(peer: NodeId): boolean {
    return this.#members.has(peer);
  }

  isWorker(peer: NodeId): boolean {
    return this.#workers.has(peer);
  }

  /** What the other end of a new connection must prove; null before the first `admit`. */
  verifier(isLost: boolean): Verifier | null {
    if (this.#secrets === null) return null;
    return { credentials: this.#secrets, isMember: (peer) => this.isMember(peer), isLost };
  }

  /** Watches the connections of a libp2p node, which must not have started yet. */
  watch(node: Libp2p, ask: (connection: Connection) => Promise<void> | null): void {
    this.#ask = ask;
    node.addEventListener("connection:open", (event) => this.#onOpen(event.detail));
    node.addEventListener("connection:close", (event) => this.#forget(event.detail));
    // libp2p stores what identify learned about a peer. Delete that for non-members, because nobody
    // needs it.
    node.addEventListener("peer:disconnect", (event) => {
      if (!this.#members.has(nodeId(event.detail.toString())))
        node.peerStore.delete(event.detail).catch(() => {});
    });
  }

  /**
   * Returns a handler that serves only members. If a non-member opens a stream, the stream is
   * counted and ended, and nothing is read from it.
   */
  membersOnly(handler: StreamHandler): StreamHandler {
    return (stream, connection) => {
      if (this.#members.has(nodeId(connection.remotePeer.toString())))
        return handler(stream, connection);
      // A refusal makes the non-member close the connection. So if this node asks it for the member
      // list, the refusal waits until that query has ended.
      const asked = connection.direction === "inbound" ? this.#ask(connection) : null;
      if (asked === null) this.#refuse(stream);
      else void asked.then(() => this.#refuse(stream));
      return undefined;
    };
  }

  #refuse(stream: Stream): void {
    if (stream.status !== "open") return;
    this.#counters.nonMembersRefused++;
    stream.abort(new StreamLostError("not a member"));
  }

  /**
   * Returns a registrar for a libp2p service whose protocols only members may use. libp2p's own way
   * to do this, middleware (`node.use`), has a bug: with every stream it adds the handler to its
   * list again, and so handles the second stream twice.
   */
  restrictToMembers(registrar: Registrar): Registrar {
    return {
      getProtocols: () => registrar.getProtocols(),
      getHandler: (protocol) => registrar.getHandler(protocol),
      getTopologies: (protocol) => registrar.getTopologies(protocol),
      handle: (protocol, handler, options) => {
        const serve = this.membersOnly((stream, connection) => {
          // Otherwise each copy of each digest causes a packet in the other direction.
          rareWindowUpdates(stream);
          return handler(stream, connection);
        });
        return registrar.handle(protocol, serve, options);
      },
      unhandle: (protocol, options) => registrar.unhandle(protocol, options),
      register: (protocol, topology, options) =>
        registrar.register(protocol, this.#membersTopology(topology), options),
      unregister: (id) => registrar.unregister(id),
      use: registrar.use.bind(registrar),
      unuse: registrar.unuse.bind(registrar),
      getMiddleware: (protocol) => registrar.getMiddleware(protocol),
    };
  }

  /**
   * Sets the members. Ends the connections that new members opened before their admission, because
   * gossip does not work on them.
   */
  admit(
    members: ReadonlySet<NodeId>,
    secrets: ClusterSecrets,
    workers: ReadonlySet<NodeId> = new Set(),
  ): void {
    this.#members = new Set(members);
    this.#workers = workers;
    this.#secrets = secrets;
    for (const connection of this.#open.keys()) {
      const isMember = members.has(nodeId(connection.remotePeer.toString()));
      if (isMember && !this.#joining.has(connection)) hangUp(connection, "connect again");
    }
  }

  /**
   * Ends each given connection whose peer is no longer a member. Skips join connections and
   * connections opened before the peer was a member, because they have their own timeouts.
   */
  cutOffFormer(connections: readonly Connection[]): void {
    for (const connection of connections) {
      const isMember = this.#members.has(nodeId(connection.remotePeer.toString()));
      if (isMember || this.#open.has(connection) || this.#joining.has(connection)) continue;
      hangUp(connection, "no longer a member");
    }
  }

  /**
   * Called when a join begins on this connection. The join has its own time limits, and ends the
   * connection itself.
   */
  joinBegins(connection: Connection): void {
    this.#joining.add(connection);
    clearTimeout(this.#open.get(connection));
  }

  /** A worker may have been promoted while this node was away. It then proves the member secret. */
  askIfPromoted(connection: Connection): void {
    if (this.#workers.has(nodeId(connection.remotePeer.toString()))) void this.#ask(connection);
  }

  close(): void {
    for (const timer of this.#open.values()) clearTimeout(timer);
    this.#open.clear();
  }

  #membersTopology(topology: Topology): Topology {
    return {
      ...topology,
      onConnect: (peer, connection) =>
        this.#members.has(nodeId(peer.toString()))
          ? topology.onConnect?.(peer, connection)
          : undefined,
    };
  }

  #watch(raw: MultiaddrConnection, protector: ConnectionProtector): void {
    raw.addEventListener("close", () => {
      if (!this.#encrypted.has(raw) && !protector.isTaken(raw)) this.#counters.nonMembersRefused++;
    });
  }

  #onOpen(connection: Connection): void {
    this.askIfPromoted(connection);
    if (this.#members.has(nodeId(connection.remotePeer.toString()))) return;
    // This node dials only members, so the peer was removed while this node dialled it.
    if (connection.direction === "outbound") return hangUp(connection, "no longer a member");
    // The connection may have ended before libp2p announced it. Do not add it then, because nothing
    // would ever remove it.
    if (connection.status !== "open") return;
    const timer = setTimeout(
      () => hangUp(connection, "a non-member that did not join"),
      this.#limits.nonMemberMs,
    );
    this.#open.set(connection, timer);
    void this.#ask(connection);
  }

  #forget(connection: Connection): void {
    clearTimeout(this.#open.get(connection));
    this.#open.delete(connection);
    this.#joining.delete(connection);
  }
}
