import { entryField, hasOption } from "./route-options.ts";
import type { ProxySetup } from "./setup.ts";

/*
 * A GET or HEAD may use a connection that its task has kept open. If the task closes that without
 * an answer, HAProxy tells the client to repeat the request. But the request may have killed the
 * task. So HAProxy counts the answers for each visitor and URL, and a request that follows a lost
 * one runs once. Two tasks may still die, so a pool of exactly two shares no connections. See
 * decision 0098.
 */

const TABLE = "repeats";

export const REPEATS_SECTION: string = `
    backend ${TABLE}
      stick-table type integer size 50000 expire 5s store conn_cnt,conn_cur,gpc0
  `;

export const MAY_REUSE = "{ var(txn.line) -m found }";

/** For a visitor's frontend. Sets `txn.line` if the request may share a connection. */
export function reuseRules({ reusesConnections }: ProxySetup): string {
  if (reusesConnections !== true) return "";
  // In this order of reading, a request that ends on another thread never counts as lost.
  return `acl has_two_tasks var(txn.pool),map(pools.map),nbsrv eq 2
      acl has_two_tasks ${entryField("pool")},map(pools.map),nbsrv eq 2
      # A canary has no weight, so HAProxy does not count it.
      acl has_two_tasks var(txn.pool) -m sub ,canary,
      http-request track-sc2 url,concat(,txn.host),concat(,txn.client),crc32c table ${TABLE} if { method GET HEAD } !${hasOption("once")} !has_two_tasks
      http-request set-var(txn.ended) sc2_conn_cnt
      http-request set-var(txn.ended) sc2_conn_cur,neg,add(txn.ended)
      http-request set-var(txn.line) var(txn.host) if { sc2_get_gpc0,sub(txn.ended) ge 0 }
      # This request makes up for the lost one, and for itself.
      http-request sc-inc-gpc0(2) if !${MAY_REUSE} { sc2_inc_gpc0 ge 0 }`;
}

/** For the backend of a pool. */
export const ANSWER_RULES: string = `http-request set-var(txn.reuses) bool(1) if ${MAY_REUSE}
      http-after-response set-var(txn.sum) sc2_inc_gpc0 if { var(txn.reuses) -m found }`;
