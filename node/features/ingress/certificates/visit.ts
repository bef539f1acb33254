import { randomBytes } from "node:crypto";
import * as http from "node:http";
import * as https from "node:https";
import { SCHEME_HEADER } from "../../../../state/ingress/routes.ts";
import { isDomain } from "../../../../state/names.ts";

/* Asks one address of a domain for a challenge, and follows its redirects as an authority does. */

export const ANSWER_MS = 4_000;
const MAX_BODY_CHARACTERS = 1_000;
/** Let's Encrypt follows as many. */
const MAX_REDIRECTS = 10;
const REDIRECTS = [301, 302, 303, 307, 308];
/** CDNs add these to their answers. */
const RELAY_HEADERS = ["cf-ray", "via", "x-cache"];

export interface Visit {
  readonly address: string;
  /**
   * `no-route`: this machine has no way to such an address. `other`: it is not a proxy of orch.
   * `loop`: the redirects have no end. `astray`: a redirect has left the challenge behind.
   */
  readonly outcome: "proxy" | "other" | "refused" | "silent" | "no-route" | "loop" | "astray";
  /** Where the last redirect has led. It lacks the challenge's path, whose token is random. */
  readonly movedTo?: string;
  readonly status?: number;
  /** Whether the answer has passed a CDN or the like. */
  readonly isRelayed?: boolean;
  /** Whether the proxy has taken the request for one that a visitor has sent in plain HTTP. */
  readonly seemsPlain?: boolean;
}

export interface Errand {
  /** The scheme, the domain and the port. */
  readonly origin: string;
  readonly thumbprint: string;
  /** Returns an address of another domain, to which a redirect leads. It must not throw. */
  readonly lookUp: (domain: string) => Promise<string | undefined>;
}

type Answer = Omit<Visit, "address" | "movedTo"> & { readonly location?: string };

/** Never throws. */
export async function visit(errand: Errand, address: string): Promise<Visit> {
  const token = randomBytes(32).toString("base64url");
  const first = URL.parse(`/.well-known/acme-challenge/${token}`, errand.origin);
  if (first === null) return { address, outcome: "silent" };
  const proof = `${token}.${errand.thumbprint}`;
  let url = first;
  for (let count = 0; count <= MAX_REDIRECTS; count += 1) {
    const moved = count > 0 && { movedTo: url.origin };
    const host = url.hostname === first.hostname ? address : await errand.lookUp(url.hostname);
    if (host === undefined) return { address, outcome: "silent", ...moved };
    const { location, ...answer } = await ask(url, host, proof);
    if (location === undefined) return { address, ...answer, ...moved };
    const next = URL.parse(location, url.href);
    if (next === null || !/^https?:$/.test(next.protocol)) return { address, ...answer, ...moved };
    // No proxy answers another path, and a stranger must not choose what the manager asks for.
    if (next.pathname !== first.pathname || !isDomain(next.hostname))
      return { address, outcome: "astray", movedTo: next.origin };
    url = next;
  }
  return { address, outcome: "loop", movedTo: url.origin };
}

function ask(url: URL, host: string, proof: string): Promise<Answer> {
  const signal = AbortSignal.timeout(ANSWER_MS);
  const where = { host, port: url.port, path: url.pathname, headers: { host: url.hostname } };
  // An authority does not verify the certificate either, because it is about to issue one.
  const tls = { servername: url.hostname, rejectUnauthorized: false };
  const { get } = url.protocol === "https:" ? https : http;
  return new Promise((resolve) => {
    const request = get({ ...where, ...tls, agent: false, signal }, (response) => {
      let body = "";
      response.setEncoding("utf8").on("data", (text: string) => {
        body += text;
        if (body.length > MAX_BODY_CHARACTERS) response.destroy();
      });
      response.on("close", () => resolve(answerOf(response, body.trim() === proof)));
    });
    request.on("upgrade", (_, socket) => {
      socket.destroy();
      resolve({ outcome: "other" });
    });
    request.on("error", (error) => resolve({ outcome: outcomeOf(codeOf(error)) }));
  });
}

function answerOf({ statusCode = 0, headers }: http.IncomingMessage, hasProof: boolean): Answer {
  const { location } = headers;
  return {
    outcome: statusCode === 200 && hasProof ? "proxy" : "other",
    status: statusCode,
    isRelayed: RELAY_HEADERS.some((name) => name in headers),
    seemsPlain: headers[SCHEME_HEADER] === "http",
    ...(REDIRECTS.includes(statusCode) && location !== undefined && { location }),
  };
}

function outcomeOf(code: string): Visit["outcome"] {
  if (code === "ECONNREFUSED") return "refused";
  if (["ENETUNREACH", "EADDRNOTAVAIL", "EAFNOSUPPORT"].includes(code)) return "no-route";
  return code.startsWith("HPE_") ? "other" : "silent";
}

export function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : "unknown";
}
