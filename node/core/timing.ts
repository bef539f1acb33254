import type { RaftSettings } from "../../consensus/raft-state.ts";

/** All durations and limits of the core, each with its reason. */

/** How often the core gets a tick. No timer below is more exact than that. */
export const TICK_MS = 100;

/**
 * The time between two heartbeats of a leader, in ticks. It is a tenth of the shortest election
 * timeout.
 */
export const HEARTBEAT_TICKS = 1;

/**
 * The same while nothing is written, and the follower answers. A heartbeat without an answer is
 * repeated at the next tick, so a follower campaigns only after seven were lost in a row.
 */
export const QUIET_TICKS = 3;
/** A tick that comes more than this long after the last one sends a heartbeat in any case. */
export const LATE_TICK_MS = 150;

/**
 * The shortest election timeout, in ticks. A follower campaigns after it has heard no leader for
 * one to two times this long. That is far longer than a sync on a busy disk (30 ms at the 99th
 * percentile).
 */
export const ELECTION_TICKS = 10;

/**
 * The retry interval when a log holder asks another log holder: which position of my disk did you
 * last see?
 */
export const DISK_ASK_TICKS = 3;

/** How often a log holder sends its disk position to one that has not confirmed it yet. */
export const DISK_TELL_TICKS = 10;
/** How often it repeats a confirmed position, which shows whether a copy has taken its place. */
export const DISK_REPEAT_TICKS = 300;

/**
 * How many starts a disk remembers. If another node last saw a start older than these, a rollback
 * of the disk can't be detected.
 */
export const STARTS_KEPT = 100;

/** How often a worker sends a beat in its session. */
export const SESSION_BEAT_MS = 1_000;

/**
 * A node is declared down after its session has been silent for this long, if at least one observer
 * can't reach it either. The time allows for three beats and a busy machine.
 */
export const SESSION_SILENT_MS = 4_000;

/**
 * A node is declared down after its session has been silent for this long, if enough observers
 * can't reach it (see OBSERVERS_ENOUGH). One missed beat is enough then, because each of these
 * observers has already missed three probes.
 */
export const SESSION_MISSED_MS = 2_000;

/**
 * A node is declared down after its session has been silent for this long, even if all its
 * observers still reach it. The node is up, but the manager can't give it work.
 */
export const SESSION_ALONE_MS = 8_000;

/**
 * A node is declared down this long after its stream broke, if it has not come back and at least
 * one observer can't reach it either. A restart of orch takes less time.
 */
export const SESSION_BROKEN_MS = 1_500;

/** The shortest time between two updates of a worker's member list, unless it gets a task. */
export const MEMBERS_MS = 100;
/**
 * In a large cluster, that time is this long for each member, up to MEMBERS_MAX_MS. Otherwise the
 * manager of 1,000 nodes would send 10,000 updates a second while nodes join.
 */
export const MEMBERS_EACH_MS = 5;
export const MEMBERS_MAX_MS = 5_000;

/**
 * How long a manager waits for the acknowledgement of an update before it sends a full one. The
 * wait doubles each time, because full updates make a worker or manager that is slow even slower.
 */
export const UPDATE_LOST_MS: number = 2 * SESSION_BEAT_MS;
export const UPDATE_LOST_MAX_MS = 16_000;

/**
 * How many changes of the member list a manager remembers. A worker that missed more gets the whole
 * list.
 */
export const MEMBER_CHANGES_KEPT = 1_000;

/**
 * A section with more than `sentMax` members is long: about three times an excerpt. The manager
 * sends `longSections` of them in a row, and then excerpts. The simulator uses lower bounds.
 */
export const MEMBER_BOUNDS: Readonly<Record<"sentMax" | "longSections", number>> = {
  sentMax: 64,
  longSections: 4,
};

/** How many editions a node keeps: the newest, and those that slow neighbours have or want. */
export const EDITIONS_KEPT = 4;

/** How long a node waits for an edition before it asks another node. One may have a megabyte. */
export const EDITION_ANSWER_MS = 2_000;

