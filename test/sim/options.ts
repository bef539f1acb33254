import { Prng } from "../../lib/prng.ts";
import {
  LOG_BOUNDS,
  MEMBER_BOUNDS,
  RAFT_BOUNDS,
  REPLACE_AFTER_MS,
} from "../../node/core/timing.ts";
import { FEATURE_LEVEL, OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";

/** How often the schedules of kinds.ts begin a run. They also do so in a healed cluster. */
export const RUN_EVERY_S = 6;

/** The options of a run. The seed determines all of them, and switches some faults off. */
export interface SimOptions {
  readonly seed: number;
  readonly nodes: number;
  /** How long faults are injected, in virtual time. */
  readonly safetyMs: number;
  /** How long the cluster may take after that to converge. */
  readonly livenessMs: number;
  /** The mean interval between faults of each kind; null if the kind is switched off. */
  readonly crashEveryMs: number | null;
  readonly pauseEveryMs: number | null;
  readonly cutEveryMs: number | null;
  readonly stallEveryMs: number | null;
  readonly containerCrashEveryMs: number | null;
  readonly breakEveryMs: number | null;
  readonly syncErrorEveryMs: number | null;
  readonly wipeEveryMs: number | null;
  readonly churnEveryMs: number | null;
  readonly transferEveryMs: number | null;
  /**
   * The mean interval between faults of the current leader; null if they are switched off. These
   * faults cause many elections and diverging logs.
   */
  readonly leaderEveryMs: number | null;
  /** Whether some nodes have the previous feature level and are upgraded when they restart. */
  readonly mixedLevels: boolean;
  /** Whether an upgrade is finalized without an old node in the way. */
  readonly completesUpgrade: boolean;
  /** The feature level of all nodes, unless the levels are mixed. */
  readonly featureLevel: number;
  readonly replaceAfterMs: number;
  /**
   * When snapshots are taken, and how much of the log remains. The limits are small, so that many
   * snapshots are fetched.
   */
  readonly logBounds: typeof LOG_BOUNDS;
  /** With low bounds, even the nodes of a small cluster fetch the member list from each other. */
  readonly memberBounds: typeof MEMBER_BOUNDS;
  /** The longest delay before a node applies its next committed entries. */
  readonly applyMs: number;
  /** The fault that is injected after the cluster has converged; null if there is none. */
  readonly drill: Drill | null;
  /** How many of 1,000 messages are lost, repeated or reordered. */
  readonly lossPerMille: number;
  readonly repeatPerMille: number;
  readonly reorderPerMille: number;
  readonly delayMs: { readonly low: number; readonly high: number };
  readonly syncMs: { readonly low: number; readonly high: number };
  /** By how many thousandths clocks may run fast or slow. */
  readonly clockDriftPerMille: number;
  /** How often the date of a machine or the clock of an engine is set. */
  readonly clockJumpEveryMs: number | null;
  /** How many of 1,000 engine steps fail once. */
  readonly engineFaultPerMille: number;
  /** How often an engine stops, hangs, lies or loses its containers. */
  readonly engineEveryMs: number | null;
  /** How often an engine or a machine stops its containers, and comes back. */
  readonly shutdownEveryMs: number | null;
  readonly requestEveryMs: number;
  /**
   * The longest additional time for reading a fetched snapshot. If it is not 0, some nodes also
   * keep more log entries than others. Then a leader may send entries that other nodes only have in
   * a snapshot.
   */
  readonly fetchMs: number;
  /** Whether users also submit a job with `partition: at-most-one`. */
  readonly hasOnce: boolean;
  /** Whether, at the end, a node with such tasks announces a restart, and is slow or fails. */
  readonly announcesRestart: boolean;
  /** Whether users also submit a job with data. */
  readonly hasData: boolean;
  /** Whether the health checks of that job fail at the beginning of each run. */
  readonly hasFirstStarts: boolean;
  /**
   * Whether the first machine already has the volume of the job with data before the cluster
   * exists.
   */
  readonly hasOldData: boolean;
  /** Whether, at the end, data is moved, copied and recovered while nodes fail. */
  readonly movesData: boolean;
  /** Whether, at the end, disks and releases spoil data, and a user restores snapshots. */
  readonly spoilsData: boolean;
  /** Whether users also run a replica set, which is put through a drill of its own at the end. */
  readonly hasReplicas: boolean;
  /** Whether, at the end, a job with mirrored data meets faults. No other drill of data may run. */
  readonly mirrorsData: boolean;
  /** Whether a user runs jobs with paths that only one machine has. */
  readonly hasPaths: boolean;
  /** Whether a user runs one-off commands, and triggers a schedule. */
  readonly hasCommands: boolean;
  /** Whether an operator drains, cordons and labels nodes, and rebalances tasks. */
  readonly hasOperator: boolean;
  /** Whether some engines cannot create or start the new containers of some jobs. */
  readonly hasPickyEngines: boolean;
  /** Whether users also submit a job with configs. */
  readonly hasFiles: boolean;
  /** Whether users also submit a job whose services have health checks and depend on each other. */
  readonly hasOrder: boolean;
  /** Whether users also submit a job whose migration or whose new code may fail. */
  readonly hasReleases: boolean;
  /** Whether users also scale, restart and roll back their jobs. */
  readonly usesVerbs: boolean;
  /** Whether the stops and restarts of users keep containers. That needs feature level 5. */
  readonly keepsContainers: boolean;
  /** Whether users also put, roll back and remove single services. */
  readonly editsServices: boolean;
  /** Whether users also submit a job in which one service uses the container of another. */
  readonly hasSidecars: boolean;
  /** Whether users also run global services, batch services and a schedule. */
  readonly hasKinds: boolean;
  /** Whether the nodes have GPUs, for which jobs with different priorities compete. */
  readonly hasDevices: boolean;
  /** Whether the nodes carry the overlay. */
  readonly hasOverlay: boolean;
  /** Whether the services have labels for Traefik. This matters only in the overlay. */
  readonly hasProxy: boolean;
  /** Whether a service with a canary is updated at the end. */
  readonly hasCanary: boolean;
  /** Whether, at the end, a release is judged by its answers. This needs the overlay. */
  readonly judgesRelease: boolean;
  /** Whether nodes measure their machines, and whether some fall sick at the end. */
  readonly hasVitals: boolean;
  /** How much longer all messages to and from the second node take. */
  readonly distantMs: number;
  /** Whether nodes are demoted and promoted, and whether workers attack at the end. */
  readonly hasWorkers: boolean;
  /** The progress deadline of the users' services; null for the default, which outlasts a run. */
  readonly progressDeadlineMs: number | null;
  /** Whether users also remove jobs. */
  readonly removesJobs: boolean;
  /**
   * Whether, at the end, a machine loses its data folder and rejoins as a new node, while the old
   * node's containers keep running.
   */
  readonly losesFolder: boolean;
  /**
   * The mean interval between the faults of `rare-faults.ts`, which creates situations that random
   * faults rarely cause; null if it is switched off.
   */
  readonly rareEveryMs: number | null;
}

/** The single faults that `drills.ts` injects into a healthy cluster. */
export const DRILLS = [
  "the manager's disk hangs",
  "the manager is deaf",
  "the manager is mute",
  "the manager is down",
  "the manager is paused",
  "a voter does not hear the manager",
  "a voter and the manager cannot connect",
  "the manager transfers leadership to an unreachable voter",
  "the manager transfers leadership to a mute voter",
  "power loss",
  "the manager crashes, and only one slow disk has its last entries",
  "a node crashes",
  "a node is cut off",
  "the manager's node is cut off",
  "a node and the manager cannot connect for a while",
  "most nodes crash",
  "a node with leased tasks is cut off",
  "a node with leased tasks is paused",
  "a node with leased tasks crashes",
  "a node is cut off and comes back",
  "the engine of a node stops",
  "a member sends forbidden messages",
  "the disk of a voter goes back to a copy",
  "the disk of a voter goes back to a copy that was made while it ran",
  "a clone of a voter runs beside it",
] as const;

/**
 * If the longest message delay is at least this, the cluster may take longer to notice failures.
 * orch is not made for such slow networks.
 */
export const FAR_MS = 100;

/**
 * The drill with a noisy job measures times, so it needs good links and disks. It therefore runs
 * with the regressions and is never chosen by a seed.
 */
export type Drill = (typeof DRILLS)[number] | "a job rages";

/**
 * The number of nodes in a large cluster, in which each node observes and connects to only some of
 * the others.
 */
export const CROWD = 20;

const SNAPSHOTS = [
  LOG_BOUNDS,
  { snapshotEntries: 5, keepEntries: 0 },
  { snapshotEntries: 25, keepEntries: 3 },
  { snapshotEntries: 100, keepEntries: 20 },
] as const;

/** Draws small limits, so that runs often reach them. */
function drawBounds(prng: Prng): typeof LOG_BOUNDS {
  const { snapshotEntries, keepEntries } = prng.pick(SNAPSHOTS);
  const raft = {
    maxMessageBytes: prng.pick([1, 500, 10_000]),
    maxInflight: prng.pick([3, 5, 20]),
    maxInflightBytes: prng.pick([1_000, 10_000, 1 << 20]),
    maxUncommittedBytes: prng.pick([1_000, 10_000, 1 << 20]),
    maxApply: prng.pick([1, 3, 20, 200]),
    maxApplyBytes: prng.pick([1, 5_000, 1 << 20]),
    maxApplyLag: prng.pick([20, 5_000]),
  };
  return { snapshotEntries, keepEntries, raft: prng.chance(500) ? raft : RAFT_BOUNDS };
}

function drawMemberBounds(prng: Prng): typeof MEMBER_BOUNDS {
  const low = { sentMax: prng.pick([0, 0, 2]), longSections: prng.pick([0, 0, 2]) };
  return prng.chance(600) ? low : MEMBER_BOUNDS;
}

export function drawOptions(seed: number): SimOptions {
  const prng = new Prng(seed);
  const maybe = (perMille: number, low: number, high: number): number | null => {
    const value = prng.between(low, high);
    return prng.chance(perMille) ? value : null;
  };
  const rate = (perMille: number, most: number): number => {
    const value = prng.between(1, most);
    return prng.chance(perMille) ? value : 0;
  };
  const delayHigh = prng.pick([2, 10, 50, 150]);
  const syncHigh = prng.pick([1, 5, 30, 200]);
  // In some runs, all messages and syncs take the same time, so nodes that act at the same moment
  // stay in lockstep.
  const isEven = prng.chance(250);
  const options: SimOptions = {
    seed,
    nodes: prng.chance(50) ? CROWD : prng.pick([1, 2, 3, 3, 3, 4, 5, 7, 9]),
    safetyMs: prng.between(10_000, 30_000),
    livenessMs: 240_000,
    crashEveryMs: maybe(700, 500, 8_000),
    pauseEveryMs: maybe(400, 1_000, 10_000),
    cutEveryMs: maybe(500, 1_000, 8_000),
    stallEveryMs: maybe(300, 2_000, 10_000),
    containerCrashEveryMs: maybe(500, 500, 5_000),
    breakEveryMs: maybe(300, 500, 5_000),
    syncErrorEveryMs: maybe(300, 2_000, 15_000),
    wipeEveryMs: maybe(250, 3_000, 15_000),
    churnEveryMs: maybe(350, 2_000, 10_000),
    transferEveryMs: maybe(350, 500, 8_000),
    mixedLevels: prng.chance(300),
    completesUpgrade: new Prng(seed ^ 0xf17a).chance(800),
    featureLevel: new Prng(seed ^ 0x1e7e).chance(150) ? OLDEST_SHARED_LEVEL : FEATURE_LEVEL,
    replaceAfterMs: prng.pick([2_000, 10_000, REPLACE_AFTER_MS]),
    logBounds: drawBounds(prng),
    memberBounds: drawMemberBounds(new Prng(seed ^ 0xed17)),
    applyMs: rate(400, 1_000),
    leaderEveryMs: maybe(500, 400, 3_000),
    drill: prng.chance(800) ? prng.pick(DRILLS) : null,
    lossPerMille: rate(400, 200),
    repeatPerMille: rate(400, 200),
    reorderPerMille: rate(400, 300),
    delayMs: { low: isEven ? delayHigh : 1, high: delayHigh },
    syncMs: { low: isEven ? syncHigh : 1, high: syncHigh },
    clockDriftPerMille: rate(400, 50),
    clockJumpEveryMs: drawInterval(new Prng(seed ^ 0xc10c)),
    engineFaultPerMille: rate(300, 200),
    engineEveryMs: drawInterval(new Prng(seed ^ 0xe961)),
    shutdownEveryMs: drawInterval(new Prng(seed ^ 0x5d06)),
    requestEveryMs: prng.pick([15, 60, 250, 1_000]),
    fetchMs: rate(150, 5_000),
    rareEveryMs: maybe(300, 1_000, 5_000),
    hasOnce: prng.chance(600),
    hasData: prng.chance(600),
    announcesRestart: seed % 5 === 0,
    hasFirstStarts: seed % 8 === 0 || seed % 8 === 5,
    hasOperator: seed % 5 === 2,
    hasPickyEngines: seed % 10 === 2,
    hasPaths: new Prng(seed ^ 0x9a74).chance(200),
    hasCommands: new Prng(seed ^ 0xc0de).chance(200),
    movesData: seed % 5 === 1,
    spoilsData: seed % 10 === 3,
    hasReplicas: seed % 5 === 4,
    mirrorsData: seed % 10 === 7,
    hasOldData: seed % 4 === 3,
    editsServices: new Prng(seed ^ 0x5e7c).chance(200),
    usesVerbs: new Prng(seed ^ 0x7e4b).chance(400),
    hasFiles: seed % 2 === 0,
    keepsContainers: new Prng(seed ^ 0x4ee9).chance(600),
    hasKinds: new Prng(seed ^ 0xc407).chance(150),
    hasSidecars: new Prng(seed ^ 0x51de).chance(200),
    hasDevices: new Prng(seed ^ 0xde71).chance(200),
    hasOverlay: new Prng(seed ^ 0x0e71).chance(400),
    hasCanary: new Prng(seed ^ 0xca9b).chance(300),
    judgesRelease: new Prng(seed ^ 0xa45e).chance(300),
    hasVitals: seed % 10 === 8,
    distantMs: 0,
    hasWorkers: new Prng(seed ^ 0x3013).chance(150),
    hasProxy: new Prng(seed ^ 0x7aef).chance(400),
    hasReleases: new Prng(seed ^ 0x57e9).chance(400),
    hasOrder: new Prng(seed ^ 0x0dde).chance(600),
    progressDeadlineMs: new Prng(seed ^ 0xdead).chance(800) ? 45_000 : null,
    losesFolder: seed % 3 === 0,
    removesJobs: prng.chance(500),
  };
  return carryingSchedules(options.rareEveryMs === null ? options : slowDown(prng, options));
}

/** A task of a run reports up to five states, each in an entry of about this size. */
const REPORTS_PER_TASK = 5;
const REPORT_BYTES = 400;

/**
 * Widens the limits of replication until they carry twice what the schedules write. A schedule can
 * have a task on every node, and it never pauses. With less room, a learner would never catch up.
 */
function carryingSchedules(options: SimOptions): SimOptions {
  if (!options.hasKinds) return options;
  const { nodes, delayMs, syncMs, logBounds } = options;
  // An entry travels, waits for the write in progress, is written, and its answer travels.
  const tripMs = delayMs.low + delayMs.high + syncMs.low + syncMs.high;
  // The other schedule has two tasks.
  const entriesPerMs = ((nodes + 2) * REPORTS_PER_TASK) / (RUN_EVERY_S * 1000);
  const entries = Math.ceil(2 * entriesPerMs * tripMs);
  const raft = {
    ...logBounds.raft,
    maxInflight: Math.max(logBounds.raft.maxInflight, entries),
    maxInflightBytes: Math.max(logBounds.raft.maxInflightBytes, entries * REPORT_BYTES),
  };
  return { ...options, logBounds: { ...logBounds, raft } };
}

/**
 * Makes some runs apply entries slowly or read snapshots slowly, because some rare situations need
 * that.
 */
function slowDown(prng: Prng, options: SimOptions): SimOptions {
  const { logBounds } = options;
  const raft = { ...logBounds.raft, maxApply: 1 };
  const applying = {
    ...options,
    applyMs: prng.between(100, 1_000),
    logBounds: { ...logBounds, raft },
  };
  const fetching = { ...options, fetchMs: prng.between(1_000, 10_000) };
  return prng.pick([options, applying, fetching]);
}

function drawInterval(prng: Prng): number | null {
  return prng.chance(300) ? prng.between(300, 5_000) : null;
}

/** The names of the faults that are switched on in a run. */
export function faultsOf(options: SimOptions): string[] {
  const names: [string, boolean][] = [
    ["crash", options.crashEveryMs !== null],
    ["pause", options.pauseEveryMs !== null],
    ["cut", options.cutEveryMs !== null],
    ["disk stall", options.stallEveryMs !== null],
    ["container crash", options.containerCrashEveryMs !== null],
    ["broken stream", options.breakEveryMs !== null],
    ["sync error", options.syncErrorEveryMs !== null],
    ["wiped disk", options.wipeEveryMs !== null],
    ["join or leave", options.churnEveryMs !== null],
    ["transfer", options.transferEveryMs !== null],
    ["leader in trouble", options.leaderEveryMs !== null],
    ["stranded entries", options.rareEveryMs !== null],
    ["loss", options.lossPerMille > 0],
    ["repetition", options.repeatPerMille > 0],
    ["reordering", options.reorderPerMille > 0],
    ["clock drift", options.clockDriftPerMille > 0],
    ["clock jump", options.clockJumpEveryMs !== null],
    ["engine in trouble", options.engineEveryMs !== null],
    ["shutdown", options.shutdownEveryMs !== null],
    ["engine fault", options.engineFaultPerMille > 0],
  ];
  return names.filter(([, on]) => on).map(([name]) => name);
}
