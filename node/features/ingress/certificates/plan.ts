import type { IngressProblem } from "../../../../contract/ingress.ts";
import { backoffMs } from "../../../../lib/backoff.ts";
import {
  type Attempts,
  type DomainRecord,
  EMPTY_RECORD,
  type Failure,
  type Issued,
  type Order,
} from "./kinds.ts";
import type { Facts } from "./pem.ts";

/*
 * Decides what happens next for a domain. All times are dates of the manager's machine, because
 * certificates carry dates. That clock can jump, so each wait also knows when it began.
 */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

/** Let's Encrypt allows 300 orders in three hours. The rest is for orders whose answer was lost. */
export const ORDER_WINDOW_MS: number = 3 * HOUR_MS;
export const MAX_ORDERS = 250;
/** Domains that were refused before leave the other orders to new domains and renewals. */
const MAX_ORDERS_FOR_RETRIES = 150;
/** Let's Encrypt allows five failed validations for a name in an hour. */
const MAX_REFUSALS_AN_HOUR = 4;
/** The waits after refusals in a row, in minutes. An order despite a failed probe skips three. */
const BACKOFF_MINUTES = [2, 10, 30, 60, 120, 240, 480, 1440] as const;
/** Let's Encrypt issues five certificates a week for the same names, which is one in 34 hours. */
const REST_MS = 36 * HOUR_MS;
/** How long before a user's certificate expires orch gets one to follow it. */
const OWN_MARGIN_MS = 14 * DAY_MS;
/** Many machines cannot reach their own public address. After this time the authority may try. */
export const PROBE_PATIENCE_MS: number = 3 * MINUTE_MS;
const PROXY_PATIENCE_MS = 30_000;
/** After so many looks at an open order it is slow (a minute), or given up (an hour). */
export const LOOKS = { slow: 10, stuck: 360 } as const;
const LOOK_MS = 10_000;
/** An authority may ask for a day between two looks, although it finishes the order much sooner. */
const MAX_ASKED_MS = MINUTE_MS;
/** If the authority makes a wildcard wait for longer, the domains below it order their own. */
const WILDCARD_PATIENCE_MS = 30 * MINUTE_MS;
/** Let's Encrypt reads from replicas that can lag, so a 404 ends an order only after this time. */
const MISSING_PATIENCE_MS = 10 * MINUTE_MS;
/** No validation takes this long, so a request for one that has had no effect by then was lost. */
const TRIGGER_PATIENCE_MS = MINUTE_MS;
/** By how much the clocks of two managers may differ without ending a wait. */
const CLOCK_SLACK_MS = HOUR_MS;

export interface Wait {
  readonly atMs: number;
  readonly untilMs: number;
}

/** What a probe has found. */
export interface Finding {
  /** Null if the proxies answer at all addresses of the name. */
  readonly problem: IngressProblem | null;
  readonly nameExists: boolean;
  /** Set if nobody has answered. A manager behind NAT may not reach its own public address. */
  readonly isUnreached?: boolean;
}

/** The last probe, which counts until `untilMs`. Probes have found the same since `sinceMs`. */
export interface Probed extends Finding, Wait {
  readonly sinceMs: number;
}

/** What only the present manager knows about a domain. */
export interface Notes {
  readonly probed?: Probed | undefined;
  /** A short wait for the authority, or after an error that has cost no validation. */
  readonly pause?: Wait & { readonly count: number; readonly problem: IngressProblem | null };
  /** Since when the authority answers 404 about the open order. */
  readonly missingSinceMs?: number | undefined;
  /** Set while lego publishes the record for the open order. */
  readonly isPublishing?: true | undefined;
  /** The wait before the authority is asked again when to renew. */
  readonly advice?: Wait | undefined;
}

export interface Unready {
  readonly reason: string;
  readonly sinceMs: number;
}

export type Life = Pick<Facts, "fromMs" | "untilMs">;