/**
 * How long a node asks its neighbours for an edition before it asks the manager. They may take
 * MEMBERS_MAX_MS to learn of a new node.
 */
export const EDITION_PATIENCE_MS: number = MEMBERS_MAX_MS + EDITION_ANSWER_MS;

/**
 * How many members a manager sends in whole member lists before it yields to other inputs. This
 * many take a few milliseconds, but hundreds of workers may need a whole list at once.
 */
export const MEMBERS_PER_TURN = 8_000;

/**
 * How long a node that went down must have a session before it is ready again. Indexed by how often
 * the node went down recently; the last value covers all higher counts. A flapping node has to
 * wait, because its tasks are started elsewhere each time it goes down.
 */
export const FLAP_DAMPING_MS: readonly number[] = [0, 0, 0, 5_000, 15_000, 60_000];

/**
 * How long a node that has announced its restart may be away before it is declared down. Its tasks
 * keep running meanwhile, so even a slow machine's restart starts no replacements.
 */
export const RESTART_GRACE_MS = 60_000;

/**
 * How long a new manager usually waits for a node to open a session before it declares the node
 * down.
 */
export const SESSION_GRACE_MS = 4_000;

/**
 * How long a node may take to open its session after its admission, or after it has connected again
 * in an announced restart. A slow machine needs that long, and would otherwise lose its tasks.
 */
export const START_GRACE_MS = 20_000;

/**
 * How long a starting node waits for its container list. After this timeout it opens a session
 * anyway, because an unresponsive engine must not keep the node out of the cluster. The time counts
 * from the first tick, because the engine is not asked while the node loads its modules.
 */
export const LIST_PATIENCE_MS = 5_000;

/** Raft's limits on messages in flight, pending entries, and the work done per call. */
export const RAFT_BOUNDS: Omit<RaftSettings, "id" | `${string}Ticks`> = {
  /**
   * The size limit for the entries in one append message. It is far below the frame size limit, and
   * enough for one disk write.
   */
  maxMessageBytes: 1 << 20,
  maxInflight: 256,
  maxInflightBytes: 8 << 20,
  /**
   * The largest size of all entries that are not committed yet. It is several times
   * `maxInflightBytes`, so the limit is reached only if there is no quorum.
   */
  maxUncommittedBytes: 64 << 20,
  /** How many entries one call may apply. This many take a few milliseconds. */
  maxApply: 200,
  maxApplyBytes: 4 << 20,
  /**
   * How many committed entries may wait to be applied before the leader refuses writes. A burst of
   * writes stays below this limit, and a backlog of this size does not take seconds to apply.
   */
  maxApplyLag: 5_000,
};

/**
 * The size limit for a log entry. It is far larger than any valid command, and still fits into a
 * frame between nodes.
 */
export const MAX_ENTRY_BYTES: number = 4 << 20;

/**
 * A node makes a snapshot when it has applied `snapshotEntries` since the last one. It keeps the
 * newest `keepEntries` of the log, so that a follower that was away for a moment needs no snapshot.
 */
export const LOG_BOUNDS: {
  readonly snapshotEntries: number;
  readonly keepEntries: number;
  readonly raft: typeof RAFT_BOUNDS;
} = {
  snapshotEntries: 10_000,
  keepEntries: 5_000,
  raft: RAFT_BOUNDS,
};

/**
 * A snapshot is also due when this many bytes were applied since the last one. The number of
 * entries is not enough as a limit, because the log is in memory and a single config may have half
 * a MiB.
 */
export const SNAPSHOT_BYTES: number = 64 << 20;

/**
 * The next snapshot waits until the newly applied entries reach this multiple of the last
 * snapshot's size. This limits the share of disk writes spent on snapshots.
 */
export const SNAPSHOT_RATIO = 4;

/**
 * A snapshot is due after this many times `snapshotEntries`, even if SNAPSHOT_RATIO says that it
 * should wait. A restarted node applies all entries after the snapshot again, and this many take
 * half a second.
 */
