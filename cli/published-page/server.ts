import { randomBytes } from "node:crypto";
import cookies from "@fastify/cookie";
import csrf from "@fastify/csrf-protection";
import rateLimit, { normalizeIP } from "@fastify/rate-limit";
import Fastify, { type FastifyInstance, type FastifyRequest } from "fastify";
import { WebSocketServer } from "ws";
import type { LoginView, PageServerSettings } from "../../contract/page.ts";
import { parseApiToken } from "../../io/api-token.ts";
import { routeUpgrades, upgrades } from "../../io/upgrades.ts";
import { ERRORS, type Fault, fault, faultOf, messageOf, OrchError } from "../../lib/errors.ts";
import { isRecord } from "../boundary.ts";
import type { PageFiles } from "../ui/files.ts";
import { HEADERS, MAX_REQUEST_BYTES } from "../ui/server.ts";
import { hasEnded, LOGIN_S, openLogin, sealLogin } from "./login.ts";
import { Viewers } from "./viewers.ts";

/* The HTTP side of the published page. Only this node's proxy reaches it. See decision 0138. */

/** A sibling domain cannot set a cookie whose name has this prefix. */
const LOGIN_COOKIE = "__Host-orch-login";
const CSRF_COOKIE = "__Host-orch-csrf";
const COOKIE = { path: "/", secure: true, httpOnly: true, sameSite: "strict" } as const;
/** For each address and minute. docs/reference/monitoring.md states them. */
export const PER_MINUTE = { requests: 1_200, failedLogins: 10 } as const;
/** So many unproven tokens may wait for the manager, which leaves the API room for its clients. */
const MAX_CHECKS = 16;
const REQUEST_MS = 10_000;
const FOREIGN = fault("forbidden", "Another site has sent this request", "Open the page itself.");
const NO_CSRF = fault(
  "forbidden",
  "The cookie of this form is missing or out of date",
  "Allow cookies for this site, and load the page again.",
);
const NO_LOGIN = fault("unauthorized", "Nobody is logged in", "Log in with a token.");

export async function pageServer(
  settings: PageServerSettings,
  files: PageFiles,
): Promise<FastifyInstance> {
  const app = Fastify({
    bodyLimit: 1_024,
    requestTimeout: REQUEST_MS,
    // The proxy lets 30 kB of headers pass, and the cookies of sibling domains may fill them.
    http: { maxHeaderSize: 48 << 10, connectionsCheckingInterval: REQUEST_MS },
    // The bundle lacks Fastify's own compilers.
    schemaController: { compilersFactory: { buildValidator: none, buildSerializer: none } },
  });
  routeUpgrades(app);
  app.setErrorHandler((error, _request, reply) => {
    const { code, message, hint } = refusalOf(error);
    return reply.code(ERRORS[code].status).send(fault(code, message, hint));
  });
  app.addHook("onRequest", async (request, reply) => {
    reply.headers({ ...HEADERS, "strict-transport-security": "max-age=2592000" });
    if (isForeign(request)) throw new OrchError(FOREIGN);
  });
  await app.register(cookies);
  await app.register(csrf, { cookieKey: CSRF_COOKIE, cookieOpts: COOKIE });
  await app.register(rateLimit, {
    max: PER_MINUTE.requests,
    keyGenerator: ({ headers }) => normalizeIP(String(headers["x-real-ip"])),
    errorResponseBuilder: (_request, { ttl }) => tooMany("requests", ttl),
  });
  for (const [name, { type, bytes }] of files)
    app.get(name === "index.html" ? "/" : `/${name}`, (_request, reply) =>
      reply.type(type).send(bytes),
    );
  const [viewers, key] = [new Viewers(settings), Buffer.from(settings.key, "base64url")];
  addLogin(app, viewers, key);
  addLive(app, viewers, key);
  return app;
}

/** Sibling domains are the same site, so SameSite does not keep their requests away. */
function isForeign({ method, url, headers }: FastifyRequest): boolean {
  const { origin, host, upgrade, "sec-fetch-site": site = "none" } = headers;
  if (origin !== undefined) return origin !== `https://${host}`;
  if ((method !== "GET" && method !== "HEAD") || upgrade !== undefined) return true;
  const isLink = /^\/(\?|$)/.test(url) && headers["sec-fetch-dest"] === "document";
  return site !== "same-origin" && site !== "none" && !isLink;
}

