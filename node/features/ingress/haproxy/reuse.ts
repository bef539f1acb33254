import { crc32 } from "node:zlib";
import { hasOption } from "./route-options.ts";
import { type ProxySetup, text } from "./setup.ts";

/*
 * A GET or HEAD may use a connection that its task has kept open. If the task closes that without
 * an answer, HAProxy tells the client to repeat the request. But the request may have killed the
 * task. So HAProxy counts the answers for each visitor and URL, and a request that follows a lost
 * one runs once. That could still end both tasks of a pool of two. There, the repetition is pinned
 * to the task that has lost the request. See decision 0098.
 */

const TABLE = "repeats";
/** Has the checksum of a server's name. Unlike a variable, a header survives the inner hop. */
export const PIN_HEADER = "x-orch-pin";

/**
 * For each backend. A pinned request must not go to another task if its own refuses it. HAProxy
 * reads this rule before the backend's others.
 */
export const STAY_PINNED: string = `  force-persist if { req.fhdr(${PIN_HEADER}) -m found }`;

/** The entry of the map `targets` that leads from such a checksum to its server. */
export function pinEntry(server: string): readonly [string, string] {
  return [`~${crc32(server)}`, server];
}

export const REPEATS_SECTION: string = `
    backend ${TABLE}
      stick-table type integer size 50000 expire 5s store conn_cnt,conn_cur,gpc0,gpt0
  `;

export const MAY_REUSE = "{ var(txn.line) -m found }";

/** For a visitor's frontend. Sets `txn.line` if the request may share a connection. */
export function reuseRules({ reusesConnections }: ProxySetup): string {
  if (reusesConnections !== true) return "";
  // In this order of reading, a request that ends on another thread never counts as lost.
  // A canary has no weight, so HAProxy cannot tell whether its pool has two tasks.
  return `http-request track-sc2 url,concat(,txn.host),concat(,txn.client),crc32c table ${TABLE} if { method GET HEAD } !${hasOption("once")} !${hasOption("canary")}
      http-request set-var(txn.ended) sc2_conn_cnt
      http-request set-var(txn.ended) sc2_conn_cur,neg,add(txn.ended)
      http-request set-var(txn.line) var(txn.host) if { sc2_get_gpc0,sub(txn.ended) ge 0 }
      http-request set-header ${PIN_HEADER} %[sc2_get_gpt0] if !${MAY_REUSE} { sc2_get_gpt0 gt 0 }
      http-request sc-set-gpt0(2) 0 if { sc2_get_gpt0 gt 0 }
      # This request makes up for the lost one, and for itself.
      http-request sc-inc-gpc0(2) if !${MAY_REUSE} { sc2_inc_gpc0 ge 0 }`;
}

/** For the backend of a pool. */
export const ANSWER_RULES: string = `http-request set-var(txn.reuses) bool(1) if ${MAY_REUSE}
      http-request set-var(txn.two) bool(1) if ${MAY_REUSE} { be_name,nbsrv eq 2 }
      # This rule runs as soon as the task is connected, and so also if no answer comes.
      tcp-response content sc-set-gpt0(2) srv_name,crc32 if { var(txn.two) -m found }
      http-after-response set-var(txn.sum) sc2_inc_gpc0 if { var(txn.reuses) -m found }
      http-request set-var(txn.pin) req.fhdr(${PIN_HEADER}) unless ${MAY_REUSE}
      http-request del-header ${PIN_HEADER} if { var(txn.pin) -m found }
      http-request set-var(txn.server) str(~),concat(,txn.pin),map(targets.map) if { var(txn.pin) -m found }
      http-request return status 502 ${text("The task that had this request has ended.")} if { var(txn.pin) -m found } !{ var(txn.server) -m found }`;