export interface Situation {
  readonly nowMs: number;
  /** False also if the certificate of a routed wildcard is to serve the domain. */
  readonly isRouted: boolean;
  readonly isWildcard: boolean;
  /** Null unless the DNS challenge is used. It changes with the settings and the secret. */
  readonly dns: string | null;
  /** Null if nothing may be ordered. `id` is what `Issued.authority` must be. */
  readonly authority: { readonly kind: "acme" | "internal"; readonly id: string } | null;
  readonly record: DomainRecord;
  /** Of the certificate in the record. */
  readonly life: Life | null;
  /** Of the users' certificates that cover the domain, and of a wildcard that orch has got. */
  readonly own: readonly Life[];
  readonly notes: Notes;
  readonly hasAccount: boolean;
  /** Why the proxies cannot answer a challenge yet, or null. */
  readonly unready: () => Unready | null;
  /** The times of the whole cluster's orders within ORDER_WINDOW_MS, the latest first. */
  readonly orderedAtMs: readonly number[];
}

export type Action = "remove" | "sign" | "account" | "probe" | "order" | "continue" | "advice";
export type Step =
  | { readonly kind: Action }
  | { readonly kind: "wait"; readonly untilMs: number; readonly problem?: IngressProblem };

export function nextStep(situation: Situation): Step {
  const { nowMs, authority, record, notes } = situation;
  if (lasts(notes.pause, nowMs)) return wait(notes.pause.untilMs);
  if (!situation.isRouted) return stepOfRemoved(situation);
  if (authority === null || lacksDns(situation)) return wait(Infinity);
  const { order, failure } = attemptsAt(record, authority.id);
  if (failure?.kind === "limited" && lasts(failure, nowMs)) return wait(failure.untilMs);
  const dueMs = dueAtMs(situation);
  if (order === null && dueMs > nowMs) {
    const isAdvised = authority.kind === "acme" && record.issued?.authority === authority.id;
    if (!isAdvised || !situation.hasAccount) return wait(dueMs);
    if (!lasts(notes.advice, nowMs)) return { kind: "advice" };
    return wait(Math.min(dueMs, notes.advice.untilMs));
  }
  if (authority.kind === "internal") return { kind: "sign" };
  if (!situation.hasAccount) return { kind: "account" };
  const step: Step = order === null ? stepToOrder(situation, authority.id) : { kind: "continue" };
  const unready = step.kind === "wait" || situation.dns !== null ? null : situation.unready();
  return unready === null ? step : waitForProxies(unready, nowMs);
}

/** ACME authorities validate a wildcard only by the DNS challenge. */
export function lacksDns({ isWildcard, authority, dns }: Situation): boolean {
  return isWildcard && authority?.kind === "acme" && dns === null;
}

/** Whether the domains below a wildcard wait for it. Otherwise they order their own. */
export function isReliable(wildcard: Situation): boolean {
  const { isRouted, authority, record, dns, nowMs } = wildcard;
  if (!isRouted || authority === null || lacksDns(wildcard)) return false;
  const { order, failure } = attemptsAt(record, authority.id);
  if (failure === null) return true;
  if (failure.kind === "limited")
    return !lasts(failure, nowMs) || failure.untilMs - failure.atMs <= WILDCARD_PATIENCE_MS;
  // The domains have the same provider, so lego would fail for them too.
  return order !== null || failure.dns !== dns || failure.isUnpublished === true;
}

/** Whether lego may go on with the record of the domain's order. */
export function needsRecord({ isRouted, authority, dns }: Situation): boolean {
  return isRouted && authority !== null && dns !== null;
}

/** Proxies need a moment to learn a new domain, so only a long wait is a problem. */
function waitForProxies({ reason, sinceMs }: Unready, nowMs: number): Step {
  const untilMs = nowMs + 5_000;
  if (nowMs - sinceMs < PROXY_PATIENCE_MS) return wait(untilMs);
  const hint = "`orch ingress status` shows the proxies.";
  return {
    kind: "wait",
    untilMs,
    problem: { message: `The order waits, because ${reason}`, hint },
  };
}

