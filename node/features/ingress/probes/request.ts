import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import { isFailure, NO_ANSWER, type Reading } from "../../../../state/ingress/answers.ts";
import { routeAt } from "../../../../state/ingress/route-at.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import {
  type Protocol,
  protocolOf,
  PROTOCOLS,
  type Route,
} from "../../../../state/ingress/routes.ts";

/** How long each guess at another protocol may take. */
const GUESS_MS = 1_000;
const STATUS_CHARACTERS = "HTTP/1.1 200".length;
/** Such as 103 Early Hints, which the real answer follows. */
const INTERIM = /^(?:HTTP\/1\.\d 1(?!01)\d\d[^]*?\r\n\r\n)+/;
const MAX_INTERIM_CHARACTERS = 32_000;
/** The preface of HTTP/2, and a frame without settings. A server's first frame has its own. */
const HTTP2_HELLO = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const HTTP2_FRAME_CHARACTERS = 9;
const HTTP2_SETTINGS = "\x04\0\0\0\0\0";

/**
 * `closed`: the task took the connection, and ended it without a byte. A protocol: the task speaks
 * that one instead of its route's.
 */
export const OUTCOMES = [
  "answered",
  "refused",
  "silent",
  "closed",
  "not-http",
  "http",
  "https",
  "grpc",
  "grpcs",
] as const;
export type ProbeOutcome = (typeof OUTCOMES)[number];

interface Reply {
  /** A server for gRPC that speaks at all counts as 200. */
  readonly status: number;
  readonly outcome: Exclude<ProbeOutcome, Protocol>;
  /** Whether a TLS handshake has succeeded. */
  readonly isSecure: boolean;
  /** Many servers for TLS turn every plain request away with a 400. */
  readonly isBadRequest: boolean;
}

/**
 * Calls a task as a proxy would, and reads only the start of its answer. A number is an answer with
 * that status, which is a server's error. Never throws.
 */
export async function probeHttp(
  host: string,
  route: Route,
  limitMs: number,
): Promise<ProbeOutcome | number> {
  const first = await call(host, route, protocolOf(route), limitMs);
  if (first.outcome === "answered" && isFailure(first.status)) return first.status;
  return outcomeOf(first, host, route);
}

/** Tries other protocols if the first reply hints at one. */
async function outcomeOf(first: Reply, host: string, route: Route): Promise<ProbeOutcome> {
  const wanted = protocolOf(route);
  const guess = (protocol: Protocol): Promise<Reply> =>
    protocol === wanted ? Promise.resolve(first) : call(host, route, protocol, GUESS_MS);
  const speaks = async (protocol: Protocol): Promise<boolean> =>
    (await guess(protocol)).outcome === "answered";
  if (!["closed", "not-http"].includes(first.outcome) && !first.isBadRequest) return first.outcome;
  const https = await guess("https");
  if (https.outcome === "answered") return wanted === "https" ? "answered" : "https";
  if (first.outcome === "answered" && !https.isSecure) return "answered";
  if (await speaks("grpcs")) return "grpcs";
  if (https.isSecure) return first.isSecure ? first.outcome : "https";
  if (await speaks("http")) return "http";
  return (await speaks("grpc")) ? "grpc" : first.outcome;
}

/** The route as the proxy presents it to this task. */
export function probedRoute(row: EndpointRow, route: Route): Route {
  const domain = route.domain.replace("*", "orch-probe");
  return { ...routeAt(row, route), domain, path: route.stripsPrefix ? "/" : route.path };
}

/** Returns the status with which a task answers a route now. Never throws. */
export async function probeStatus(
  row: EndpointRow,
  route: Route,
  limitMs: number,
): Promise<number> {
  const probed = probedRoute(row, route);
  return (await call(row.address, probed, protocolOf(probed), limitMs)).status;
}

/** Like `probeStatus`, but a task that expects another protocol gives no answer. */
export async function probeRelease(
  row: EndpointRow,
  route: Route,
  limitMs: number,
): Promise<Reading> {
  const probed = probedRoute(row, route);
  const first = await call(row.address, probed, protocolOf(probed), limitMs);
  const outcome = await outcomeOf(first, row.address, probed);
  const expects = PROTOCOLS.find((name) => name === outcome);
  return expects === undefined ? { status: first.status } : { status: NO_ANSWER, expects };
}

async function call(
  host: string,
  { port, domain, path }: Route,
  protocol: Protocol,
  limitMs: number,
): Promise<Reply> {
  const signal = AbortSignal.timeout(limitMs);
  const [isHttp2, hasTls] = [protocol.startsWith("grpc"), protocol.endsWith("s")];
  const tcp = connect({ host, port, signal });
  // The proxy does not check the certificate either.
  const tls = { servername: domain, rejectUnauthorized: false };
  const socket = hasTls
    ? connectTls({ socket: tcp, ...tls, ALPNProtocols: [isHttp2 ? "h2" : "http/1.1"] })
    : tcp;
  const headers = "User-Agent: orch-probe\r\nX-Forwarded-Proto: https\r\nConnection: close";
  const request = `GET ${path} HTTP/1.1\r\nHost: ${domain}\r\n${headers}\r\n\r\n`;
  let [start, isConnected, isSecure] = ["", false, false];
  tcp.on("connect", () => (isConnected = true));
  socket.on("secureConnect", () => (isSecure = true));
  socket.setEncoding("latin1").write(isHttp2 ? HTTP2_HELLO : request, "latin1");
  // The rest is read and dropped, because programs log an error if a client leaves early.
  const code = await new Promise<string | undefined>((resolve) => {
    socket.on("data", (text: string) => {
      const length = isHttp2 ? HTTP2_FRAME_CHARACTERS : STATUS_CHARACTERS;
      start = (start + text).replace(INTERIM, "");
      if (/^HTTP\/1\.\d 1(?!01)/.test(start) && start.length < MAX_INTERIM_CHARACTERS) return;
      start = start.slice(0, length);
      if (start.length === length || !(start || "H").startsWith(isHttp2 ? "\0" : "H")) resolve("");
    });
    for (const each of new Set([tcp, socket]))
      each.on("error", (error: NodeJS.ErrnoException) => resolve(error.code));
    socket.on("close", () => resolve(""));
  });
  if (isHttp2) socket.end();
  const status = /^HTTP\/1\.\d (\d{3})/.exec(start)?.[1];
  const isAnswered = isHttp2 ? start.endsWith(HTTP2_SETTINGS) : status !== undefined;
  const answered = isAnswered ? Number(status ?? 200) : NO_ANSWER;
  const facts = { status: answered, isSecure, isBadRequest: status === "400" };
  if (code === "ECONNREFUSED") return { outcome: "refused", ...facts };
  if (!isConnected || signal.aborted) return { outcome: "silent", ...facts };
  if (isAnswered) return { outcome: "answered", ...facts };
  const isMute = start === "" && code?.startsWith("ERR_SSL") !== true;
  return { outcome: isMute ? "closed" : "not-http", ...facts };
}
