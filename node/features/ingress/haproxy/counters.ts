import { LATENCY_BOUNDS_MS } from "../../../../contract/requests.ts";
import { sum } from "../../../../lib/collections.ts";
import { ROUTE_KEY } from "./setup.ts";

/*
 * HAProxy counts the answers of each route in a stick table, so the counts do not depend on the
 * access log. A row has the errors, the buckets, and then `ABANDONED` and `TIMED_OUT`.
 */

export const TABLE = "counts";
/** A full table forgets its oldest rows, which are those of removed routes. */
const MAX_ROWS = 100_000;
/** A domain and a path. */
const MAX_KEY_BYTES = 460;

/** The requests whose client has left before the headers of an answer. */
export const ABANDONED: number = LATENCY_BOUNDS_MS.length + 2;
/** Those of them that took `PATIENCE_MS`, while two others were abandoned. One visitor has none. */
export const TIMED_OUT: number = ABANDONED + 1;
/** A client that leaves sooner has changed its mind. One that leaves later may be a long poll. */
const PATIENCE_MS = { least: 1_000, most: 20_000 } as const;

/** The counters of one process, by route. They have 32 bits. */
export type Table = ReadonlyMap<string, readonly number[]>;

export const TABLE_SECTION: string = `
    backend ${TABLE}
      stick-table type string len ${MAX_KEY_BYTES} size ${MAX_ROWS} store gpc(${TIMED_OUT + 1})
  `;

/**
 * The rules for the backend of a pool. Only `http-after-response` sees HAProxy's own
 * errors. Before 2.8 it has no action that counts, so these rules use a fetch that does.
 */
export function countingRules(): string {
  const buckets = [...LATENCY_BOUNDS_MS, ""].map((boundMs, at) => {
    const leastMs = (LATENCY_BOUNDS_MS[at - 1] ?? 0) + 1;
    const test = at === 0 ? `le ${boundMs}` : `${leastMs}:${boundMs}`;
    return add(at + 1, `{ var(txn.ms) -m int ${test} }`);
  });
  const waited = `{ var(txn.ms) -m int ${PATIENCE_MS.least}:${PATIENCE_MS.most} }`;
  return [
    `http-request set-var(txn.route) ${ROUTE_KEY},map_beg(names.map)`,
    `http-request track-sc0 var(txn.route) table ${TABLE}`,
    "http-request set-var(txn.began) date(0,ms)",
    `http-request set-var(txn.left) sc_get_gpc(${ABANDONED},0)`,
    // HAProxy gives an abandoned request the status 400, but runs no rules for a task's answer.
    "http-response set-var(txn.rejected) bool(1) if { status 400 }",
    "http-after-response set-var(txn.ms) date(0,ms),sub(txn.began)",
    ...buckets,
    add(0, "{ status 500 502:504 506:599 }"),
    add(
      TIMED_OUT,
      `{ status 400 } !{ var(txn.rejected) -m found } { sc_inc_gpc(${ABANDONED},0),sub(txn.left) ge 3 } ${waited}`,
    ),
  ].join("\n      ");
}

function add(counter: number, condition: string): string {
  return `http-after-response set-var(txn.sum) sc_inc_gpc(${counter},0) if ${condition}`;
}

/** Reads the answer to `show table`. */
export function shownTable(answer: string): Table {
  return new Map(
    Array.from(answer.matchAll(/^0x\S+ key=(\S+) .*? gpc0=(.*)$/gm), ([, key = "", rest = ""]) => [
      key.replaceAll("\\=", "="),
      rest.split(/ gpc\d+=/).map(Number),
    ]),
  );
}

/** Reads the number of open requests from the same answer. Each uses the row of its route. */
export function shownOpen(answer: string): number {
  return sum(Array.from(answer.matchAll(/^0x\S+ key=\S+ use=(\d+)/gm), ([, use]) => Number(use)));
}