export const NEW_WORK = 1;

/** Steps with a lower rank go first: open orders, then new work, then what has failed before. */
export function rankOf(action: Action, { notes }: Situation): number {
  if (action === "advice") return Infinity;
  if (notes.pause?.problem) return notes.pause.atMs;
  if (action === "probe" && notes.probed?.problem) return notes.probed.atMs;
  return action === "continue" ? 0 : NEW_WORK;
}

/** The record of a removed domain stays while it can spare an order, or counts towards a limit. */
function stepOfRemoved({ record, life, nowMs }: Situation): Step {
  // A domain under a wildcard may never have had a record.
  if (record === EMPTY_RECORD) return wait(Infinity);
  const { attempts } = record;
  const untilMs = Math.max(
    life?.untilMs ?? 0,
    lasts(attempts?.failure, nowMs) ? attempts.failure.untilMs : 0,
    ...[...(attempts?.orderedAtMs ?? []), ...(attempts?.refusedAtMs ?? [])].map(
      (atMs) => atMs + ORDER_WINDOW_MS,
    ),
  );
  return untilMs > nowMs ? wait(untilMs) : { kind: "remove" };
}

function stepToOrder(situation: Situation, authority: string): Step {
  const { nowMs, notes, record, orderedAtMs } = situation;
  const { probed } = notes;
  const attempts = attemptsAt(record, authority);
  const most = (attempts.failure?.refusals ?? 0) > 0 ? MAX_ORDERS_FOR_RETRIES : MAX_ORDERS;
  const turnMs = (orderedAtMs[most - 1] ?? -Infinity) + ORDER_WINDOW_MS;
  if (turnMs > nowMs) {
    const message = `The order waits for its turn, because the cluster has placed ${orderedAtMs.length} orders in three hours`;
    const hint = "Authorities limit the orders of an account. orch continues by itself.";
    return { kind: "wait", untilMs: turnMs, problem: { message, hint } };
  }
  const allowedMs = allowedAtMs(situation, attempts);
  if (situation.dns !== null) return allowedMs > nowMs ? wait(allowedMs) : { kind: "order" };
  // Only a probe that has failed can find something new during a backoff.
  if (allowedMs > nowMs && attempts.failure?.doubt === null) return wait(allowedMs);
  if (!lasts(probed, nowMs)) return { kind: "probe" };
  return allowedMs > nowMs ? wait(Math.min(allowedMs, probed.untilMs)) : { kind: "order" };
}

/** When the last probe and the domain's refusals allow an order. */
export function allowedAtMs({ nowMs, notes, record, dns }: Situation, attempts: Attempts): number {
  const { probed } = notes;
  const { failure } = attempts;
  const limitMs = hourlyLimitEndsAtMs(attempts, nowMs);
  if (record.isRequested) return limitMs;
  const doubt = probed?.problem?.message ?? null;
  // Some names get other addresses all the time, so a mere change ends only the first backoffs.
  const isMended =
    probed !== undefined &&
    failure !== null &&
    failure.doubt !== null &&
    (doubt === null || (doubt !== failure.doubt && failure.refusals < MAX_REFUSALS_AN_HOUR));
  const isChanged = failure?.kind === "refused" && (failure.dns ?? null) !== dns;
  const retryMs = lasts(failure, nowMs) && !isMended && !isChanged ? failure.untilMs : 0;
  if (probed === undefined || doubt === null) return Math.max(limitMs, retryMs);
  const patienceMs = probed.nameExists ? probed.sinceMs + PROBE_PATIENCE_MS : Infinity;
  return Math.max(limitMs, retryMs, patienceMs);
}