export const SNAPSHOT_LATEST = 5;

/**
 * How many bytes of old entries a node keeps at most beside its newest snapshot. Followers that are
 * only a little behind need these entries.
 */
export const KEEP_BYTES: number = 16 << 20;

/**
 * If a disk write takes this long, the node ends its process. Otherwise it would look alive and do
 * nothing.
 */
export const DISK_HUNG_MS = 30_000;

/**
 * If a disk write takes this long, the worker tells the manager what it safely can of the reports
 * that wait for the write. Otherwise a task that has ended would be shown as running.
 */
export const REPORT_HOLD_MS = 5_000;

/**
 * While a follower fetches a snapshot, a new one is due only after this many times
 * `snapshotEntries` or SNAPSHOT_BYTES. Otherwise the follower would have to start over each time.
 * If it must start over anyway, the number of entries doubles, so that a slow fetch ends at last.
 */
export const SNAPSHOT_PATIENCE = 10;

/** The shortest time between two scheduling passes, so that a burst of changes needs only one. */
export const PASS_MS = 20;
/**
 * `docker stack deploy` changes one service after the other, and a pass looks at all of them. So
 * such changes share a pass for this long for each service of the job. No other change waits.
 */
export const PASS_MS_PER_SERVICE = 0.5;

/**
 * How many actions a plan may have. This limits the size of its log entry and the time of one pass.
 */
export const PLAN_ACTIONS = 500;

/** How often the autopilot checks the voters. */
export const AUTOPILOT_MS = 500;

/**
 * How long a leaving manager waits before it retries a failed transfer of leadership. Meanwhile it
 * accepts writes.
 */
export const TRANSFER_RETRY_MS = 10_000;

/**
 * The largest number of voters. Five survive two failures, and with more of them each write would
 * wait for more disks.
 */
export const VOTERS_MAX = 5;

/**
 * A voter or standby that is away for this long is replaced. Most machines restart faster, and most
 * partitions heal faster.
 */
export const REPLACE_AFTER_MS = 30_000;

/**
 * If more than this share of the nodes goes down at once, their tasks are not replaced at first.
 * The network or the power has probably failed, and the few other nodes could not run all tasks.
 * 100: the tasks are always replaced.
 */
export const MASS_FAILURE_PERCENT = 50;

/**
 * How long a removed node may still connect, so that it learns of its removal. This is enough for
 * some round trips over a slow link.
 */
export const DEPARTING_MS = 10_000;

/**
 * How often a removed node logs that it is still waiting for its containers to end. The first line
 * appears after the usual grace time.
 */
export const REMOVED_NOTE_MS = 15_000;

/**
 * Log holders compute a hash of their state at every log index that is a multiple of this number.
 */
export const AUDIT_ENTRIES = 128;
/** How many of its newest hashes a log holder remembers. */
export const AUDIT_MARKS = 64;

/** The shortest time between two hashes that a log holder sends to the manager. */
export const AUDIT_MS = 1_000;

/**
 * If a tick is this late, this process has stalled. It could not hear other nodes meanwhile, so
 * their silence means nothing.
 */
export const STALL_MS = 500;

/**
 * How long a worker waits for an answer before it opens its session again, perhaps with another
 * node. If an answer comes too late, it waits twice as long as that one took, up to
 * SESSION_OPEN_MAX_MS.
 */
export const SESSION_OPEN_MS = 500;
export const SESSION_OPEN_MAX_MS = 6_000;

/**
 * After this time without a session, a node treats every log holder as a possible voter. The voters
 * that it knows would have elected a manager by now, so standbys have probably replaced some of
 * them.
 */
export const SUCCESSION_MS = 3_000;

/**
 * After this time without a session, a node has lost its cluster. It would have heard a new manager
 * by now, so all members that it knows may have been replaced. From then on it asks unknown nodes
 * that connect to it for the member list.
 */
export const LOST_MS = 10_000;

/** How long a worker waits before it resends unacknowledged reports. */
export const REPORTS_RETRY_MS = 3_000;