function addLogin(app: FastifyInstance, viewers: Viewers, key: Uint8Array): void {
  const attempts = app.createRateLimit({ max: PER_MINUTE.failedLogins });
  const guarded = { onRequest: app.csrfProtection.bind(app) };
  let checks = 0;
  app.get("/login", async (request, reply): Promise<LoginView> => {
    const login = await openLogin(request.cookies[LOGIN_COOKIE], key);
    const found = login && (await viewers.identify(login.token).catch(faultOf));
    const csrfToken = reply.generateCsrf();
    if (found !== null && "code" in found) {
      if (found.code !== "unauthorized") throw new OrchError(found);
      return { csrfToken, holder: null, fault: found };
    }
    if (login === null || found === null || hasEnded(login, found))
      return { csrfToken, holder: null, fault: null };
    viewers.requireRoom(found);
    return { csrfToken, holder: found, fault: null };
  });
  app.post("/login", guarded, async (request, reply) => {
    if (checks >= MAX_CHECKS)
      throw new OrchError(fault("overloaded", "Too many people log in at once", "Try again."));
    const sent = isRecord(request.body) && request.body["token"];
    // A mail may have added line breaks and quotes.
    const token = typeof sent === "string" ? sent.replaceAll(/[^\w-]/g, "") : "";
    // A mistyped token costs the manager nothing, so it must not lock out a whole office.
    const parsed = parseApiToken(token);
    if ("code" in parsed) throw new OrchError(parsed);
    const attempt = await attempts(request);
    if (!attempt.isAllowed && attempt.isExceeded) throw tooMany("failed logins", attempt.ttl);
    checks += 1;
    await viewers.identify(token).finally(() => (checks -= 1));
    await attempts(request, { refund: true });
    const id = randomBytes(12).toString("base64url");
    const sealed = await sealLogin({ id, token, untilMs: Date.now() + LOGIN_S * 1_000 }, key);
    return reply.setCookie(LOGIN_COOKIE, sealed, { ...COOKIE, maxAge: LOGIN_S }).send({});
  });
  app.post("/logout", guarded, async (request, reply) => {
    const login = await openLogin(request.cookies[LOGIN_COOKIE], key);
    // Whoever uses this browser next must not be logged in, even if the cluster has no manager.
    reply.clearCookie(LOGIN_COOKIE, COOKIE);
    if (login !== null) await viewers.logOut(login);
    return reply.send({});
  });
}

function addLive(app: FastifyInstance, viewers: Viewers, key: Uint8Array): void {
  const sockets = new WebSocketServer({ noServer: true, maxPayload: MAX_REQUEST_BYTES });
  app.get("/live", async (request, reply) => {
    const login = await openLogin(request.cookies[LOGIN_COOKIE], key);
    const upgrade = upgrades.get(request.raw);
    if (login === null || upgrade === undefined) throw new OrchError(NO_LOGIN);
    const holder = await viewers.identify(login.token);
    if (hasEnded(login, holder)) throw new OrchError(NO_LOGIN);
    viewers.requireRoom(holder);
    reply.hijack();
    const { socket, head } = upgrade;
    sockets.handleUpgrade(request.raw, socket, head, (tab) => viewers.serve(tab, login, holder));
  });
}

function tooMany(what: string, waitMs: number): OrchError {
  const hint = `Try again in ${Math.ceil(waitMs / 1_000)} s.`;
  return new OrchError(fault("overloaded", `There were too many ${what} from your address`, hint));
}

/** Fastify and its plugins throw errors with a status. */
function refusalOf(error: unknown): Fault {
  const status = isRecord(error) ? Number(error["statusCode"]) : NaN;
  if (!(status < 500)) return faultOf(error);
  return status === 403 ? NO_CSRF : fault("invalid", messageOf(error), "Load the page again.");
}

function none(): never {
  throw new Error("The routes of the page have no schemas");
}
