import { isApiToken, parseApiToken } from "../../io/api-token.ts";
import { OrchError } from "../../lib/errors.ts";
import { usageError } from "../errors.ts";
import { parseSshTarget, sshUrl } from "../ssh/target.ts";
import type { SshEndpoint } from "../ssh/tunnel.ts";

/** An address of a node's API. */
export interface Endpoint {
  /** The address as the user writes it after `--host`. */
  readonly host: string;
  /** The path of the unix socket; null if the address is on TCP or behind ssh. */
  readonly socketPath: string | null;
  /**
   * The address as `http://address:port`. For a unix socket, this is only used in the Host header.
   */
  readonly origin: string;
  /** An API token, or the admin token for an address on TCP. */
  readonly token: string | null;
  /**
   * The CA of an API token. Such a token travels only inside TLS, so another node than the one at
   * this address may answer.
   */
  readonly fingerprint?: string;
  /** The pid of the `orch dev` that runs the node; null for other nodes. */
  readonly devPid: number | null;
  /** Only an `ssh` address has this. */
  readonly ssh?: SshEndpoint;
}

/** How to reach the nodes of a running `orch dev`. */
export interface DevPointer {
  readonly hosts: readonly string[];
  readonly pid: number;
}

/** Where addresses of nodes can come from. Earlier sources take precedence. */
export interface EndpointSources {
  /** The addresses of `--host`, ORCH_HOST or a context, separated by commas. */
  readonly hosts: string | null;
  readonly context?: SshEndpoint["context"];
  /**
   * The value of ORCH_TOKEN. It includes the token of `--token`, because hide-token.ts moves that
   * token into ORCH_TOKEN. An admin token is sent only to the addresses in `hosts`.
   */
  readonly token: string | null;
  /** The existing sockets in the default data folders. */
  readonly sockets: readonly string[];
  readonly dev: DevPointer | null;
}

/**
 * Returns the endpoints to try, in order: those that the user names, or otherwise the existing
 * sockets. A TCP address is used only if the user names it. While a node is down, another user's
 * program could listen on its port and receive the command and the token. Throws OrchError `usage`
 * if an address is not valid.
 */
export function chooseEndpoints(sources: EndpointSources): readonly Endpoint[] {
  const { hosts, token, sockets, dev } = sources;
  if (hosts !== null) {
    const named = hosts.split(",").flatMap((host) => host.trim() || []);
    if (named.length === 0) throw badHost(hosts);
    return named.map((host) => parseHost(host, token, sources.context));
  }
  const own = token !== null && isApiToken(token) ? token : null;
  const found = sockets.map((path) => parseHost(`unix://${path}`, own));
  for (const host of dev?.hosts ?? []) {
    found.push({ ...parseHost(host, own), devPid: dev?.pid ?? null });
  }
  return found;
}

/**
 * Parses `ssh://[user@]host[:port][/path]`, `unix:///path` or `http[s]://address[:port]`. The
 * default port of the last is 7401. Throws OrchError if the token is damaged.
 */
export function parseHost(
  text: string,
  token: string | null,
  context: SshEndpoint["context"] = null,
): Endpoint {
  const endpoint = parseAddress(text, context);
  if (token === null) return endpoint;
  if (isApiToken(token)) {
    const parsed = parseApiToken(token);
    if ("code" in parsed) throw new OrchError(parsed);
    return { ...endpoint, token: token.trim(), fingerprint: parsed.fingerprint };
  }
  if (endpoint.ssh !== undefined || endpoint.socketPath !== null) return endpoint;
  return { ...endpoint, token };
}

function parseAddress(text: string, context: SshEndpoint["context"]): Endpoint {
  if (text.startsWith("ssh://")) {
    const target = parseSshTarget(text);
    const ssh = { target, context };
    const origin = "http://localhost";
    return { host: sshUrl(target), socketPath: null, origin, token: null, devPid: null, ssh };
  }
  if (text.startsWith("unix:")) {
    const path = text.slice("unix:".length).replace(/^\/\/+/, "/");
    if (!/^\/./.test(path)) throw badHost(text);
    return {
      host: `unix://${path}`,
      socketPath: path,
      origin: "http://localhost",
      token: null,
      devPid: null,
    };
  }
  if (!/^https?:\/\//.test(text) || !URL.canParse(text)) throw badHost(text);
  const url = new URL(text);
  if (url.hostname === "" || url.pathname !== "/" || url.search !== "") throw badHost(text);
  if (url.port === "" && !/:\d+\/?$/.test(text)) url.port = "7401";
  // A context stores `host`, which must keep a port that URLs leave out.
  const host =
    url.port === "" ? `${url.origin}:${url.protocol === "https:" ? 443 : 80}` : url.origin;
  return { host, socketPath: null, origin: url.origin, token: null, devPid: null };
}

function badHost(text: string): OrchError {
  return usageError(
    `Invalid address "${text}"`,
    "Use an address such as ssh://root@node, https://node:7443, unix:///var/lib/orch/orch.sock or http://127.0.0.1:7401.",
  );
}
