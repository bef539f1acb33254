import type { Look } from "../../../core/ingress/task-health.ts";
import type { ServerStats } from "../haproxy/servers.ts";

/** What a server has done between two looks. `rejected`: its answers with a 4xx. */
export interface Growth extends Look {
  readonly rejected: number;
  /** Like `waiting`, but with the new requests that are between two attempts. */
  readonly unanswered: number;
}

export const NO_GROWTH: Growth = { requests: 0, errors: 0, rejected: 0, waiting: 0, unanswered: 0 };

/** `waited`: `unanswered` at the earlier look. */
export function growthOf(
  before: ServerStats | undefined,
  now: ServerStats,
  waited: number,
): Growth {
  const added = (field: Exclude<keyof ServerStats, "weight">): number =>
    Math.max(0, now[field] - (before?.[field] ?? 0));
  const answers = added("good") + added("rejected") + added("errors");
  const unanswered = Math.max(0, waited + added("started") - answers - added("interim"));
  const lost = Math.min(unanswered, added("broken"));
  return {
    requests: answers + lost,
    errors: added("errors") + lost,
    rejected: added("rejected"),
    waiting: Math.min(now.open, unanswered - lost),
    unanswered: Math.min(now.open + added("started"), unanswered - lost),
  };
}
