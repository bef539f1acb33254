import type { ClientHttp2Session } from "node:http2";
import type { Duplex } from "node:stream";
import { fault, OrchError } from "../../lib/errors.ts";
import { logIn } from "./login.ts";
import type { Patience } from "./patience.ts";
import { clientSession, openStream, refusalOf } from "./protocol.ts";
import { type SshTarget, sshUrl } from "./target.ts";

export interface SshEndpoint {
  readonly target: SshTarget;
  /** The context that names the address, with the cluster that its node must belong to. */
  readonly context: { readonly name: string; readonly cluster: string } | null;
}

/** All connections of a command to one node. They share one `ssh`, which is started on demand. */
export class Tunnel {
  readonly #endpoint: SshEndpoint;
  readonly #patience: Patience;
  readonly #closed = new AbortController();
  #session: Promise<ClientHttp2Session> | null = null;
  #cluster: string | null = null;

  /** The id of the node's cluster; null before the first login. */
  get cluster(): string | null {
    return this.#cluster;
  }

  constructor(endpoint: SshEndpoint, patience: Patience) {
    this.#endpoint = endpoint;
    this.#patience = patience;
  }

  /**
   * Opens a connection to the node's socket. Throws OrchError if the login fails, and otherwise an
   * error with the system's code. In both cases the node has received nothing.
   */
  async dial(): Promise<Duplex> {
    this.#session ??= this.#open();
    const stream = openStream(await this.#session);
    const answer = Promise.withResolvers<string | null>();
    void refusalOf(stream).then(answer.resolve);
    const limit = setTimeout(answer.resolve, this.#patience.timeoutMs, "UND_ERR_CONNECT_TIMEOUT");
    const code = await answer.promise;
    clearTimeout(limit);
    if (code === null) return stream;
    stream.destroy();
    throw Object.assign(new Error(code), { code });
  }

  /** Ends all connections, and ssh unless it is shared. */
  close(): void {
    this.#closed.abort();
  }

  async #open(): Promise<ClientHttp2Session> {
    const { signal } = this.#closed;
    const { target, context } = this.#endpoint;
    const { wire, cluster } = await logIn(target, this.#patience, signal).catch(
      (error: unknown) => {
        // Other faults last. Another login would only ask for the password again, or get the user
        // banned.
        if (error instanceof OrchError && error.fault.code === "unreachable") this.#session = null;
        throw error;
      },
    );
    if (context !== null && context.cluster !== cluster) {
      wire.destroy();
      throw otherCluster(sshUrl(target), context.name);
    }
    this.#cluster = cluster;
    const session = clientSession(wire);
    const end = (): void => {
      signal.removeEventListener("abort", end);
      session.destroy();
      wire.destroy();
    };
    signal.addEventListener("abort", end);
    session.on("error", end).once("goaway", end).once("close", end);
    wire.once("close", () => {
      this.#session = null;
      end();
    });
    return session;
  }
}

function otherCluster(url: string, name: string): OrchError {
  return new OrchError(
    fault(
      "wrong-cluster",
      `The node of ${url} belongs to another cluster than the context ${name}`,
      `Remove the node with \`orch context rm ${name} ${url}\`. If the cluster was created anew or recovered, remove the whole context and add it again.`,
      { host: url },
    ),
  );
}