/** How long a node waits for an answer before it retries a forwarded request. */
export const FORWARD_RETRY_MS = 2_000;

/** How many requests may wait at one node. More are refused. */
export const REQUESTS_MAX = 10_000;

/** How many past events a node keeps in memory for clients that ask for them. */
export const EVENTS_KEPT = 10_000;

/**
 * How many digests all nodes together gossip per second if they are more than FULL_MESH_NODES. It
 * is few, because every node checks the signature of each digest, and forwards it.
 */
export const GOSSIP_PER_SECOND = 2;
/** The shortest time between two digests of a node. */
export const GOSSIP_MIN_MS = 2_000;
/** The longest time between two digests of a node. */
export const GOSSIP_MAX_MS = 300_000;
/**
 * A node without news waits this many times as long, but only up to GOSSIP_QUIET_MAX_MS. News are a
 * change of its number of tasks, and a new connection. The manager gets the usage with the beats.
 */
export const GOSSIP_QUIET_FACTOR = 10;
export const GOSSIP_QUIET_MAX_MS = 40_000;

/**
 * A digest with a lower count than the previous digest is usually just delayed. But after a gap
 * this long, the sender must have reset its count, so the digest is accepted.
 */
export const DIGEST_LATE_MS = 60_000;

/**
 * Up to this number of nodes, every node is connected to every other. In a larger cluster, a node
 * is connected only to the log holders and to its neighbours on the rings.
 */
export const FULL_MESH_NODES = 16;

/**
 * How many rings of observers there are: enough that some observers survive when a part of the
 * cluster fails.
 */
export const RINGS = 8;

/**
 * How many observers must have suspicions about a node before SESSION_MISSED_MS applies. If the
 * node has fewer than five observers, a majority of them is enough.
 */
export const OBSERVERS_ENOUGH = 3;

/** How often an observer probes a subject that sends nothing else. */
export const PROBE_MS = 1_000;
/** How often it probes one that keeps talking, only to measure the round trip time. */
export const PROBE_RTT_MS = 20_000;

/**
 * When a subject has been silent for this long, its observer asks other nodes to probe it. The
 * observer has sent three probes by then, and TCP had time to repeat lost packets.
 */
export const PROBE_SILENT_MS = 3_000;

/**
 * In a large cluster, connecting to a new subject may take NEW_SUBJECT_MS. Until then, others are
 * asked to probe it only every NEW_SUBJECT_ASK_MS. The log holders do most of that work, and would
 * have to do it for all nodes at once when these start together.
 */
export const NEW_SUBJECT_MS = 120_000;
export const NEW_SUBJECT_ASK_MS = 15_000;

/** How many other nodes an observer asks to probe a silent subject. */
export const INDIRECT_PROBES = 2;
/** How long the nodes that were asked to probe a silent subject may take to answer. */
export const INDIRECT_PROBE_MS = 700;

/**
 * The time after which an observer first repeats a suspicion. While the suspicion lasts, the
 * observer repeats it less and less often.
 */
export const SUSPICION_MS = 1_000;
/** The longest time between two repetitions of a suspicion. */
export const SUSPICION_MAX_MS = 30_000;

/**
 * How long a suspicion is valid, in repeat intervals. The margin keeps it valid if a repetition is
 * lost.
 */
export const SUSPICION_VALID = 3;

/**
 * How long a task that is to stop waits for nodes that still send it new connections. One slow node
 * must not hold up an update for long.
 */
export const DRAIN_MS = 10_000;

/** How long such a task waits for a proxy. Traefik polls every 5 s and may wait 2 s more. */
export const PROXY_DRAIN_MS = 7_500;
/** The same if the proxy may read the Docker API, which Traefik polls every 15 s. */
export const SWARM_PROXY_DRAIN_MS = 17_500;

/**
 * The size at which the overlay's section of an update is full. Further rows follow when the worker
 * has acknowledged it, because the network drops a message that exceeds its frame or its queue.
 */
export const OVERLAY_PAGE_CHARACTERS = 500_000;
