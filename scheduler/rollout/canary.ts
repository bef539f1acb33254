import type { Millis } from "../../lib/millis.ts";
import { type Canary, NO_REQUESTS, type Tally, tallyText } from "../../state/jobs/canary.ts";
import { counts, type RolloutFailure } from "../../state/jobs/rollout.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { type Databases, lacksDatabase } from "../databases.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, isUp, lastsAt, type Task } from "../../state/tasks/task.ts";
import { same } from "../../state/equal.ts";
import { isOutage, verdictOn } from "./canary-verdict.ts";
import { startOf } from "./trial.ts";
import { patienceMs } from "../../state/jobs/first-start.ts";

/* The step of a rollout in which new tasks serve beside the old ones. See decision 0111. */

/** One outage makes tasks fail this far apart, plus the interval of their health check. */
const SPREAD_MS = 5_000;
/** Docker's default, which an image's own health check probably has. */
const HEALTH_INTERVAL_MS = 30_000;
/** After an excuse, an old task must have run this long before the next attempt. */
const STEADY_MS = 30_000;
/** Without a limit, an old task that keeps crashing would excuse every crash of the canary. */
const MAX_EXCUSES = 3;
/** The log gets a canary's figures at most this often, and at most so many times in its `for`. */
const RECORDS = { everyMs: 10_000, most: 60 } as const;

export interface CanarySlot {
  readonly current: Task;
  /** Its task of the new version in this attempt. It may have ended. */
  readonly fresh: Task | undefined;
  /** Whether that task has met the terms of an ordinary trial. */
  readonly isReady: boolean;
  readonly failure: RolloutFailure | null;
  /** Whether one of the two must leave its node. */
  readonly isLeaving: boolean;
}

export interface CanaryFacts {
  readonly service: ServiceSpec;
  readonly config: NonNullable<ServiceSpec["canary"]>;
  /** Those with the old version. */
  readonly slots: readonly CanarySlot[];
  readonly databases: Databases;
  readonly mayUpdate: boolean;
  /** Null while the proxies' counts are not known. */
  readonly tally: Tally | null;
  readonly now: Millis;
  readonly isDue: (atMs: Millis) => boolean;
}

/** Returns the canary's next record, or how it has failed. Null if nothing is to be recorded. */
export function canaryStep(canary: Canary, facts: CanaryFacts): Canary | RolloutFailure | null {
  const next = canary.slots.length === 0 ? begin(canary, facts) : watch(canary, facts);
  const { isOverdue, attemptAtMs } = canary;
  if (next !== null || isOverdue === true || attemptAtMs === undefined) return next;
  // The canary may find no place, or an outage may begin its time again and again.
  const latestMs = attemptAtMs + patienceMs(facts.service) + 2 * facts.config.forMs;
  const isLate = facts.slots.length > 0 && facts.isDue(latestMs);
  return isLate ? { ...withTally(canary, facts), isOverdue: true } : null;
}

function attempt(
  { excuses }: Pick<Canary, "excuses">,
  slots: readonly number[],
  now: Millis,
): Canary {
  return { slots, attemptAtMs: now, ...(excuses && { excuses }) };
}

/** Chooses enough slots to keep the load of a new task near that of an old one. */
function begin(canary: Canary, facts: CanaryFacts): Canary | null {
  const { config, slots, mayUpdate, now, isDue } = facts;
  if (!mayUpdate || slots.some(({ fresh }) => fresh !== undefined && isLive(fresh))) return null;
  const wanted = Math.min(Math.ceil((slots.length * config.percent) / 100), config.percent);
  const isSteady = (task: Task): boolean => !canary.excuses || isDue(lastsAt(task, STEADY_MS));
  const chosen = slots
    .filter((slot) => counts(slot.current) && !slot.isLeaving && isSteady(slot.current))
    .slice(0, lacksDatabase(facts.databases) ? 0 : wanted)
    .map(({ current }) => current.slot);
  return chosen.length > 0 || canary.attemptAtMs === undefined
    ? attempt(canary, chosen, now)
    : null;
}