/** When the domain's refused and lost orders of the last hour allow another. */
export function hourlyLimitEndsAtMs({ refusedAtMs }: Attempts, nowMs: number): number {
  return (within(refusedAtMs, HOUR_MS, nowMs)[MAX_REFUSALS_AN_HOUR - 1] ?? -Infinity) + HOUR_MS;
}

/** Whether to ask for the validation of a pending challenge. Each repetition waits longer. */
export function isTriggerDue({ triggeredAtMs = [] }: Order, nowMs: number): boolean {
  const [atMs] = triggeredAtMs;
  if (atMs === undefined) return true;
  const untilMs = atMs + TRIGGER_PATIENCE_MS * 4 ** (triggeredAtMs.length - 1);
  return !lasts({ atMs, untilMs }, nowMs);
}

/** The notes after a look at an order that has not ended. Null if the order is given up. */
export function afterLook(
  notes: Notes,
  found: "missing" | { readonly waitMs: number },
  nowMs: number,
): Notes | null {
  if (notes.pause?.problem === null && notes.pause.count >= LOOKS.stuck) return null;
  if (found !== "missing") return afterPause(notes, null, nowMs, found.waitMs);
  const missingSinceMs = Math.min(nowMs, notes.missingSinceMs ?? nowMs);
  if (nowMs - missingSinceMs >= MISSING_PATIENCE_MS) return null;
  return { ...afterPause(notes, null, nowMs), missingSinceMs };
}

/** The notes while lego publishes a record. A look at lego costs no request. */
export function whilePublishing(nowMs: number): Notes {
  const pause = { count: 0, problem: null, atMs: nowMs, untilMs: nowMs + 1_000 };
  return { pause, isPublishing: true };
}

/** When the domain needs a new certificate from the authority. */
export function dueAtMs({ record, life, own, authority, nowMs }: Situation): number {
  if (record.isRequested) return 0;
  const ownMs = Math.max(0, ...own.map(ownEndsAtMs));
  const { issued } = record;
  if (issued === null || life === null || issued.authority !== authority?.id) return ownMs;
  // A manager whose clock was ahead has signed this certificate.
  if (issued.source === "internal" && life.fromMs > nowMs) return ownMs;
  // Without a rest, a wrong clock or wrong advice would renew again and again.
  const restMs = Math.min(REST_MS, (life.untilMs - life.fromMs) / 3);
  const rest = { atMs: issued.obtainedAtMs, untilMs: issued.obtainedAtMs + restMs };
  return Math.max(ownMs, issued.renewAtMs, lasts(rest, nowMs) ? rest.untilMs : 0);
}

/** From when on a user's certificate is about to expire. */
export function ownEndsAtMs({ fromMs, untilMs }: Life): number {
  return untilMs - Math.min(OWN_MARGIN_MS, (untilMs - fromMs) / 3);
}

/** The record with a new certificate, which is renewed after two thirds of its life. */
export function withIssued(
  { attempts }: DomainRecord,
  issued: Omit<Issued, "renewAtMs">,
  { fromMs, untilMs }: Life,
): DomainRecord {
  return {
    issued: { ...issued, renewAtMs: Math.round(fromMs + ((untilMs - fromMs) * 2) / 3) },
    isRequested: false,
    attempts: attempts && { ...attempts, order: null, failure: null },
  };
}

/**
 * The time of renewal within the window that the authority suggests. `chance` is between 0 and 1.
 * The last tenth of the certificate's life is always left for failures.
 */
export function advisedAtMs(presentMs: number, window: Life, life: Life, chance: number): number {
  const latestMs = Math.floor(life.untilMs - (life.untilMs - life.fromMs) / 10);
  const fromMs = Math.min(window.fromMs, latestMs);
  const untilMs = Math.min(window.untilMs, latestMs);
  if (presentMs >= fromMs && presentMs <= untilMs) return presentMs;
  return Math.round(fromMs + chance * (untilMs - fromMs));
}

