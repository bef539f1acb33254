import { backoffMs } from "../../lib/backoff.ts";
import type { Millis } from "../../lib/millis.ts";
import type { RestartPolicy } from "../../state/spec.ts";
import type { ReportCode } from "../../state/tasks/report-code.ts";

/** What the restart policy needs to know about the end of an attempt. */
export interface AttemptEnd {
  /**
   * Null if the exit code is not known, for example because the container was removed. This never
   * counts as a success.
   */
  readonly exitCode: number | null;
  /** How many restarts in a row came before this attempt. */
  readonly restarts: number;
  readonly ranMs: number;
  /**
   * Whether the attempt ended while orch was not running, for example because the machine rebooted.
   * Such an end does not count as a failure.
   */
  readonly isUnobserved: boolean;
  /** Whether the engine or the machine has stopped the container. This is never a success. */
  readonly isInterrupted?: boolean;
  /**
   * Whether the engine refused to start the container. This says nothing about the program, so the
   * task never fails for good because of it.
   */
  readonly isRefused: boolean;
}

export interface EndedAttempt extends Omit<AttemptEnd, "restarts"> {
  /** Why the attempt ended, in words. */
  readonly reason: string;
  readonly code: ReportCode | "other";
  readonly finishedAtMs: Millis;
}

export type RestartDecision =
  | { readonly kind: "complete" }
  /** `attempts` is the number of failed attempts in a row. */
  | { readonly kind: "failed"; readonly attempts: number }
  /** `restarts` is the number of restarts in a row, including this one. */
  | { readonly kind: "restart"; readonly delayMs: number; readonly restarts: number };

/** The longest wait before a restart. It does not shorten the policy's own delay. */
export const MAX_RESTART_DELAY_MS = 60_000;

/**
 * The shortest wait, even with `delay: 0`. Otherwise a task that ends immediately would keep the
 * machine busy with restarts.
 */
export const MIN_RESTART_DELAY_MS = 100;

/**
 * An attempt that was shorter than this never resets the delay, whatever the policy's window is.
 * Otherwise a task that ends at once would restart several times a second without end.
 */
export const MIN_WINDOW_MS = 1000;

/**
 * Decides what happens to a task whose attempt has ended. If the attempt lasted at least `windowMs`
 * and MIN_WINDOW_MS, the number of restarts and the delay are reset. The task fails after
 * `maxAttempts` restarts in a row. After an unobserved end or an interruption, the task restarts
 * immediately and the restart is not counted, provided that the policy allows a restart at all.
 */
export function restartDecision(policy: RestartPolicy, end: AttemptEnd): RestartDecision {
  const success = end.exitCode === 0 && end.isInterrupted !== true;
  if (success && policy.condition !== "any") return { kind: "complete" };
  if (policy.condition === "none") return { kind: "failed", attempts: 1 };
  if (end.isUnobserved || end.isInterrupted === true)
    return { kind: "restart", delayMs: 0, restarts: end.restarts };
  const before = end.ranMs >= Math.max(policy.windowMs, MIN_WINDOW_MS) ? 0 : end.restarts;
  if (!end.isRefused && policy.maxAttempts !== null && before >= policy.maxAttempts) {
    return { kind: "failed", attempts: before + 1 };
  }
  return { kind: "restart", delayMs: restartDelayMs(policy.delayMs, before), restarts: before + 1 };
}

/**
 * Returns the wait before the next restart. It is `firstMs` for the first restart in a row, and
 * doubles with each further one. `before` is the number of earlier restarts. The wait does not grow
 * beyond MAX_RESTART_DELAY_MS, or beyond `firstMs` if that is longer.
 */
function restartDelayMs(firstMs: number, before: number): number {
  const longest = Math.max(MAX_RESTART_DELAY_MS, firstMs);
  return backoffMs(Math.max(firstMs, MIN_RESTART_DELAY_MS), before, longest);
}
