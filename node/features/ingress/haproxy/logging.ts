import type { LoggedRequest } from "../../../../contract/requests.ts";
import { SERVER_TASK } from "./servers.ts";

/*
 * HAProxy formats each line of the access log itself, and puts it into a ring in its memory. It
 * sends the ring to the node's socket as fast as the node reads. A full ring drops lines.
 */

/** The name of the node's socket among the inner ones. */
export const LOG_SOCKET = "log";
/** A connection to this socket makes HAProxy log a line that means nothing. */
export const NUDGE_SOCKET = "nudge.sock";
/** The stick table with one row: how many lines were written, and how many were left out. */
export const LINES_TABLE = "lines";
/** Beyond this, a proxy logs only server errors. */
export const LINES_PER_SECOND = 1_000;
/** It holds about 25,000 lines while the node restarts. */
export const RING_BYTES: number = 4 * 1024 * 1024;
/** The longest line has room, even if each byte of its fields needs an escape. */
const LINE_BYTES = 12_000;

/** `address` is that of `LOG_SOCKET`. */
export function logSections(address: string): string {
  return `
    ring access
      format raw
      maxlen ${LINE_BYTES}
      size ${RING_BYTES}
      timeout connect 2s
      timeout server 1d
      server node ${address}

    frontend nudge
      bind unix@${NUDGE_SOCKET} mode 600
      log ring@access format raw local0
      log-format nudge

    backend ${LINES_TABLE}
      stick-table type integer size 1 store gpc(2),gpc_rate(1,1s)
  `;
}

/** The rules that make a frontend log. `client` is the fetch for the visitor's address. */
export function logRules(scheme: "http" | "https", client: string): string {
  const fields = [
    "%[date(0,ms)]",
    "%Ta",
    // The sign lets a search find a status without reading each line.
    "=%ST",
    `%[${client},json]`,
    "%[var(txn.method),bytes(0,32),json]",
    `%[var(txn.scheme,${scheme})]`,
    "%[var(txn.host),bytes(0,255),json]",
    "%[var(txn.path),bytes(0,1000),json]",
    `%[${SERVER_TASK}]`,
    "%[var(txn.id)]",
    "%ts",
  ];
  // The converter `json` escapes tabs and line ends, so a visitor can add no field and no line.
  return `log ring@access len ${LINE_BYTES} format raw local0
      option dontlognull
      log-format "${fields.join("\\t")}"
      http-request set-var(txn.method) method
      http-request track-sc1 int(0) table ${LINES_TABLE}`;
}

/** Leaves out and counts the lines that meet `condition` and exceed the rate. */
export function rateRules(phase: "http-request" | "http-response", condition: string): string {
  const isFull = `{ sc_gpc_rate(0,1) ge ${LINES_PER_SECOND} }`;
  return `${phase} set-log-level silent if ${condition} ${isFull} { sc_inc_gpc(1,1) ge 0 }
      ${phase} sc-inc-gpc(0,1) if ${condition} !${isFull}`;
}

/** Reads how many lines a process has left out from the answer to `show table`. */
export function shownSkipped(answer: string): number {
  return Number(/ gpc1=(\d+)/.exec(answer)?.[1] ?? 0);
}

/** Returns how many lines the ring has dropped, if this line is its notice about that. */
export function droppedIn(line: string): number {
  return Number(/^(\d+) events? dropped/.exec(line)?.[1] ?? 0);
}

/** By HAProxy's termination state: who has ended the request, and in which phase. */
const FAILURES: Readonly<Record<string, LoggedRequest["failure"]>> = {
  SC: "task-refused",
  sC: "task-refused",
  SH: "task-closed",
  SD: "task-closed",
  PH: "task-invalid",
  sH: "task-silent",
};
const CLIENT_LEFT = /^C[RQCH]/;

/** `text` is a line without its time. */
export function requestOf(timeMs: number, text: string): Omit<LoggedRequest, "node"> {
  const [ms, signed, client, method, scheme, host, path, target, id, end = "", server] =
    text.split("\t");
  const status = Number(signed?.slice(1));
  const [slot = null, task = null] = shown(target)?.split("/") ?? [];
  const hasLeft = CLIENT_LEFT.test(end) || status < 0;
  // Only the lines of earlier releases have a server.
  const failure = server === "again" ? "task-refused" : (FAILURES[end] ?? null);
  return {
    time: new Date(timeMs).toISOString(),
    client: shown(client) ?? "",
    method: shown(method) ?? "",
    scheme: scheme === "http" ? "http" : "https",
    domain: shown(host) ?? "",
    path: shown(path) ?? "",
    status: hasLeft ? 499 : status,
    durationMs: Math.max(0, Number(ms)),
    slot,
    task,
    id: shown(id),
    failure: hasLeft ? "client-left" : failure,
  };
}

const ESCAPES: Readonly<Record<string, string>> = {
  '"': '"',
  "\\": "\\",
  b: "%08",
  t: "%09",
  n: "%0A",
  f: "%0C",
  r: "%0D",
};

/** Writes each byte that is not visible ASCII as `%XX`. HAProxy writes `-` for none. */
function shown(field: string = "-"): string | null {
  if (field === "-") return null;
  return field
    .replaceAll(" ", "%20")
    .replaceAll(
      /\\(u....|.)/g,
      (_all, code: string) => ESCAPES[code] ?? `%${code.slice(-2).toUpperCase()}`,
    );
}