/** What the record says about attempts at this authority. */
export function attemptsAt({ attempts }: DomainRecord, authority: string): Attempts {
  if (attempts?.authority === authority) return attempts;
  return { authority, order: null, failure: null, orderedAtMs: [], refusedAtMs: [] };
}

/** The authority has refused the order or its validation. `doubt` is what the probe had found. */
export function afterRefusal(
  attempts: Attempts,
  refusal: Pick<Failure, "problem" | "doubt" | "dns" | "isUnpublished">,
  nowMs: number,
): Attempts {
  const before = attempts.failure?.refusals ?? 0;
  const minutes = BACKOFF_MINUTES[before + (refusal.doubt === null ? 0 : 3)] ?? DAY_MS / MINUTE_MS;
  const backoff = { atMs: nowMs, untilMs: nowMs + minutes * MINUTE_MS };
  return {
    ...afterLoss(attempts, nowMs),
    failure: { kind: "refused", ...refusal, refusals: before + 1, ...backoff },
  };
}

/** The authority has lost the order. The next follows at once, but within the hourly limit. */
export function afterLoss(attempts: Attempts, nowMs: number): Attempts {
  const refusedAtMs = [nowMs, ...within(attempts.refusedAtMs, HOUR_MS, nowMs)];
  return { ...attempts, order: null, refusedAtMs };
}

/** The authority has asked for a wait. An open order continues after it. */
export function afterLimit(attempts: Attempts, problem: IngressProblem, limit: Wait): Attempts {
  const refusals = attempts.failure?.refusals ?? 0;
  return { ...attempts, failure: { kind: "limited", problem, doubt: null, refusals, ...limit } };
}

/** Notes a probe. A failing one is repeated every 3 s for a minute, and then every 30 s. */
export function afterProbe(before: Probed | undefined, finding: Finding, nowMs: number): Probed {
  const isSame = before?.nameExists === finding.nameExists && before.sinceMs <= nowMs;
  const sinceMs = isSame && before.problem !== null ? before.sinceMs : nowMs;
  const isFresh = finding.problem !== null && nowMs - sinceMs < MINUTE_MS;
  return { ...finding, sinceMs, atMs: nowMs, untilMs: nowMs + (isFresh ? 3_000 : 30_000) };
}

/** Pauses double in length: up to 5 minutes after errors, and up to 10 s while an order runs. */
export function afterPause(
  { pause }: Notes,
  problem: IngressProblem | null,
  nowMs: number,
  askedMs = 0,
): Notes {
  const count = pause && (pause.problem === null) === (problem === null) ? pause.count + 1 : 0;
  const waitMs = Math.min(askedMs, MAX_ASKED_MS);
  const [firstMs, mostMs] = problem === null ? [250, LOOK_MS] : [2_000, 5 * MINUTE_MS];
  const untilMs = nowMs + Math.max(waitMs, backoffMs(firstMs, count, mostMs));
  // A long wait counts as the looks that it replaces, so LOOKS stands for the same times.
  const skipped = Math.max(0, Math.floor(waitMs / LOOK_MS) - 1);
  return { pause: { count: count + skipped, problem, atMs: nowMs, untilMs } };
}

/** The times within the last `spanMs`, the latest first. */
export function within(timesMs: readonly number[], spanMs: number, nowMs: number): number[] {
  return timesMs
    .filter((atMs) => lasts({ atMs, untilMs: atMs + spanMs }, nowMs))
    .toSorted((a, b) => b - a);
}

/** Whether a wait goes on. One that began in the future came from a wrong clock, and is over. */
export function lasts<Some extends Wait>(
  some: Some | null | undefined,
  nowMs: number,
): some is Some & { readonly lasts?: true } {
  if (some === null || some === undefined) return false;
  return nowMs < some.untilMs && nowMs >= some.atMs - CLOCK_SLACK_MS;
}

function wait(untilMs: number): Step {
  return { kind: "wait", untilMs };
}
