import type { Millis } from "../lib/millis.ts";
import { plain } from "../lib/plain.ts";
import { quoteOutput } from "../lib/quoted-output.ts";
import type { HealthCheck } from "../state/spec.ts";
import type { Health } from "./engine.ts";
import { argvOfTest } from "../state/services/check-command.ts";

/**
 * The rules of health checks, for engines that have none built in. The rules match Docker's, so
 * that a service behaves the same under each driver.
 */

const DEFAULTS = {
  intervalMs: 30_000,
  timeoutMs: 30_000,
  retries: 3,
  startPeriodMs: 0,
  startIntervalMs: 5_000,
} as const;

/** The longest part of a check's output that a message quotes. */
const OUTPUT_CHARACTERS = 200;

/** A health check that is complete: it has a command, and no value is missing. */
export interface Check {
  /** The program and its arguments. */
  readonly argv: readonly string[];
  readonly intervalMs: number;
  readonly timeoutMs: number;
  readonly retries: number;
  readonly startPeriodMs: number;
  readonly startIntervalMs: number;
}

/** What the checks of one run have shown so far. */
export interface CheckState {
  readonly health: Health;
  /** How many checks in a row have failed. Those of the start period do not count. */
  readonly failures: number;
}

/** Fills in the defaults of a health check. Returns null if the service has none. */
export function completeCheck(health: HealthCheck | null): Check | null {
  const [kind, ...words] = health?.test ?? [];
  if (health === null || kind === undefined || kind === "NONE" || words.length === 0) return null;
  const { intervalMs, timeoutMs, retries, startPeriodMs, startIntervalMs } = DEFAULTS;
  return {
    argv: argvOfTest([kind, ...words]),
    intervalMs: given(health.intervalMs, intervalMs),
    timeoutMs: given(health.timeoutMs, timeoutMs),
    retries: given(health.retries, retries),
    startPeriodMs: given(health.startPeriodMs, startPeriodMs),
    startIntervalMs: given(health.startIntervalMs, startIntervalMs),
  };
}

function given(value: number | null, usual: number): number {
  return value === null || value === 0 ? usual : value;
}

/**
 * Returns the wait before the next check. `ranMs` is how long the container has run. Checks are
 * more frequent during the start period, until the first one has passed.
 */
export function nextCheckMs(check: Check, { health }: CheckState, ranMs: Millis): number {
  const isStarting = health === "starting" && ranMs < check.startPeriodMs;
  return isStarting ? check.startIntervalMs : check.intervalMs;
}

/** Returns the state after a check that began when the container had run for `ranMs`. */
export function afterCheck(
  check: Check,
  state: CheckState,
  hasPassed: boolean,
  ranMs: Millis,
): CheckState {
  if (hasPassed) return { health: "healthy", failures: 0 };
  if (state.health === "starting" && ranMs < check.startPeriodMs) return state;
  const failures = state.failures + 1;
  return { health: failures >= check.retries ? "unhealthy" : state.health, failures };
}

/** Describes a failed check on one line. It quotes the end of the output, which is cut if long. */
export function checkOutput(exitCode: number | null, output: string): string {
  const text = plain(output).trim();
  const end = text.length > OUTPUT_CHARACTERS ? `…${text.slice(-OUTPUT_CHARACTERS)}` : text;
  const code = exitCode === null || exitCode < 0 ? "" : `exit code ${exitCode}`;
  return [code, end && quoteOutput(end)].filter((part) => part !== "").join(": ");
}
