import { backoffMs } from "../../../lib/backoff.ts";

/**
 * The times, sizes and counts that limit the libp2p adapter, each with its reason. They are in one
 * object so that a test can use smaller ones.
 */
export interface Limits {
  /**
   * The longest frame on a peer stream or a bulk stream. The largest Raft messages and answers must
   * fit. The limit is no higher than that, because each frame is held in memory whole.
   */
  readonly maxFrameBytes: number;
  /**
   * How many bytes may wait to be sent to one peer. Further frames are dropped, so that a slow peer
   * does not fill the memory. One frame of the maximum length fits.
   */
  readonly maxQueueBytes: number;
  /**
   * Longer bulk chunks are cut into pieces of this size, so that no reader must hold more at once.
   */
  readonly bulkChunkBytes: number;
  /**
   * The longest bulk request that is accepted. Real requests only name a task or a snapshot, and
   * are much shorter.
   */
  readonly bulkRequestBytes: number;
  /**
   * How many bulk streams one peer may have open at once to read logs and snapshots. Each of them
   * may hold a chunk in memory.
   */
  readonly bulkStreamsPerPeer: number;
  /**
   * How many channels to tasks may be open to one peer at once. They have their own limit, so that
   * forwarded ports never delay snapshots or logs. Each end of a channel holds up to 2 MiB.
   */
  readonly channelsPerPeer: number;
  /** How many bulk connections belong to one libp2p connection. One more counts as a failure. */
  readonly bulkConnectionsPerPeer: number;
  /**
   * How many unread bytes a bulk connection may have on their way, beside one frame. On a slow
   * link, Raft's messages wait behind them. libp2p's streams have the same window.
   */
  readonly bulkWindowBytes: number;
  /** How long a stream waits for the next request. Its connection cannot move meanwhile. */
  readonly spareStreamMs: number;
  /** How long a bulk connection waits for the next piece of a transfer. */
  readonly bulkIdleMs: number;
  /** If a reader gives up after a longer silence, its bulk connection has failed. */
  readonly bulkStallMs: number;
  /** How long transfers use libp2p's streams after a bulk connection has failed. */
  readonly bulkRetryMs: number;
  /**
   * The longest gossiped digest. It must fit into one packet of gossipsub (64 KiB, see host.ts). A
   * usual digest has about 300 bytes.
   */
  readonly gossipBytes: number;
  /**
   * If a node has sent nothing on a peer stream for this long, it sends a keepalive frame, so that
   * the peer does not count it as silent.
   */
  readonly keepaliveMs: number;
  /**
   * A peer that has sent nothing for this long counts as lost. It has missed three keepalives by
   * then.
   */
  readonly silenceMs: number;
  /** How often peer streams are checked. A timeout may be noticed up to this much too late. */
  readonly tickMs: number;
  /**
   * How long one dial may take until the connection is open. The dial has time for three addresses
   * that do not answer (see host.ts).
   */
  readonly dialMs: number;
  /**
   * When dials to all addresses of a peer have run out of time, `dialMs` doubles, up to this time.
   * The peer may only be busy with many handshakes, and each one that is given up was in vain.
   */
  readonly slowDialMs: number;
  /**
   * How long the first messages on a new stream may take. They need one round trip, but a machine
   * may be busy. The hellos of a peer stream have `silenceMs`, because a dial depends on them.
   */
  readonly helloMs: number;
  /**
   * If a second process connects with a peer's key, the first process has this long to respond.
   * Must be shorter than `silenceMs`, after which the second process times out.
   */
  readonly rivalMs: number;
  /**
   * The wait after the first failed dial of a peer. It is short, because the peer may only be
   * restarting. It doubles with each further failure, with some jitter.
   */
  readonly backoffFirstMs: number;
  /**
   * The longest wait between two dials of a peer. A peer that is back should be found soon, and one
   * dial every two seconds costs very little.
   */
  readonly backoffLastMs: number;
  /**
   * How long the node with the larger id waits for the other node to dial first. A dial and its
   * hello normally take less time.
   */
  readonly inboundWaitMs: number;
  /**
   * For a peer that can wait, this replaces `backoffLastMs` and `inboundWaitMs`, and only
   * `unhurriedDials` such peers are dialled at once. While many nodes start, most quick dials would
   * be refused or cross a dial of the peer, and each would cost a whole handshake.
   */
  readonly unhurriedMs: number;
  readonly unhurriedDials: number;
  /**
   * A stream that ends before this age counts as a failed dial. If a second stream to the same
   * process begins before this age, both nodes have dialled at the same time, and the first stream
   * is kept.
   */
  readonly minUptimeMs: number;
  /**
   * How long a stream that neither end wants stays open. It is not closed at once, because the set
   * of peers that a node wants may change twice within seconds while members join.
   */
  readonly idleCloseMs: number;
  /**
   * How long a member's connection may stay open if only gossip uses it. Such a connection is left
   * over from a bulk transfer, or is a second connection to the same peer. Even a busy peer has
   * learned by then at which address it was dialled, and a peer stream has begun.
   */
  readonly unusedMs: number;
  /**
   * How long an inbound connection may take until the other end has proved itself. The limit keeps
   * silent clients from holding sockets. The whole handshake may take `slowDialMs`.
   */
  readonly upgradeMs: number;
  /**
   * How many connections may be open. The manager has one to each member, and there may be ten
   * thousand members. The default of libp2p is only 300.
   */
  readonly maxConnections: number;
  /**
   * How many inbound connections may be unproven at once. When a manager starts, all nodes connect
   * at the same time, perhaps from one address behind NAT. Each such connection costs a socket and
   * a few hundred bytes.
   */
  readonly maxUnproven: number;
  /**
   * The size limit for a message of the connection protector. Real messages are half this size: two
   * ids, a nonce, two HMACs and two signatures.
   */
  readonly proofBytes: number;
  /**
   * How many connections one IP address may open per second. The default of libp2p, 5, is too low
   * for a cluster on one host or behind one NAT.
   */
  readonly inboundPerSecond: number;
  /**
   * How many dials may run at once, over all peers. A node that starts in a full mesh dials 15
   * peers, and a node that has just become a log holder dials more.
   */
  readonly parallelDials: number;
  /**
   * How many streams a peer may open on one connection. It needs them for messages, bulk transfers,
   * gossip and identify.
   */
  readonly streamsPerConnection: number;
  /**
   * How long a non-member may be connected before it begins to join. This normally takes one or two
   * round trips.
   */
  readonly nonMemberMs: number;
  /**
   * How many non-members may be connected at once. Many machines may join at the same time. Further
   * ones are refused and must try again.
   */
  readonly maxNonMembers: number;
  /** How long a joining node may take to send its hello. Normally it sends the hello at once. */
  readonly joinHelloMs: number;
  /**
   * How long the cluster may take to answer a join. The admission must be committed, and an
   * election may come first.
   */
  readonly joinAnswerMs: number;
  /** The longest hello of a joining node. Most of a hello is the node's labels. */
  readonly joinHelloBytes: number;
  /** The longest answer to a join. It names the log holders with all their addresses. */
  readonly joinAnswerBytes: number;
  /**
   * The shortest time between a lost node's member queries to the same unknown node, however often
   * that node connects.
   */
  readonly memberQueryEveryMs: number;
  /** The longest request for the member list that is accepted. Real requests are empty. */
  readonly memberQueryBytes: number;
  /**
   * The longest member list that is sent to a lost node. It has room for a dozen members with many
   * addresses each.
   */
  readonly knownMembersBytes: number;
  /**
   * How often a node checks whether its own addresses have changed. It tells the cluster about a
   * change only when two checks in a row have found it, which takes 20 s at most.
   */
  readonly lookMs: number;
  /**
   * How long a member must be missing before this node asks for it on the local network, so that a
   * short interruption causes no questions. The wait doubles after each question, up to
   * `askLastMs`.
   */
  readonly askFirstMs: number;
  readonly askLastMs: number;
  /**
   * How many members one packet may ask for. The packet must fit into a datagram of 1,500 bytes.
   */
  readonly askPerPacket: number;
  /**
   * When another node asks where this node is, this node answers after about `answerAfterMs`, and
   * at most once in `answerEveryMs`. Many nodes may ask at the same time, and one answer serves
   * them all.
   */
  readonly answerAfterMs: number;
  readonly answerEveryMs: number;
  /**
   * Every node on the network reads each packet. So in a large cluster, the first question waits
   * this long for each member, and answers are three times as far apart, both up to `crowdedMs`.
   */
  readonly askPerMemberMs: number;
  readonly crowdedMs: number;
  /** If the same announcement is repeated within this time, its signature is not checked again. */
  readonly repeatMs: number;
  /**
   * How many announcements are checked per second, over all members. Checking a signature takes a
   * fraction of a millisecond.
   */
  readonly checksPerSecond: number;
  /**
   * After a member's announcement, older announcements of that member are ignored for this long.
   */
  readonly forgetMs: number;
  /** After this many attempts that did not reach the member, its hinted addresses are forgotten. */
  readonly hintTries: number;
  /**
   * If a peer has dialled this node, this node dials it back. After `dialBackTries` failures,
   * `dialBackFirstMs` apart, the peer counts as undialable. The attempts together take longer than
   * `silenceMs`, so on a broken link the peer's stream times out first, and the peer is not marked
   * undialable.
   */
  readonly dialBackTries: number;
  readonly dialBackFirstMs: number;
  /** The time between two attempts to dial a peer that counts as undialable. */
  readonly dialBackLastMs: number;
  /**
   * An address that only may lead to a peer is tested again after `testFirstMs`. The wait doubles
   * up to `testLastMs`, because between two providers a private address never works.
   */
  readonly testFirstMs: number;
  readonly testLastMs: number;
  /** How many such tests run at once. They must leave most of `parallelDials` to real dials. */
  readonly parallelTests: number;
  /** The age at which a stream may move to a private network. It is more than `minUptimeMs`. */
  readonly moveAfterMs: number;
  /**
   * A node drops a learned address when no member has vouched for it for this long. That leaves
   * time for a member to restart and to test the address again.
   */
  readonly unconfirmedMs: number;
  /** The longest time that `close()` takes, even if peers do not answer. */
  readonly closeMs: number;
}

