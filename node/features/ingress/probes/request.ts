import { once } from "node:events";
import { connect } from "node:net";
import { connect as connectTls } from "node:tls";

const TLS_MS = 1_000;
const STATUS_CHARACTERS = "HTTP/1.1 200".length;

/** `closed`: the task took the connection, and ended it without a byte. */
export const OUTCOMES = ["answered", "refused", "silent", "closed", "tls", "not-http"] as const;
export type ProbeOutcome = (typeof OUTCOMES)[number];

/** Sends a task one request as a proxy would, and reads only the status. Never throws. */
export async function probeHttp(
  host: string,
  { port, domain, path }: { readonly port: number; readonly domain: string; readonly path: string },
  limitMs: number,
): Promise<ProbeOutcome> {
  const signal = AbortSignal.timeout(limitMs);
  const socket = connect({ host, port, signal }).setEncoding("latin1");
  const headers = "User-Agent: orch-probe\r\nX-Forwarded-Proto: https\r\nConnection: close";
  let [start, isConnected] = ["", false];
  socket.on("connect", () => {
    isConnected = true;
    socket.write(`GET ${path} HTTP/1.1\r\nHost: ${domain}\r\n${headers}\r\n\r\n`);
  });
  // The rest is read and dropped, because programs log an error if a client leaves early.
  const code = await new Promise<string | undefined>((resolve) => {
    socket.on("data", (text: string) => {
      start = (start + text).slice(0, STATUS_CHARACTERS);
      if (start.length === STATUS_CHARACTERS || !start.startsWith("H")) resolve("");
    });
    socket.on("error", (error: NodeJS.ErrnoException) => resolve(error.code));
    socket.on("close", () => resolve(""));
  });
  if (code === "ECONNREFUSED") return "refused";
  if (!isConnected || signal.aborted) return "silent";
  const status = /^HTTP\/1\.\d (\d{3})/.exec(start)?.[1];
  // Many servers for TLS turn every plain request away with a 400.
  if ((status ?? "400") === "400" && (await speaksTls(host, port, domain))) return "tls";
  if (status !== undefined) return "answered";
  return start === "" ? "closed" : "not-http";
}

/** Nothing is sent after the handshake, so the certificate does not matter. */
function speaksTls(host: string, port: number, servername: string): Promise<boolean> {
  const socket = connectTls({ host, port, servername, rejectUnauthorized: false });
  return once(socket, "secureConnect", { signal: AbortSignal.timeout(TLS_MS) })
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}
