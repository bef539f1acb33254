import type { Millis } from "../../lib/millis.ts";
import { type Canary, NO_REQUESTS, type Tally, tallyText } from "../../state/jobs/canary.ts";
import { counts, type RolloutFailure } from "../../state/jobs/rollout.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";
import { isStep } from "../../state/jobs/steps.ts";
import { writesData } from "../../state/jobs/update-order.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { wantedSlots } from "../slots.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, isUp, type Task } from "../../state/tasks/task.ts";
import { verdictOn } from "./canary-verdict.ts";
import { patienceMs, startOf } from "./trial.ts";

/* The step of a rollout in which new tasks serve beside the old ones. See decision 0111. */

/** One outage makes tasks fail this far apart, plus the interval of their health check. */
const SPREAD_MS = 5_000;
/** Docker's default, which an image's own health check probably has. */
const HEALTH_INTERVAL_MS = 30_000;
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
  /** The other tasks that show an outage: those of the job's services with data. */
  readonly databases: readonly Task[];
  readonly mayUpdate: boolean;
  /** Null until this manager has asked the proxies. */
  readonly tally: Tally | null;
  readonly now: Millis;
  readonly isDue: (atMs: Millis) => boolean;
}

/** Returns the canary's next record, or how it has failed. Null if nothing is to be recorded. */
export function canaryStep(canary: Canary, facts: CanaryFacts): Canary | RolloutFailure | null {
  const next = canary.slots.length === 0 ? begin(canary, facts) : watch(canary, facts);
  if (next !== null || canary.isOverdue === true || canary.beganAtMs === undefined) return next;
  const isLate =
    canary.servesAtMs !== undefined && facts.tally !== null
      ? facts.isDue(canary.servesAtMs + facts.config.forMs)
      : facts.isDue(canary.beganAtMs + patienceMs(facts.service) + facts.config.forMs);
  return isLate ? { ...withTally(canary, facts), isOverdue: true } : null;
}

/** Chooses so many slots that a new task gets no more requests than an old one. */
function begin(canary: Canary, { config, slots, mayUpdate, now }: CanaryFacts): Canary | null {
  if (!mayUpdate || slots.some(({ fresh }) => fresh !== undefined && isLive(fresh))) return null;
  const wanted = Math.min(Math.ceil((slots.length * config.percent) / 100), config.percent);
  const chosen = slots
    .filter((slot) => counts(slot.current) && !slot.isLeaving)
    .slice(0, wanted)
    .map(({ current }) => current.slot);
  if (chosen.length === 0 && canary.beganAtMs !== undefined) return null;
  return { ...canary, slots: chosen, beganAtMs: canary.beganAtMs ?? now, attemptAtMs: now };
}

function watch(canary: Canary, facts: CanaryFacts): Canary | RolloutFailure | null {
  const chosen = facts.slots.filter(({ current }) => canary.slots.includes(current.slot));
  const { servesAtMs, suspectedAtMs, tally: _tally, ...rest } = canary;
  const anew = { ...rest, slots: [] };
  const failures = chosen.flatMap((slot) => slot.failure ?? []);
  // A task that has served was healthy in time, so a restart of its engine does not make it late.
  const failure = failures.find(({ cause }) => cause !== "deadline" || !servesAtMs) ?? null;
  if (failure?.cause === "rejected") return failure;
  if (suspectedAtMs !== undefined) {
    if (failure === null || hasOutage(canary, facts)) return anew;
    const intervalMs = facts.service.health?.intervalMs ?? HEALTH_INTERVAL_MS;
    const isChecked = facts.slots.some(({ current }) => current.healthy !== null);
    const spreadMs = SPREAD_MS + (isChecked ? intervalMs : 0);
    return facts.isDue(suspectedAtMs + spreadMs) ? failure : null;
  }
  if (failure !== null) return { ...rest, suspectedAtMs: facts.now };
  const hasLostTask = (slot: CanarySlot): boolean =>
    !isLive(slot.current) || (servesAtMs !== undefined && !(slot.fresh && isLive(slot.fresh)));
  if (chosen.length === 0 || chosen.some((slot) => slot.isLeaving || hasLostTask(slot)))
    return anew;
  if (!chosen.every(({ isReady }) => isReady)) return null;
  return servesAtMs === undefined
    ? { ...rest, servesAtMs: facts.now }
    : judge(canary, servesAtMs, facts);
}

/** Whether a task that the update has not touched is down, or was during this attempt. */
function hasOutage({ attemptAtMs = 0 }: Canary, { slots, databases }: CanaryFacts): boolean {
  return [...slots.map(({ current }) => current), ...databases].some(
    (task) => !isUp(task) || task.pause === "restart" || startOf(task) > attemptAtMs,
  );
}

function judge(
  canary: Canary,
  servesAtMs: Millis,
  facts: CanaryFacts,
): Canary | RolloutFailure | null {
  const { config, tally, isDue } = facts;
  if (tally === null) return null;
  const verdict = verdictOn(tally, config.percent);
  if (verdict === "worse")
    return { slot: canary.slots[0] ?? 0, cause: "canary", detail: tallyText(tally) };
  if (isDue(servesAtMs + config.forMs) && verdict === "no-worse")
    return { ...withTally(canary, facts), outcome: "passed" };
  const { atMs, ...shown } = canary.tally ?? { ...NO_REQUESTS, atMs: servesAtMs };
  const isNews = tallyText(shown) !== tallyText(tally);
  const everyMs = Math.max(RECORDS.everyMs, config.forMs / RECORDS.most);
  return isNews && isDue(atMs + everyMs) ? withTally(canary, facts) : null;
}

function withTally(canary: Canary, { tally, now }: CanaryFacts): Canary {
  return tally === null || canary.servesAtMs === undefined
    ? canary
    : { ...canary, tally: { ...tally, atMs: now } };
}

/** The current tasks of the job's other services that write data. */
export function databasesOf(state: ClusterState, job: Job, own: ServiceSpec): readonly Task[] {
  return job.spec.services
    .filter((each) => each !== own && each.type === "service" && writesData(each))
    .filter(({ name }) => !job.stopped.includes(name) && !isStep(job.spec, name))
    .flatMap((each) =>
      [...wantedSlots(state, job, each)].flatMap((slot) =>
        state.tasksOfSlot(job.name, each.name, slot).slice(-1),
      ),
    )
    .filter((task) => task.state !== "complete");
}

/** Nothing else moves a task that is on trial. */
export function isLeaving(node: NodeRecord | undefined): boolean {
  if (node === undefined) return false;
  return node.leaving || node.shutdown !== undefined || node.availability === "draining";
}
