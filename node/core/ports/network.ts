import type { NodeId } from "../../../state/ids.ts";

/** The network port: how a node exchanges messages with others. */

export interface PeerAddress {
  readonly id: NodeId;
  readonly addresses: readonly string[];
  /** Set if no work waits for this connection, so that it may be opened seconds later. */
  readonly canWait?: boolean;
}

export interface NetworkHandlers {
  /** A complete frame from a member. The frames of one peer come in order. */
  readonly onFrame: (from: NodeId, frame: Uint8Array) => void;
  readonly onPeerUp: (peer: NodeId) => void;
  /** The stream to a peer broke. The peer may be down, or it may not. */
  readonly onPeerLost: (peer: NodeId) => void;
  /**
   * A peer says that another process runs with this node's key at `address`, and that it has run
   * for longer. So this machine or its data folder is a copy.
   */
  readonly onCopy: (by: NodeId, address: string) => void;
  /**
   * Whether this node can dial a peer that was named in `dialBack`. A peer counts as dialable until
   * this says otherwise.
   */
  readonly onDialable: (peer: NodeId, dialable: boolean) => void;
  /** A gossiped digest. Its signature proves that it is from `from`. */
  readonly onGossip: (from: NodeId, payload: Uint8Array) => void;
  /**
   * A peer opens a bulk stream. The handler answers with chunks until it has no more or `signal`
   * aborts.
   */
  readonly onBulk: (
    from: NodeId,
    request: Uint8Array,
    signal: AbortSignal,
  ) => AsyncIterable<Uint8Array>;
  /**
   * A peer opens a channel, on which both ends send messages. `input` yields the peer's messages,
   * and throws when the channel breaks. The handler answers with its own messages until it has no
   * more or `signal` aborts.
   */
  readonly onChannel: (
    from: NodeId,
    request: Uint8Array,
    input: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ) => AsyncIterable<Uint8Array>;
  /**
   * A node that has proved `joinSecret` asks to be admitted. `hello` has its facts, and `source` is
   * the multiaddr from which it has connected. The network passes the result on unchanged. With the
   * role `worker`, the node has proved only the secret for workers that is derived from it.
   */
  readonly onJoin: (
    joiner: NodeId,
    hello: Uint8Array,
    joinSecret: Uint8Array,
    source: string,
    role: "member" | "worker",
  ) => Promise<Uint8Array>;
  /**
   * A member that has lost the cluster asks for the member list. Returns the list, or null if the
   * asker must not have it. Must not throw.
   */
  readonly onMemberQuery: (asker: NodeId) => Uint8Array | null;
  /**
   * An unknown member has sent the member list, because this node asked for it. This happens only
   * after `findCluster`.
   */
  readonly onKnownMembers: (by: NodeId, list: Uint8Array) => void;
  /**
   * Whether the node with this raft id was removed from the cluster. False if this node does not
   * know for sure. Must not throw.
   */
  readonly isRemoved: (raftId: number) => boolean;
  /** Whether this node is among the last that were removed. Must not throw. */
  readonly wasMember: (node: NodeId) => boolean;
  /** A member has proved its identity and says that this node was removed from the cluster. */
  readonly onRemoved: (by: NodeId) => void;
}

export interface Network {
  readonly self: NodeId;
  /** The multiaddrs on which this node really listens, without /p2p. */
  addresses(): readonly string[];
  /**
   * Sends a frame. Frames arrive in order, but a frame is dropped if there is no stream or too much
   * data already waits for the peer.
   */
  send(to: NodeId, frame: Uint8Array): void;
  /**
   * Sets the peers to stay connected with. Dials are retried forever, with backoff and jitter. The
   * network may close connections to other nodes.
   */
  connect(peers: readonly PeerAddress[]): void;
  /**
   * Names the peers that this node should try to dial, so that `onDialable` can report the result.
   */
  dialBack(peers: readonly NodeId[]): void;
  /**
   * Sets which nodes may connect, and the secrets that others must prove. Before the first call
   * nobody may connect. `workers`: those of the members that are workers.
   */
  admit(members: ReadonlySet<NodeId>, secrets: ClusterSecrets, workers?: ReadonlySet<NodeId>): void;
  /**
   * `on`: whether this node has lost its cluster. If so, the network asks unknown nodes for the
   * member list when they have proved that they are members.
   */
  findCluster(on: boolean): void;
  /** Whether there is a stream to that peer, opened by either side. */
  isConnected(peer: NodeId): boolean;
  /** The multiaddr at the other end of that stream's connection. Null without a stream. */
  remoteAddress(peer: NodeId): string | null;
  /** Publishes a digest to all members. */
  gossip(payload: Uint8Array): void;
  /**
   * Opens a bulk stream to a member that is connected or that `connect` has named. `isLarge`: the
   * answer is worth a connection of its own, which takes longer to open but less time for a byte.
   */
  bulk(
    to: NodeId,
    request: Uint8Array,
    signal: AbortSignal,
    isLarge?: boolean,
  ): AsyncIterable<Uint8Array>;
  /**
   * Opens a channel to a member, under the same conditions as `bulk`. Sends the messages of
   * `input`, and yields the peer's messages. Reads `input` only after the peer's first message, so
   * that the caller can try another node if the peer refuses. A message must fit into a bulk chunk.
   */
  channel(
    to: NodeId,
    request: Uint8Array,
    input: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    isLarge?: boolean,
  ): AsyncIterable<Uint8Array>;
  /** Counts since the start, for metrics. */
  counters(): NetworkCounters;
  close(): Promise<void>;
}

/** The secrets that full members share, and this node's number. A worker has no secret. */
export interface ClusterSecrets {
  readonly clusterId: string;
  /** If this node was removed while it was away, others recognise it by this number. */
  readonly raftId: number;
  /** A joining node must prove it. It is replaced whenever a node is removed or demoted. */
  readonly joinSecret: Uint8Array | null;
  /**
   * A returning node uses this secret to recognise new full members if all the old ones were
   * replaced while it was away. Only a user replaces it, who knows it as the connection key.
   */
  readonly memberSecret: Uint8Array | null;
  /** The public key that a worker has in place of the member secret. */
  readonly memberKey?: Uint8Array;
}

export interface NetworkCounters {
  readonly nonMembersRefused: number;
  readonly badFrames: number;
  readonly framesIn: number;
  readonly framesOut: number;
  readonly framesDropped: number;
  readonly bytesIn: number;
  readonly bytesOut: number;
}
