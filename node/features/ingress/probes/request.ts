import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import { type Protocol, protocolOf, type Route } from "../../../../state/ingress/routes.ts";

/** How long each guess at another protocol may take. */
const GUESS_MS = 1_000;
const STATUS_CHARACTERS = "HTTP/1.1 200".length;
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
  readonly outcome: Exclude<ProbeOutcome, Protocol>;
  /** Whether a TLS handshake has succeeded. */
  readonly isSecure: boolean;
  /** Many servers for TLS turn every plain request away with a 400. */
  readonly isBadRequest: boolean;
}

/** Calls a task as a proxy would, and reads only the start of its answer. Never throws. */
export async function probeHttp(
  host: string,
  route: Route,
  limitMs: number,
): Promise<ProbeOutcome> {
  const wanted = protocolOf(route);
  const first = await call(host, route, wanted, limitMs);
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
      start = (start + text).slice(0, length);
      if (start.length === length || !start.startsWith(isHttp2 ? "\0" : "H")) resolve("");
    });
    for (const each of new Set([tcp, socket]))
      each.on("error", (error: NodeJS.ErrnoException) => resolve(error.code));
    socket.on("close", () => resolve(""));
  });
  if (isHttp2) socket.end();
  const status = /^HTTP\/1\.\d (\d{3})/.exec(start)?.[1];
  const isAnswered = isHttp2 ? start.endsWith(HTTP2_SETTINGS) : status !== undefined;
  const facts = { isSecure, isBadRequest: status === "400" };
  if (code === "ECONNREFUSED") return { outcome: "refused", ...facts };
  if (!isConnected || signal.aborted) return { outcome: "silent", ...facts };
  if (isAnswered) return { outcome: "answered", ...facts };
  const isMute = start === "" && code?.startsWith("ERR_SSL") !== true;
  return { outcome: isMute ? "closed" : "not-http", ...facts };
}
