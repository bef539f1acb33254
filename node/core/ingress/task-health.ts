import { backoffMs } from "../../../lib/backoff.ts";
import { sum } from "../../../lib/collections.ts";
import type { Millis } from "../../../lib/millis.ts";
import { verdictOn } from "../../../scheduler/rollout/canary-verdict.ts";
import { isFailure, type SickTask } from "../../../state/ingress/answers.ts";
import type { Step } from "../../../conditions/server-errors.ts";

/*
 * Decides on one proxy which tasks of a pool are sick. Visitors only raise a suspicion, because
 * they choose their requests. Probes of the task and of a sibling decide. See decision 0133.
 */

const COLD_MS = 10_000;
const WINDOW_MS = 10_000;
/** The pause after a probe doubles up to `failing` if requests fail, and to `waiting` otherwise. */
const PAUSE_MS = { first: 1_000, failing: 10_000, waiting: 60_000 } as const;
/** The probes of a task that works take at most a twentieth of its time. */
const REST_FACTOR = 20;
/** A probe is late after this long, unless a sibling needs a tenth of that time. */
export const LATE = { leastMs: 1_000, factor: 10, mostMs: 10_000 } as const;
/** For how long a task is out if it fails only its visitors, and how long that is remembered. */
const STRIKE_MS = { first: 10_000, last: 300_000, kept: 60_000 } as const;

type Counts = Pick<Step, "requests" | "errors">;

/** What a task has done since the last look. `waiting`: its open requests without an answer. */
export interface Look extends Counts {
  readonly waiting: number;
}

/** The result of a probe. `siblings` counts only if the status is a failure. */
export interface Finding {
  readonly status: number;
  readonly siblings: "work" | "fail" | "none";
  readonly tookMs: number;
}

export interface Health {
  readonly firstSeenMs: Millis;
  readonly steps: readonly Step[];
  /** In how many looks in a row requests have waited for it. */
  readonly waits: number;
  /** Whether a request has failed since the last probe. */
  readonly hasFailed: boolean;
  readonly probe: { readonly atMs: Millis; readonly count: number; readonly restMs: number };
  /** Set while one probe has contradicted `illness`. A second one decides. */
  readonly isDoubted: boolean;
  readonly illness: (Omit<Finding, "tookMs"> & { readonly sinceMs: Millis }) | null;
  /** Set if it has failed far more requests than its siblings, `count` times in a row. */
  readonly strike: {
    readonly count: number;
    readonly errors: number;
    readonly sinceMs: Millis;
    readonly untilMs: Millis;
    readonly isOut: boolean;
  } | null;
}

/** By the names of the servers. */
export type PoolHealth = ReadonlyMap<string, Health>;

/** `looks` has all tasks of the pool. `isSticky`: visitors may choose their task. */
export function afterLook(
  before: PoolHealth,
  looks: ReadonlyMap<string, Look>,
  isSticky: boolean,
  now: Millis,
): PoolHealth {
  const all = [...looks].map(
    ([name, look]) => [name, looked(before.get(name), look, now)] as const,
  );
  const total = totalOf(all.flatMap(([, { steps }]) => steps));
  return new Map(all.map(([name, it]) => [name, isSticky ? it : struck(it, total, now)]));
}

function looked(before: Health | undefined, look: Look, now: Millis): Health {
  const health = before ?? {
    firstSeenMs: now,
    steps: [],
    waits: 0,
    hasFailed: false,
    probe: { atMs: -Infinity, count: 0, restMs: 0 },
    isDoubted: false,
    illness: null,
    strike: null,
  };
  if (now < health.firstSeenMs + COLD_MS) return health;
  const { requests, errors, waiting } = look;
  const kept = health.steps.filter(({ atMs }) => atMs > now - WINDOW_MS);
  return {
    ...health,
    steps: requests === 0 ? kept : [...kept, { atMs: now, requests, errors }],
    waits: waiting === 0 ? 0 : health.waits + 1,
    hasFailed: health.hasFailed || errors > 0,
  };
}

function totalOf(steps: readonly Counts[]): Counts {
  return {
    requests: sum(steps.map(({ requests }) => requests)),
    errors: sum(steps.map(({ errors }) => errors)),
  };
}

