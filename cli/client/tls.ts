import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { connect as connectPlain, isIP } from "node:net";
import type { Duplex } from "node:stream";
import { connect, type ConnectionOptions, type TLSSocket } from "node:tls";
import { API_NAME, REASON_HEADER } from "../../contract/access/api-tunnel.ts";
import { codeOf, type ErrorCode, fault, OrchError, orNull } from "../../lib/errors.ts";
import { plain } from "../../lib/plain.ts";
import type { Endpoint } from "./endpoint.ts";
import { reasonOf } from "./faults.ts";
import { ownSocket } from "./own-socket.ts";

/** The node may be a hostile worker, so it must not choose a code that a command acts on. */
const REFUSALS: Readonly<Record<number, ErrorCode>> = {
  401: "unauthorized",
  429: "overloaded",
  503: "no-manager",
};
const MAX_CHAIN = 8;
const KEEPALIVE_MS = 30_000;

/**
 * Opens verified TLS connections to the API behind one endpoint. A token has only the fingerprint
 * of its CA. So a first connection, on which nothing is sent, fetches the CA's certificate, and
 * OpenSSL verifies all further connections against that alone.
 */
export class TlsDialer {
  readonly #endpoint: Endpoint;
  readonly #dialSsh: (() => Promise<Duplex>) | null;
  readonly #limitMs: number;
  #root: string | null = null;

  /** `limitMs` is the time for a connection and its handshake, but not for a login. */
  constructor(endpoint: Endpoint, dialSsh: (() => Promise<Duplex>) | null, limitMs: number) {
    this.#endpoint = endpoint;
    this.#dialSsh = dialSsh;
    this.#limitMs = limitMs;
  }

  /** If this throws, the other end has received nothing of a request. `closed` ends the attempt. */
  async dial(closed: AbortSignal): Promise<TLSSocket> {
    let root = this.#root;
    if (root === null) {
      const ca = this.#isHttps ? {} : { ca: [] };
      const first = await this.#handshake({ ...ca, rejectUnauthorized: false }, closed);
      // The user's own certificate, which is valid for the host that the user has named.
      if (this.#isHttps && first.authorized) return first;
      root = rootOf(first, this.#endpoint.fingerprint);
      first.destroy();
      if (root === null) throw untrusted(this.#endpoint, String(first.authorizationError));
    }
    this.#root = root;
    // This CA signs only for the API of this cluster, so any of its nodes will do.
    const pinned = { ca: root, rejectUnauthorized: true, checkServerIdentity: () => undefined };
    return this.#handshake(pinned, closed).catch((error: unknown) => {
      this.#root = null;
      throw error;
    });
  }

  get #isHttps(): boolean {
    return this.#endpoint.origin.startsWith("https:");
  }

  async #handshake(options: ConnectionOptions, closed: AbortSignal): Promise<TLSSocket> {
    const { origin, socketPath, host: address } = this.#endpoint;
    const url = new URL(origin);
    const host = url.hostname.replace(/^\[(.*)\]$/, "$1");
    const port = Number(url.port || (this.#isHttps ? 443 : 80));
    const socket =
      (await this.#dialSsh?.()) ??
      (socketPath === null
        ? connectPlain({ host, port, noDelay: true }).setKeepAlive(true, KEEPALIVE_MS)
        : connectPlain(ownSocket(socketPath)));
    socket.on("error", () => undefined);
    const late = AbortSignal.timeout(this.#limitMs);
    const signal = AbortSignal.any([closed, late]);
    let isReached = false;
    try {
      if (this.#dialSsh === null) await once(socket, "connect", { signal });
      isReached = true;
      if (!this.#isHttps) await askForTunnel(socket, address, signal);
      const name = isIP(host) === 0 ? { servername: host } : {};
      const secure = connect({ ...options, ...name, host, socket });
      secure.on("error", () => undefined);
      await once(secure, "secureConnect", { signal });
      return secure;
    } catch (error) {
      socket.destroy();
      if (error instanceof OrchError) throw error;
      const cause = late.aborted ? new Error("no connection in time") : error;
      if (isReached && !late.aborted) throw failed(this.#endpoint, cause);
      throw this.#isHttps ? unreached(address, cause) : cause;
    }
  }
}

/** The certificate with this fingerprint among those that the other end has sent, in PEM. */
function rootOf(socket: TLSSocket, fingerprint: string | undefined): string | null {
  let each = socket.getPeerCertificate(true);
  // The types promise an issuer, but the last certificate of a chain may have none.
  for (let depth = 0; depth < MAX_CHAIN && each?.raw !== undefined; depth++) {
    if (each.fingerprint256.replaceAll(":", "").toLowerCase() === fingerprint)
      return new X509Certificate(each.raw).toString();
    each = each.issuerCertificate;
  }
  return null;
}

async function askForTunnel(socket: Duplex, address: string, signal: AbortSignal): Promise<void> {
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    request({ method: "CONNECT", path: `${API_NAME}:443`, createConnection: () => socket, signal })
      .once("connect", resolve)
      .on("error", reject)
      .end();
  });
  if (answer.statusCode === 200) return;
  const said = orNull(() => decodeURIComponent(String(answer.headers[REASON_HEADER] ?? "")));
  const reason = plain(said || `status ${answer.statusCode}`).slice(0, 300);
  const message = `${address} cannot pass on a command with a token: ${reason}`;
  const code = REFUSALS[answer.statusCode ?? 0] ?? "unreachable";
  const hint =
    code === "unauthorized"
      ? "Check the address and ORCH_TOKEN."
      : "Try again, or use another node.";
  throw new OrchError(fault(code, message, hint));
}

function untrusted({ host, fingerprint, origin }: Endpoint, reason: string): OrchError {
  if (fingerprint === undefined) {
    const message = `The certificate of ${host} is not trusted (${reason})`;
    const hint =
      "Put a token of `orch token create` into ORCH_TOKEN. It lets orch verify the cluster's own certificate.";
    return new OrchError(fault("unauthorized", message, hint, { host }));
  }
  const message = `The token was not sent, because the certificate of ${host} is not from the token's CA`;
  const own = origin.startsWith("https:")
    ? ` A certificate of your own must be valid for this host name (${reason}).`
    : "";
  const hint = `Check that the token is for this cluster. If the API's CA was replaced, create the token again with \`orch token create\`.${own}`;
  return new OrchError(fault("unauthorized", message, hint, { host }));
}

function unreached(host: string, error: unknown): OrchError {
  const hint =
    "Check that the node runs with --api-tls on this port, and that no firewall closes it.";
  const message = `Cannot connect to ${host}: ${reasonOf(error)}`;
  return new OrchError(fault("unreachable", message, hint, { host }));
}

function failed({ host, origin }: Endpoint, error: unknown): OrchError {
  const code = codeOf(error) ?? "";
  if (/CERT|SIGNATURE|INVALID_(CA|PURPOSE)/.test(code)) {
    const message = `The token was not sent, because the certificate of ${host} is not valid: ${reasonOf(error)}`;
    const hint = "Check the date of this computer, and whether the node reaches its manager.";
    return new OrchError(fault("unauthorized", message, hint, { host }));
  }
  const reason = code.startsWith("ERR_SSL") ? "it does not speak TLS 1.3" : reasonOf(error);
  const hint = origin.startsWith("https:")
    ? "Use the --api-tls port of a node that is no worker, in a cluster that has tokens. After many failed attempts, a node refuses your address for some seconds."
    : "For the port of --api-tls, begin the address with https://.";
  const message = `There is no TLS connection to ${host}: ${reason}`;
  return new OrchError(fault("unreachable", message, hint, { host }));
}
