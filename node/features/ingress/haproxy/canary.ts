import type { Tally } from "../../../../state/jobs/canary.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { inState } from "../../../../state/overlay/targets.ts";
import { shownTable } from "./counters.ts";

/*
 * Divides the requests of a pool between a canary and the old version, and counts both sides.
 * These entries of `targets` do that. Each can be added or deleted alone.
 *
 * - `<pool>+<0 to 99>`: the task that gets this hundredth of the requests instead of an old one.
 * - `<task's address and port>+side`: `canary`.
 * - `<pool>+id`: the name under which the requests are counted.
 */

export const CANARY_TABLE = "canaries";

/** A row has the requests and the errors of one side. A full table forgets its oldest rows. */
export const CANARY_SECTION: string = `
    backend ${CANARY_TABLE}
      stick-table type string len 300 size 10000 store gpc(2)
  `;

/** These rules follow the random pick of `txn.target`, and may replace it. */
export const CANARY_PICK: string = `http-request set-var(txn.canary) var(txn.pool),concat(+id),map(targets.map)
      acl divided var(txn.canary) -m found
      http-request set-var(txn.pick) rand(100) if divided
      http-request set-var(txn.target) var(txn.pool),concat(+,txn.pick),map(targets.map) if divided`;

/**
 * These rules follow the last change of `txn.target`. A client that gives up gets HAProxy's own
 * status, which `http-response` does not see. A second attempt may have reached either side.
 */
export const CANARY_COUNT: string = `http-request set-var(txn.side) var(txn.target),concat(+side),map(targets.map,old) if divided
      http-request track-sc2 var(txn.canary),concat(/,txn.side) table ${CANARY_TABLE} if divided
      http-response set-var(txn.good) int(1) if divided !{ status 500 502:504 506:599 }
      http-after-response set-var(txn.sum) sc_inc_gpc(0,2) if divided !{ srv_name again }
      http-after-response set-var(txn.sum) sc_inc_gpc(1,2) if divided !{ srv_name again } !{ var(txn.good) -m found }`;

/** The tasks that get a share beside `targets`. If no old task is left, they are among those. */
export function canariesOf(
  endpoints: readonly EndpointRow[],
  targets: readonly EndpointRow[],
  silent: ReadonlySet<NodeId>,
): readonly EndpointRow[] {
  if (targets.some(({ canary }) => canary !== undefined)) return [];
  return inState("unknown", endpoints, silent).filter(({ canary }) => canary !== undefined);
}

export function canaryEntries(
  pool: string,
  canaries: readonly EndpointRow[],
  targetOf: (row: EndpointRow) => string,
): readonly (readonly [string, string])[] {
  const share = canaries[0]?.canary;
  if (share === undefined) return [];
  const targets = canaries.map(targetOf);
  return [
    ...targets.map((target) => [`${target}+side`, "canary"] as const),
    ...Array.from(
      { length: share.percent },
      (_, at) => [`${pool}+${at}`, targets[at % targets.length] ?? ""] as const,
    ),
    [`${pool}+id`, share.id],
  ];
}

/** Reads the tallies of these canaries from the answer to `show table`. */
export function shownTallies(answer: string, ids: readonly string[]): [string, Tally][] {
  const table = shownTable(answer);
  const answers = (key: string): Tally["old"] => {
    const [requests = 0, errors = 0] = table.get(key) ?? [];
    return { requests, errors: Math.min(errors, requests) };
  };
  return ids.map((id) => [id, { canary: answers(`${id}/canary`), old: answers(`${id}/old`) }]);
}