export const LIMITS: Limits = {
  maxFrameBytes: 8 << 20,
  maxQueueBytes: 8 << 20,
  bulkChunkBytes: 1 << 20,
  bulkRequestBytes: 1 << 20,
  bulkStreamsPerPeer: 128,
  channelsPerPeer: 64,
  bulkConnectionsPerPeer: 32,
  bulkWindowBytes: 1 << 20,
  spareStreamMs: 300,
  bulkIdleMs: 3_000,
  bulkStallMs: 5_000,
  bulkRetryMs: 60_000,
  gossipBytes: 48 << 10,
  keepaliveMs: 2_000,
  silenceMs: 7_000,
  tickMs: 500,
  dialMs: 5_000,
  slowDialMs: 30_000,
  helloMs: 3_000,
  rivalMs: 1_000,
  backoffFirstMs: 50,
  backoffLastMs: 2_000,
  inboundWaitMs: 1_000,
  unhurriedMs: 10_000,
  unhurriedDials: 2,
  minUptimeMs: 2_000,
  idleCloseMs: 5_000,
  unusedMs: 10_000,
  upgradeMs: 5_000,
  maxConnections: 10_000,
  maxUnproven: 500,
  proofBytes: 1 << 10,
  inboundPerSecond: 1_000,
  parallelDials: 64,
  streamsPerConnection: 512,
  nonMemberMs: 10_000,
  maxNonMembers: 64,
  joinHelloMs: 10_000,
  joinAnswerMs: 30_000,
  joinHelloBytes: 64 << 10,
  joinAnswerBytes: 1 << 20,
  memberQueryEveryMs: 5_000,
  memberQueryBytes: 16,
  knownMembersBytes: 64 << 10,
  lookMs: 10_000,
  askFirstMs: 300,
  askLastMs: 300_000,
  askPerPacket: 16,
  answerAfterMs: 100,
  answerEveryMs: 1_000,
  askPerMemberMs: 30,
  crowdedMs: 30_000,
  repeatMs: 500,
  checksPerSecond: 100,
  forgetMs: 60_000,
  hintTries: 4,
  dialBackTries: 3,
  dialBackFirstMs: 5_000,
  dialBackLastMs: 60_000,
  testFirstMs: 2_000,
  testLastMs: 300_000,
  parallelTests: 8,
  moveAfterMs: 3_000,
  unconfirmedMs: 60_000,
  closeMs: 1_500,
};

/** How long a dial may take after dials to all addresses have run out of time so many times. */
export function dialLimitMs({ dialMs, slowDialMs }: Limits, lateRounds: number): number {
  return backoffMs(dialMs, Math.floor(lateRounds), slowDialMs);
}
