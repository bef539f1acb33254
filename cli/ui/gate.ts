import { randomBytes, timingSafeEqual } from "node:crypto";
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { release } from "node:os";
import { isLoopbackHost } from "../../lib/net/loopback.ts";

const TICKET_MS = 120_000;
/** The state of a connection in /proc/net/tcp. */
const ESTABLISHED = "01";

/** Decides who may use the page. See decision 0087. */
export class Gate {
  /** The first part of every path. */
  readonly secret: string = newSecret();
  #ticket: { readonly text: string; readonly untilMs: number } | null = null;

  /**
   * Returns a stand-in for the secret that works once. Other users can read the command line of a
   * browser, so the secret must not be in it.
   */
  newTicket(): string {
    this.#ticket = { text: newSecret(), untilMs: performance.now() + TICKET_MS };
    return this.#ticket.text;
  }

  /** Returns the rest of the path after the secret, or `redirect` for one to the page itself. */
  admit({
    url = "",
    headers,
    socket,
  }: IncomingMessage): { readonly name: string } | "redirect" | null {
    const { host = "", origin } = headers;
    // Another site can make its own name lead here, but the browser then sends that name.
    if (!isLoopbackHost(host.replace(/:\d+$/, ""))) return null;
    if (origin !== undefined && origin !== `http://${host}`) return null;
    const [, first = "", name] = /^\/([^/?]*)(?:\/([^?]*))?/.exec(url) ?? [];
    if (isSame(first, this.secret)) return name === undefined ? "redirect" : { name };
    const ticket = this.#ticket;
    if (ticket === null || !isSame(first, ticket.text)) return null;
    if (performance.now() > ticket.untilMs || !mayBeOwn(socket)) return null;
    this.#ticket = null;
    return "redirect";
  }
}

function newSecret(): string {
  return randomBytes(16).toString("hex");
}

function isSame(given: string, wanted: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(wanted)];
  return a.length === b.length && timingSafeEqual(a, b);
}

/** Linux lists the owner of each connection, so another user cannot be quicker with the ticket. */
function mayBeOwn({ remotePort = 0, localPort = 0 }: Socket): boolean {
  if (process.platform !== "linux") return true;
  // Under WSL, the browser runs on Windows, and a relay of the system owns its connections.
  if (/microsoft/i.test(release())) return true;
  const [from, to] = [remotePort, localPort].map(
    (port) => `0100007F:${port.toString(16).toUpperCase().padStart(4, "0")}`,
  );
  try {
    return readFileSync("/proc/net/tcp", "utf8")
      .split("\n")
      .map((line) => line.trim().split(/\s+/))
      .some(
        (row) =>
          row[1] === from &&
          row[2] === to &&
          row[3] === ESTABLISHED &&
          row[7] === String(process.geteuid?.()),
      );
  } catch {
    return false;
  }
}
