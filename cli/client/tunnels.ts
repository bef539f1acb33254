import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { buildConnector } from "undici";
import { type Fault, OrchError } from "../../lib/errors.ts";
import type { Patience } from "../ssh/patience.ts";
import type { SshEndpoint, Tunnel } from "../ssh/tunnel.ts";
import type { Endpoint } from "./endpoint.ts";

/** What the logins of a client have shown. */
export type Logins = Pick<Tunnels, "faults" | "clusterOf">;

/** The ssh connections of one client. Their code is loaded when the first one is needed. */
export class Tunnels {
  readonly #patience: Patience;
  readonly #tunnels = new Map<SshEndpoint, Tunnel>();
  readonly #faults = new Map<SshEndpoint, Fault>();
  readonly #thrown = new WeakSet<Error>();
  #isClosed = false;

  constructor(patience: Patience) {
    this.#patience = patience;
  }

  /** Why the last login has failed, for each endpoint where it has. */
  get faults(): readonly Fault[] {
    return [...this.#faults.values()];
  }

  /** The id of the cluster behind an endpoint; null unless ssh has reached it. */
  clusterOf({ ssh }: Endpoint): string | null {
    return (ssh && this.#tunnels.get(ssh)?.cluster) ?? null;
  }

  /** Whether `dial` threw this error, so that nothing was sent. */
  threw(error: unknown): boolean {
    return error instanceof Error && this.#thrown.has(error);
  }

  /** See `Tunnel.dial`. */
  async dial(endpoint: SshEndpoint): Promise<Duplex> {
    const { Tunnel } = await import("../ssh/tunnel.ts");
    try {
      if (this.#isClosed) throw new Error("the command has ended");
      const tunnel = this.#tunnels.get(endpoint) ?? new Tunnel(endpoint, this.#patience);
      this.#tunnels.set(endpoint, tunnel);
      const stream = await tunnel.dial();
      this.#faults.delete(endpoint);
      return stream;
    } catch (error) {
      if (error instanceof OrchError) this.#faults.set(endpoint, error.fault);
      if (error instanceof Error) this.#thrown.add(error);
      throw error;
    }
  }

  close(): void {
    this.#isClosed = true;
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
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- see above
  return stream as Socket;
}
