import type { Millis } from "../../../lib/millis.ts";
import {
  OBSERVERS_ENOUGH,
  SESSION_ALONE_MS,
  SESSION_BROKEN_MS,
  SESSION_GRACE_MS,
  SESSION_MISSED_MS,
  SESSION_SILENT_MS,
  START_GRACE_MS,
} from "../timing.ts";

/** What a manager knows about whether a node is up. */
export interface Evidence {
  readonly managesSinceMs: Millis;
  /** Null: the node has not opened a session with this manager. */
  readonly session: {
    readonly lastHeardMs: Millis;
    /** When the session's stream broke; null if it works. */
    readonly brokenAtMs: Millis | null;
  } | null;
  /** When the node was admitted, if it has not started since; otherwise null. */
  readonly expectedAtMs: Millis | null;
  /**
   * When this node's stream to that node broke, possibly before this node became the manager; null
   * if the stream works.
   */
  readonly lostAtMs: Millis | null;
  /**
   * When the manager itself, as an observer, raised its suspicion about the node; null if it has
   * none.
   */
  readonly sureSinceMs: Millis | null;
  /** How many observers are up themselves. */
  readonly observers: number;
  /** The suspicions from those observers. */
  readonly suspicions: readonly { readonly sinceMs: Millis }[];
}

/**
 * How long a new manager waits for sessions. A node that is up opens one within a few round trips.
 */
const OPENED_MS = SESSION_BROKEN_MS / 2;

/**
 * The time at which the manager declares a node down, unless it hears from the node before then.
 * Silence may only mean that the link between the manager and the node is broken. So the wait
 * depends on the node's observers:
 *
 * - If enough observers have suspicions about the node, the manager waits for one missed beat.
 * - If only some have suspicions, it waits for three.
 * - If none has suspicions, the node is probably up, and only the manager can't reach it. The
 *   manager waits longer, but then declares the node down, because nobody can give it work.
 *
 * As long as the manager hears from a node, it does not declare it down, whatever the observers
 * report.
 */
export function downAtMs(evidence: Evidence): Millis {
  const { session, managesSinceMs, expectedAtMs, lostAtMs } = evidence;
  const agreed = agreement(evidence);
  if (session !== null && session.brokenAtMs !== null) {
    return session.brokenAtMs + (agreed === "nobody" ? SESSION_ALONE_MS : SESSION_BROKEN_MS);
  }
  if (session !== null) return session.lastHeardMs + SILENT_MS[agreed];
  if (expectedAtMs !== null) return expectedAtMs + START_GRACE_MS;
  if (agreed === "nobody") return managesSinceMs + SESSION_ALONE_MS;
  // In a small cluster a single suspicion can be enough. But the only suspicion may be the
  // manager's own, so the manager still gives the node time to open a session.
  const isAgreed = agreed === "enough" && evidence.suspicions.length > 1;
  const soonest = isAgreed ? soonestDownAtMs(evidence) : managesSinceMs + OPENED_MS;
  if (lostAtMs !== null) return Math.max(lostAtMs + SESSION_BROKEN_MS, soonest);
  if (agreed === "some") return managesSinceMs + SESSION_GRACE_MS;
  const missedSinceMs = Math.min(...evidence.suspicions.map(({ sinceMs }) => sinceMs));
  return Math.max(missedSinceMs + SESSION_BROKEN_MS, soonest);
}

/**
 * The earliest time that `downAtMs` can return, whatever the observers report. It is cheap to
 * compute, so it is checked first.
 */
export function soonestDownAtMs({
  session,
  managesSinceMs,
  expectedAtMs,
  sureSinceMs,
}: Pick<Evidence, "session" | "managesSinceMs" | "expectedAtMs" | "sureSinceMs">): Millis {
  if (session !== null && session.brokenAtMs !== null)
    return session.brokenAtMs + SESSION_BROKEN_MS;
  if (session !== null) return session.lastHeardMs + SESSION_MISSED_MS;
  if (expectedAtMs !== null) return expectedAtMs + START_GRACE_MS;
  // The node has OPENED_MS to open a session. If the manager raised its own suspicion about the
  // node before being elected, the timeout counts from that suspicion.
  return Math.max(
    managesSinceMs,
    Math.min(managesSinceMs, sureSinceMs ?? managesSinceMs) + OPENED_MS,
  );
}

type Agreement = "enough" | "some" | "nobody";

const SILENT_MS: Readonly<Record<Agreement, number>> = {
  enough: SESSION_MISSED_MS,
  some: SESSION_SILENT_MS,
  nobody: SESSION_ALONE_MS,
};

/**
 * How many observers have suspicions about the node: enough to confirm that it is down, some, or
 * nobody. A node without observers counts as `some`.
 */
function agreement({ observers, suspicions }: Evidence): Agreement {
  if (observers === 0) return "some";
  if (suspicions.length === 0) return "nobody";
  const enough = Math.min(OBSERVERS_ENOUGH, Math.floor(observers / 2) + 1);
  return suspicions.length >= enough ? "enough" : "some";
}