function watch(canary: Canary, facts: CanaryFacts): Canary | RolloutFailure | null {
  const chosen = facts.slots.filter(({ current }) => canary.slots.includes(current.slot));
  const { servesAtMs, suspectedAtMs, tally: _tally, isOverdue: _isOverdue, ...rest } = canary;
  const failures = chosen.flatMap((slot) => slot.failure ?? []);
  // A task that has served was healthy in time, so a restart of its engine does not make it late.
  const failure = failures.find(({ cause }) => cause !== "deadline" || !servesAtMs) ?? null;
  if (failure?.cause === "rejected") return failure;
  if (failure !== null && suspectedAtMs !== undefined) return blame(canary, failure, facts);
  if (failure !== null) return { ...rest, suspectedAtMs: facts.now };
  const hasLostTask = (slot: CanarySlot): boolean =>
    !isLive(slot.current) || (servesAtMs !== undefined && !(slot.fresh && isLive(slot.fresh)));
  const isBroken =
    chosen.length === 0 || chosen.some((slot) => slot.isLeaving || hasLostTask(slot));
  if (isBroken || suspectedAtMs !== undefined) return attempt(canary, [], facts.now);
  if (!chosen.every(({ isReady }) => isReady)) return null;
  return servesAtMs === undefined
    ? { ...rest, servesAtMs: facts.now }
    : judge(canary, servesAtMs, facts);
}

/** Waits for an outage to show in the tasks that the update has not touched. */
function blame(
  { excuses = 0, attemptAtMs = 0, suspectedAtMs = 0 }: Canary,
  failure: RolloutFailure,
  facts: CanaryFacts,
): Canary | RolloutFailure | null {
  const old = facts.slots.map(({ current }) => current);
  const isHurt = (task: Task): boolean =>
    task.state === "running" &&
    (!isUp(task) || task.pause === "restart" || startOf(task) > attemptAtMs);
  const hasOutage =
    lacksDatabase(facts.databases) ||
    !old.some(isUp) ||
    [...old, ...facts.databases.flat()].some(isHurt);
  if (hasOutage && excuses < MAX_EXCUSES) return attempt({ excuses: excuses + 1 }, [], facts.now);
  const intervalMs = facts.service.health?.intervalMs ?? HEALTH_INTERVAL_MS;
  const spreadMs = SPREAD_MS + (old.some(({ healthy }) => healthy !== null) ? intervalMs : 0);
  return facts.isDue(suspectedAtMs + spreadMs) ? failure : null;
}

function judge(
  canary: Canary,
  servesAtMs: Millis,
  facts: CanaryFacts,
): Canary | RolloutFailure | null {
  const { config, tally, isDue, now } = facts;
  if (tally === null) return null;
  const verdict = verdictOn(tally, config.percent);
  if (verdict === "worse")
    return { slot: canary.slots[0] ?? 0, cause: "canary", detail: tallyText(tally) };
  const { tally: { atMs, ...shown } = { ...NO_REQUESTS, atMs: servesAtMs }, ...rest } = canary;
  const isNews = verdict === "no-worse" || canary.isOverdue !== true;
  const isOver = isNews && isDue(servesAtMs + config.forMs);
  const everyMs = Math.max(RECORDS.everyMs, config.forMs / RECORDS.most);
  if (!isOver && (same(shown, tally) || !isDue(atMs + everyMs))) return null;
  // The errors of an outage would drown those of the canary.
  if (isOutage(shown, tally)) return { ...rest, servesAtMs: now };
  const end =
    verdict === "no-worse" ? ({ outcome: "passed" } as const) : ({ isOverdue: true } as const);
  return { ...withTally(canary, facts), ...(isOver && end) };
}

function withTally(canary: Canary, { tally, now }: CanaryFacts): Canary {
  return tally === null || canary.servesAtMs === undefined
    ? canary
    : { ...canary, tally: { ...tally, atMs: now } };
}

/** Nothing else moves a task that is on trial. */
export function isLeaving(node: NodeRecord | undefined): boolean {
  if (node === undefined) return false;
  return node.leaving || node.shutdown !== undefined || node.availability === "draining";
}