/** One visitor's broken requests may all reach one task. They go on while that task is out. */
function struck(health: Health, pool: Counts, now: Millis): Health {
  const [{ strike }, own] = [health, totalOf(health.steps)];
  const others = { requests: pool.requests - own.requests, errors: pool.errors - own.errors };
  if (strike?.isOut === true) {
    if (now < strike.untilMs) return health;
    const isInnocent = 2 * others.errors >= strike.errors;
    return { ...health, steps: [], strike: isInnocent ? null : { ...strike, isOut: false } };
  }
  const isWorse =
    2 * own.errors >= own.requests &&
    10 * others.errors <= own.errors &&
    verdictOn({ canary: own, old: others }, 0) === "worse";
  if (!isWorse)
    return strike && now > strike.untilMs + STRIKE_MS.kept ? { ...health, strike: null } : health;
  const { count = 0, sinceMs = now } = strike ?? {};
  const untilMs = now + backoffMs(STRIKE_MS.first, count, STRIKE_MS.last);
  const next = { count: count + 1, errors: own.errors, sinceMs, untilMs, isOut: true };
  return { ...health, strike: next };
}

export function needsProbe(health: Health, now: Millis): boolean {
  const { isDoubted, illness, hasFailed, waits, probe } = health;
  if (isDoubted) return true;
  const isFailing = illness !== null || hasFailed;
  if (!isFailing && waits < 2) return false;
  const lastMs = isFailing ? PAUSE_MS.failing : PAUSE_MS.waiting;
  return now >= probe.atMs + Math.max(backoffMs(PAUSE_MS.first, probe.count, lastMs), probe.restMs);
}

/** The sibling that most probably works. */
export function siblingOf(pool: PoolHealth, name: string): string | undefined {
  const others = [...pool].filter(([other]) => other !== name);
  return others.toSorted(([, a], [, b]) => doubts(a) - doubts(b))[0]?.[0];
}

function doubts({ illness, isDoubted, waits, steps }: Health): number {
  return illness !== null || isDoubted ? Number.MAX_SAFE_INTEGER : waits + totalOf(steps).errors;
}

export function afterProbe(health: Health, finding: Finding, now: Millis): Health {
  const { illness, isDoubted, steps } = health;
  const [{ status, siblings, tookMs }, own] = [finding, totalOf(steps)];
  // The probed path may always fail. Only a sibling or the visitors can show that it should not.
  const failsAll =
    own.errors === own.requests && (health.hasFailed || isDoubted || illness !== null);
  const isIll = isFailure(status) && (siblings === "work" || failsAll);
  const isNews = (isIll ? siblings : null) !== (illness?.siblings ?? null);
  const isCalm = now > health.probe.atMs + 2 * PAUSE_MS.waiting;
  const count = isNews || isCalm ? 0 : health.probe.count + 1;
  const probe = { atMs: now, count, restMs: isIll ? 0 : REST_FACTOR * tookMs };
  const probed = { ...health, hasFailed: false, probe, isDoubted: isNews && !isDoubted };
  if (probed.isDoubted) return probed;
  const sinceMs = isNews ? now : (illness?.sinceMs ?? now);
  return { ...probed, illness: isIll ? { status, siblings, sinceMs } : null };
}

/** Which of these tasks get no visitors: at most half, and first those that fail their probes. */
export function outOf(pool: PoolHealth, names: readonly string[]): readonly string[] {
  const ill = names.filter((name) => pool.get(name)?.illness?.siblings === "work");
  const erring = names.filter((name) => pool.get(name)?.strike?.isOut === true);
  return [...new Set([...ill, ...erring])].slice(0, Math.floor(names.length / 2));
}

/** Null if the task is well. */
export function sicknessOf(
  { illness, strike }: Health,
  now: Millis,
): Pick<SickTask, "status" | "siblings" | "forMs"> | null {
  const forMs = Math.round(now - (illness?.sinceMs ?? strike?.sinceMs ?? now));
  if (illness !== null) return { status: illness.status, siblings: illness.siblings, forMs };
  // A task that has come back has had its time to fail again.
  if (strike === null || now > strike.untilMs + WINDOW_MS) return null;
  return { status: null, siblings: strike.count > 1 ? "work" : "unknown", forMs };
}
