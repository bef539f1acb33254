/**
 * These are the times of the leases under which nodes run tasks of `at-most-one` services.
 * decision 0026 proves that two such tasks of a slot never run at the same time. In the
 * proof, a worker counts LEASE_MS from the moment when it asked for the lease. A manager counts
 * `replacementDelayMs` from the moment when it learned that the task was lost. Each uses its own
 * clock, which never jumps.
 */

/**
 * How long a lease is valid after the worker asked for it. A healthy cluster takes less time to
 * elect a new manager and to open the sessions of all nodes. A longer lease would delay the
 * replacement of lost tasks.
 */
export const LEASE_MS = 10_000;

/** The lease of a task during an announced restart. A busy machine may need a minute for that. */
export const RESTART_LEASE_MS = 120_000;

/** The longest lease under which one of these tasks may run. */
export function leaseMsOf(
  tasks: readonly { readonly restartLease?: number | undefined }[],
): number {
  return tasks.some(({ restartLease }) => restartLease !== undefined) ? RESTART_LEASE_MS : LEASE_MS;
}

/**
 * A task is started only if its lease is valid for at least this long. The engine may need some
 * time to start the task, and the task must not run without a lease.
 */
export const LEASE_START_MS: number = LEASE_MS / 2;

/**
 * Time for the worker to notice that the lease has expired, and to repeat steps that the engine
 * refuses at first.
 */
const SLACK_MS = 4_000;

/**
 * The assumed bound on the drift between the clocks of two machines: one part in eight. Quartz
 * clocks are a thousand times better, but virtual machines are not.
 */
const DRIFT_SHARE = 8;

/**
 * Returns how long to wait after the loss of contact until a leased task has surely ended.
 * `graceMs` is the task's stop grace.
 */
export function replacementDelayMs(graceMs: number, leaseMs: number = LEASE_MS): number {
  const latestMs = leaseMs + graceMs;
  return latestMs + Math.ceil(latestMs / DRIFT_SHARE) + SLACK_MS;
}
