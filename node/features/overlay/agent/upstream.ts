import { createSocket } from "node:dgram";
import { connect, isIP, isIPv6, SocketAddress } from "node:net";
import { readFileText } from "../../../../io/files.ts";
import { codeOf, CODES, framed, framesOf, type Query } from "./dns-message.ts";

const DNS_PORT = 53;
/** The resolver of the C library has the same limit. */
const MAX_SERVERS = 3;
/** After this time the next server is asked too. Until then the order decides, as a VPN needs. */
const NEXT_SERVER_MS = 1_000;
/** For this time, a server that did not answer holds up the next one only for a moment. */
const SUSPECT_MS = 30_000;
const AFTER_SUSPECT_MS = 100;

export interface MachineResolvers {
  readonly servers: readonly string[];
  readonly search: readonly string[];
}

/** Reads the machine's /etc/resolv.conf. Without a server in it, the machine itself is meant. */
export function machineResolvers(): MachineResolvers {
  // A missing file means the same as an empty one.
  const text = readFileText("/etc/resolv.conf") ?? "";
  const servers = [...text.matchAll(/^\s*nameserver[ \t]+([^\s#;]+)/gm)]
    .map(([, server = ""]) => server)
    .filter((server) => isIP(server) !== 0);
  const domains = [...text.matchAll(/^\s*(?:search|domain)[ \t]+(.*)/gm)].at(-1)?.[1] ?? "";
  const search = (domains.match(/\S+/g) ?? []).map(plainName);
  return { servers: servers.length > 0 ? servers : ["127.0.0.1"], search };
}

export function plainName(name: string): string {
  return name.toLowerCase().replace(/\.$/, "");
}

/** Whether `server` is an IP address that neither leads to loopback nor hides an IPv4 address. */
export function isOutside(server: string): boolean {
  if (!isIPv6(server)) return isIP(server) === 4 && !/^(?:0|127)\./.test(server);
  return !new SocketAddress({ address: server, family: "ipv6" }).address.startsWith("::");
}

/** Passes queries on to the name servers outside the overlay. */
export class Upstream {
  readonly #suspects: Set<string> = new Set();

  /** Returns the first useful answer unchanged. Null if none comes within the limit. */
  async ask(query: Query, servers: readonly string[], limitMs: number): Promise<Buffer | null> {
    const { promise, resolve } = Promise.withResolvers<Buffer | null>();
    const waiting = servers.slice(0, MAX_SERVERS);
    // Each server gets its turn, even if the limit is short.
    const turnMs = Math.min(NEXT_SERVER_MS, limitMs / waiting.length);
    const cancels: (() => void)[] = [];
    let open = 0;
    let next: NodeJS.Timeout | undefined;
    const askNext = (): void => {
      clearTimeout(next);
      const server = waiting.shift();
      if (server === undefined) return open === 0 ? resolve(null) : undefined;
      open += 1;
      const patienceMs = this.#suspects.has(server) ? AFTER_SUSPECT_MS : turnMs;
      next = setTimeout(() => {
        this.#suspect(server);
        askNext();
      }, patienceMs);
      const { answer, cancel } = (query.isTcp ? overTcp : overUdp)(query, server);
      cancels.push(cancel);
      void answer.then((bytes) => {
        open -= 1;
        const code = bytes === null ? null : codeOf(bytes, query);
        if (code === null || code === CODES.failure || code === CODES.refused) return askNext();
        this.#suspects.delete(server);
        return resolve(bytes);
      });
    };
    const limit = setTimeout(resolve, limitMs, null);
    askNext();
    const result = await promise;
    waiting.length = 0;
    for (const timer of [limit, next]) clearTimeout(timer);
    for (const cancel of cancels) cancel();
    return result;
  }

  #suspect(server: string): void {
    if (this.#suspects.has(server)) return;
    this.#suspects.add(server);
    setTimeout(() => this.#suspects.delete(server), SUSPECT_MS).unref();
  }
}

interface Exchange {
  readonly answer: Promise<Buffer | null>;
  readonly cancel: () => void;
}

/** Each query has a socket of its own, because a random port makes answers hard to forge. */
function overUdp(query: Query, server: string): Exchange {
  const socket = createSocket(isIPv6(server) ? "udp6" : "udp4");
  const answer = new Promise<Buffer | null>((resolve) => {
    socket.on("error", () => resolve(null));
    socket.on("connect", () => socket.send(query.bytes));
    socket.on("message", (bytes) => {
      if (codeOf(bytes, query) !== null) resolve(bytes);
    });
    socket.connect(DNS_PORT, server);
  });
  return { answer, cancel: () => void socket.close() };
}

function overTcp(query: Query, server: string): Exchange {
  const socket = connect(DNS_PORT, server).on("error", () => {});
  socket.write(framed(query.bytes));
  const answer = framesOf(socket)
    .next()
    .then((first) => (first.done === true ? null : first.value))
    .catch(() => null);
  return { answer, cancel: () => void socket.destroy() };
}
