import type { Millis } from "../../../lib/millis.ts";
import { listInWords } from "../../../lib/words.ts";
import type { Evidence } from "./down-deadline.ts";

const NAMED_MAX = 3;

/**
 * Explains to operators why a node was declared down. `missing`: the names of the observers that
 * cannot reach it.
 */
export function describeDown(evidence: Evidence, missing: readonly string[], now: Millis): string {
  return `${bySession(evidence, now)}; ${byObservers(evidence.observers, missing)}`;
}

function bySession(evidence: Evidence, now: Millis): string {
  const { session, expectedAtMs, managesSinceMs, lostAtMs, suspicions } = evidence;
  if (session !== null && session.brokenAtMs !== null) {
    return `its connection to the manager broke ${seconds(now - session.brokenAtMs)} ago`;
  }
  if (session !== null) {
    return `the manager has not heard from it for ${seconds(now - session.lastHeardMs)}`;
  }
  if (expectedAtMs !== null) {
    return `it was admitted ${seconds(now - expectedAtMs)} ago and has not started`;
  }
  const absent = `it has not contacted this manager, which was elected ${seconds(now - managesSinceMs)} ago`;
  if (lostAtMs !== null) {
    return `${absent}, and its connection to the manager's node broke ${seconds(now - lostAtMs)} ago`;
  }
  if (suspicions.length === 0) return absent;
  const missedSinceMs = Math.min(...suspicions.map(({ sinceMs }) => sinceMs));
  return `${absent}, and observers have not reached it for ${seconds(now - missedSinceMs)}`;
}

function byObservers(observers: number, missing: readonly string[]): string {
  if (observers === 0) return "no node that is up observes it";
  const share = `${missing.length} of ${observers} observers`;
  if (missing.length === 0) return `all its observers reach it (${observers})`;
  const named = missing.toSorted().slice(0, NAMED_MAX);
  const more = missing.length - named.length;
  const who = more === 0 ? named : [...named, `${more} more`];
  return `not reached by ${listInWords(who)} (${share})`;
}

function seconds(ms: Millis): string {
  return `${(ms / 1000).toFixed(1)} s`;
}
