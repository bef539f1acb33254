import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { buildConnector } from "undici";
import { type Fault, OrchError } from "../../lib/errors.ts";
import type { Patience } from "../ssh/patience.ts";
import type { SshEndpoint, Tunnel } from "../ssh/tunnel.ts";
import type { Endpoint } from "./endpoint.ts";
import type { TlsDialer } from "./tls.ts";

/** The time for a TLS connection. A silent node must leave time for the others. */
const TLS_MS = { alone: 20_000, withOthers: 6_000 } as const;

/** Whether the connections to an endpoint come from `Tunnels.dial`. */
export function isTunnelled(endpoint: Endpoint): boolean {
  return endpoint.ssh !== undefined || needsTls(endpoint);
}

/** No node's word about its role counts, so an API token is encrypted even for a socket. */
function needsTls({ fingerprint, origin }: Endpoint): boolean {
  return fingerprint !== undefined || origin.startsWith("https:");
}

/** What the logins of a client have shown. */
export type Logins = Pick<Tunnels, "faults" | "clusterOf">;

/** The ssh and TLS connections of one client. Their code is loaded when it is first needed. */
export class Tunnels {
  readonly #patience: Patience;
  readonly #tunnels = new Map<SshEndpoint, Tunnel>();
  readonly #dialers = new Map<Endpoint, TlsDialer>();
  readonly #faults = new Map<Endpoint, Fault>();
  readonly #thrown = new WeakSet<Error>();
  readonly #closed = new AbortController();

  constructor(patience: Patience) {
    this.#patience = patience;
  }

  /** Why the last login or handshake has failed, for each endpoint where it has. */
  get faults(): readonly Fault[] {
    return [...this.#faults.values()];
  }

  /** The id of the cluster behind an endpoint; null unless ssh has reached it. */
  clusterOf({ ssh }: Endpoint): string | null {
    return (ssh && this.#tunnels.get(ssh)?.cluster) ?? null;
  }

  /** Whether the last handshake has shown that the endpoint is not for its token. */
  isUntrusted(endpoint: Endpoint): boolean {
    return needsTls(endpoint) && this.#faults.get(endpoint)?.code === "unauthorized";
  }

  /** Whether `dial` threw this error, so that nothing was sent. */
  threw(error: unknown): boolean {
    return error instanceof Error && this.#thrown.has(error);
  }

  /** See `Tunnel.dial` and `TlsDialer.dial`. */
  async dial(endpoint: Endpoint): Promise<Duplex> {
    try {
      const { ssh } = endpoint;
      const isPlain = ssh !== undefined && !needsTls(endpoint);
      const stream = await (isPlain ? this.#dialSsh(ssh) : this.#dialTls(endpoint));
      this.#faults.delete(endpoint);
      return stream;
    } catch (error) {
      if (error instanceof OrchError) this.#faults.set(endpoint, error.fault);
      if (error instanceof Error) this.#thrown.add(error);
      throw error;
    }
  }

  async #dialSsh(endpoint: SshEndpoint): Promise<Duplex> {
    const { Tunnel } = await import("../ssh/tunnel.ts");
    if (this.#closed.signal.aborted) throw new Error("the command has ended");
    const tunnel = this.#tunnels.get(endpoint) ?? new Tunnel(endpoint, this.#patience);
    this.#tunnels.set(endpoint, tunnel);
    return tunnel.dial();
  }

  async #dialTls(endpoint: Endpoint): Promise<Duplex> {
    const { TlsDialer } = await import("./tls.ts");
    const { ssh } = endpoint;
    const { timeoutMs, hasOthers } = this.#patience;
    const limitMs = Math.min(timeoutMs, hasOthers ? TLS_MS.withOthers : TLS_MS.alone);
    const dialSsh = ssh === undefined ? null : (): Promise<Duplex> => this.#dialSsh(ssh);
    const dialer = this.#dialers.get(endpoint) ?? new TlsDialer(endpoint, dialSsh, limitMs);
    this.#dialers.set(endpoint, dialer);
    return dialer.dial(this.#closed.signal);
  }

  close(): void {
    this.#closed.abort();
    for (const tunnel of this.#tunnels.values()) tunnel.close();
  }
}

/** Lets a pool of undici take its connections from `dial`. */
export function streamConnector(dial: () => Promise<Duplex>): buildConnector.connector {
  return (_options, callback) => {
    dial().then(
      (stream) => callback(null, asSocket(stream)),
      (error: unknown) => callback(error instanceof Error ? error : new Error(String(error)), null),
    );
  };
}

/** undici and ws work with any stream, but their types ask for a socket. */
export function asSocket(stream: Duplex): Socket {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion, typescript/no-unsafe-class-instance-assignment -- see above
  return stream as Socket;
}
