import { LOG_BOUNDS, MEMBER_BOUNDS, REPLACE_AFTER_MS } from "../../node/core/timing.ts";
import { CROWD, drawOptions, type SimOptions } from "./options.ts";
import { Prng } from "../../lib/prng.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";

/** The options of a run without faults. Each regression lists only what differs. */
export const CALM = {
  livenessMs: 120000,
  crashEveryMs: null,
  pauseEveryMs: null,
  cutEveryMs: null,
  stallEveryMs: null,
  containerCrashEveryMs: null,
  breakEveryMs: null,
  syncErrorEveryMs: null,
  wipeEveryMs: null,
  churnEveryMs: null,
  transferEveryMs: null,
  leaderEveryMs: null,
  rareEveryMs: null,
  hasOnce: false,
  announcesRestart: false,
  hasData: false,
  hasFirstStarts: false,
  hasOldData: false,
  movesData: false,
  spoilsData: false,
  hasReplicas: false,
  mirrorsData: false,
  hasPaths: false,
  hasCommands: false,
  hasOperator: false,
  hasPickyEngines: false,
  hasFiles: false,
  editsServices: false,
  usesVerbs: false,
  hasOrder: false,
  hasReleases: false,
  keepsContainers: false,
  hasKinds: false,
  hasSidecars: false,
  hasDevices: false,
  hasOverlay: false,
  hasProxy: false,
  hasCanary: false,
  judgesRelease: false,
  hasVitals: false,
  distantMs: 0,
  hasWorkers: false,
  progressDeadlineMs: null,
  losesFolder: false,
  removesJobs: false,
  mixedLevels: false,
  completesUpgrade: false,
  featureLevel: FEATURE_LEVEL,
  replaceAfterMs: REPLACE_AFTER_MS,
  logBounds: LOG_BOUNDS,
  memberBounds: MEMBER_BOUNDS,
  applyMs: 0,
  fetchMs: 0,
  drill: null,
  lossPerMille: 0,
  repeatPerMille: 0,
  reorderPerMille: 0,
  delayMs: { low: 1, high: 10 },
  syncMs: { low: 1, high: 5 },
  clockDriftPerMille: 0,
  clockJumpEveryMs: null,
  engineFaultPerMille: 0,
  engineEveryMs: null,
  shutdownEveryMs: null,
} as const satisfies Partial<SimOptions>;

/** The options of a run whose only faults are those of sick-drill.ts. */
export function drawSickOptions(seed: number): SimOptions {
  const prng = new Prng(seed);
  return {
    ...CALM,
    seed,
    nodes: prng.chance(100) ? prng.between(10, CROWD) : prng.pick([3, 3, 3, 4, 5, 7, 9]),
    safetyMs: 1_000,
    requestEveryMs: 1_000,
    hasVitals: true,
    distantMs: prng.pick([0, 0, 60]),
    delayMs: { low: 1, high: prng.pick([2, 10, 50]) },
    clockDriftPerMille: prng.pick([0, 20]),
  };
}

/** The options of a run that only judges a site's commands: answers-drill.ts. */
function drawSiteOptions(seed: number): SimOptions {
  const prng = new Prng(seed);
  return {
    ...CALM,
    seed,
    nodes: prng.pick([3, 3, 4, 5]),
    safetyMs: 1_000,
    requestEveryMs: 5_000,
    hasOverlay: true,
    judgesRelease: true,
    lossPerMille: prng.pick([0, 0, 10]),
    delayMs: { low: 1, high: prng.pick([2, 10, 50]) },
    clockDriftPerMille: prng.pick([0, 20]),
  };
}

/** The options of a run whose only faults are those of mirror-drill.ts. */
function drawMirrorOptions(seed: number): SimOptions {
  const prng = new Prng(seed);
  return {
    ...CALM,
    seed,
    nodes: prng.pick([3, 3, 3, 4, 5]),
    safetyMs: 1_000,
    requestEveryMs: 5_000,
    mirrorsData: true,
    delayMs: { low: 1, high: prng.pick([2, 10, 50]) },
    syncMs: { low: 1, high: prng.pick([1, 5, 30]) },
    clockDriftPerMille: prng.pick([0, 20]),
  };
}

export type Focus = "all" | "sick" | "site" | "mirror";
export const DRAWS: Readonly<Record<Focus, (seed: number) => SimOptions>> = {
  all: drawOptions,
  sick: drawSickOptions,
  site: drawSiteOptions,
  mirror: drawMirrorOptions,
};
