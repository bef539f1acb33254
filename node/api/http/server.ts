import { dirname, join } from "node:path";
import type { Socket } from "node:net";
import type { ServerResponse } from "node:http";
import { once } from "node:events";
import Fastify from "fastify";
import type { FastifyError, FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import { assert } from "../../../lib/assert.ts";
import { ERRORS, fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { Fault } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import type { ApiTls } from "../../features/api-tls/api-tls.ts";
import type { Backend } from "../backend.ts";
import type { HttpResult, RouteContext, Route, HttpStream } from "../call.ts";
import { type Bearer, Gate, type Listener } from "./gate.ts";
import { tokenCheck } from "./guard.ts";
import { watchToken, whileValid } from "./while-valid.ts";
import { onlyJson } from "./json-body.ts";
import { listenOnTcp, refuseForeign } from "../listen.ts";
import { metricsText, processSamples } from "./metrics.ts";
import type { ApiCounters } from "./metrics.ts";
import { openapiDocument } from "./openapi.ts";
import { ROUTES } from "../routes/all.ts";
import { listenOnSocket } from "../socket.ts";
import { begin, send } from "../routes/streams.ts";
import { TlsEntrances } from "../tls/entrances.ts";
import { answerChannel, isWebSocket } from "./websocket.ts";
import type { AdminToken } from "../../features/secrets/admin-token.ts";
import { routeUpgrades } from "../../../io/upgrades.ts";
import { VERSION_HEADER } from "../../../contract/version.ts";

/** The HTTP server of a node. It has the same routes on its socket, loopback and TLS. */

/** A job may bring 2 MB of files, which are a third longer in base64. */
const MAX_BODY_BYTES = 4 * 1024 * 1024;
/**
 * How many connections each listener accepts at the same time. There is a limit because every
 * connection needs a file descriptor.
 */
const MAX_CONNECTIONS = 1_024;
/** How many requests may wait for the cluster at the same time, in one `Load`. */
const MAX_WAITING = 512;
/** How many streams may be open at the same time, in one `Load`. */
const MAX_STREAMS = 128;
/**
 * How many channels may be open at the same time, in one `Load`. Each connection to a forwarded
 * port needs one.
 */
const MAX_CHANNELS = 256;
/**
 * How long a client may take to send its headers. This is short, because the client is on the same
 * machine.
 */
const HEADERS_TIMEOUT_MS = 5_000;
/** How long a client may take to send a whole request, including its body. */
const REQUEST_TIMEOUT_MS = 30_000;
const CHECK_INTERVAL_MS = 1_000;
const IDLE_TIMEOUT_MS = 60_000;
/** A client that reads nothing for this long is disconnected. */
const STALL_MS = 60_000;
const KEEPALIVE_MS = 15_000;
/** How long `close` waits for open requests. */
const CLOSE_MS = 3_000;
/** The longest path parameter. The escaped name of a slot, `<job>.<service>.<n>`, fits in it. */
const MAX_PARAM_CHARACTERS = 512;

export interface ApiOptions {
  readonly backend: Backend & { readonly apiTls: ApiTls };
  /** The path of the unix socket, which is in the data folder beside admin.token. */
  readonly socketPath: string;
  /** The loopback address to listen on, where port 0 means any free port; null for no TCP. */
  readonly tcp: { readonly host: string; readonly port: number } | null;
  readonly adminToken: Pick<AdminToken, "value" | "replaced">;
  readonly orchVersion: string;
}

export interface Api {
  readonly addresses: {
    readonly socketPath: string;
    readonly url: string | null;
    readonly tlsUrl: string | null;
  };
  readonly counters: Readonly<ApiCounters>;
  /** Ends streams, waits briefly for open requests, closes the listeners and removes the socket. */
  close(): Promise<void>;
}

/** What is open for one kind of callers. */
interface Load {
  waiting: number;
  streams: number;
  channels: number;
}

/** The state that the socket and loopback share. Callers over TLS have loads of their own. */
interface Shared {
  readonly version: string;
  readonly context: RouteContext;
  readonly counters: ApiCounters;
  readonly closing: AbortController;
  readonly gate: Gate;
  readonly adminToken: ApiOptions["adminToken"];
  /** For a request with the admin token: aborts when that token is replaced. */
  readonly ends: WeakMap<FastifyRequest, AbortSignal>;
  /** The callers of the requests that have a token. `refused` aborts when it is no longer valid. */
  readonly bearers: WeakMap<FastifyRequest, Bearer & { readonly refused: AbortSignal }>;
  /** Tokens count apart, so that the visitors of the published page cannot shut out an admin. */
  readonly loads: { readonly admin: Load; readonly tokens: Load };
}

function newLoads(): Shared["loads"] {
  const idle = { waiting: 0, streams: 0, channels: 0 };
  return { admin: { ...idle }, tokens: { ...idle } };
}

/** The routes by their method and their path in the syntax of Fastify. */
const ROUTE_AT = new Map(ROUTES.map((route) => [`${route.method} ${urlOf(route)}`, route]));

/**
 * Starts the API. Throws OrchError `invalid` if the address is not a loopback address,
 * `port-in-use`, `data-in-use` if another node listens on the socket, or `data-unwritable` if the
 * socket cannot be created.
 */
export async function startApi(options: ApiOptions): Promise<Api> {
  const { backend, socketPath, tcp, adminToken, orchVersion } = options;
  assert(adminToken.value.length > 0, "an empty token would let everyone in");
  if (tcp !== null) refuseForeign(tcp.host);
  const counters: ApiCounters = { requests: 0, refused: 0, tooLarge: 0, unauthorized: 0 };
  let document: string | undefined;
  const file = join(dirname(socketPath), "admin.token");
  const check = (sent?: string): Fault | null =>
    tokenCheck(adminToken.value, file, socketPath)(sent);
  const shared: Shared = {
    version: orchVersion,
    context: {
      backend,
      get document() {
        return (document ??= JSON.stringify(openapiDocument(ROUTES, orchVersion)));
      },
      metrics: () =>
        metricsText(
          backend.local(),
          backend.counters(),
          counters,
          backend.histograms(),
          processSamples(),
        ),
    },
    counters,
    closing: new AbortController(),
    adminToken,
    ends: new WeakMap(),
    gate: new Gate(backend, check),
    bearers: new WeakMap(),
    loads: newLoads(),
  };
  const local = buildServer(shared, "socket");
  const remote = tcp === null ? null : buildServer(shared, "loopback");
  const secure: Shared = { ...shared, loads: newLoads() };
  const entrances = new TlsEntrances(backend.apiTls, {
    build: (prepare) => buildServer(secure, "tls", prepare),
    onRefused: () => {
      counters.refused++;
    },
  });
  entrances.offerOn(local.server, "socket");
  if (remote !== null) entrances.offerOn(remote.server, "loopback");
  await Promise.all([local.ready(), remote?.ready()]);
  const release = await listenOnSocket(local.server, socketPath);
  const servers = remote === null ? [local] : [local, remote];
  let closed: Promise<void> | null = null;
  const close = async (): Promise<void> => {
    closed ??= closeAll([shared, secure], servers, release, entrances);
    return closed;
  };
  try {
    const url = remote === null || tcp === null ? null : await listenOnTcp(remote, tcp);
    return { addresses: { socketPath, url, tlsUrl: await entrances.listen() }, counters, close };
  } catch (error) {
    await close();
    throw error;
  }
}

/** Builds the server of a listener. It checks each caller before it reads the body. */
function buildServer(
  shared: Shared,
  listener: Listener,
  prepare?: (app: FastifyInstance) => void,
): FastifyInstance {
  const app = Fastify({
    bodyLimit: MAX_BODY_BYTES,
    requestTimeout: REQUEST_TIMEOUT_MS,
    keepAliveTimeout: IDLE_TIMEOUT_MS,
    exposeHeadRoutes: false,
    // The routes check their input with zod. Fastify would load its own compilers all the same.
    schemaController: {
      compilersFactory: { buildValidator: noSchemas, buildSerializer: noSchemas },
    },
    routerOptions: { maxParamLength: MAX_PARAM_CHARACTERS },
    http: {
      headersTimeout: HEADERS_TIMEOUT_MS,
      connectionsCheckingInterval: CHECK_INTERVAL_MS,
      shouldUpgradeCallback: isWebSocket,
    },
    clientErrorHandler: (error, socket) => refuseConnection(shared.counters, error, socket),
    frameworkErrors: (error, _request, reply) => {
      shared.counters.requests++;
      refuse(shared.counters, reply, frameworkFault(error));
    },
  });
  app.server.maxConnections = MAX_CONNECTIONS;
  routeUpgrades(app);
  onlyJson(app);
  prepare?.(app);
  app.addHook("onRequest", async (request, reply) => {
    shared.counters.requests++;
    reply.headers({ "cache-control": "no-store", "x-content-type-options": "nosniff" });
    const { replaced } = shared.adminToken;
    const bearer = await shared.gate.admit(listener, routeOf(request), request.headers);
    reply.header(VERSION_HEADER, shared.version);
    if (bearer !== null)
      shared.bearers.set(request, { ...bearer, refused: watchToken(bearer, reply.raw) });
    else if (listener === "loopback") shared.ends.set(request, replaced);
  });
  app.setErrorHandler((error: FastifyError, request, reply) => {
    refuse(shared.counters, reply, frameworkFault(error, routeOf(request)?.maxBytes));
  });
  app.setNotFoundHandler((request, reply) => refuse(shared.counters, reply, noRoute(request)));
  for (const route of ROUTES) {
    if (route.maxBytes === null) serve(app, route, shared);
    else serveBytes(app, route, route.maxBytes, shared);
  }
  return app;
}

function noSchemas(): never {
  throw new Error("A route has a schema of Fastify, but orch checks input with zod");
}

/**
 * Adds a route whose body is raw bytes. It accepts no other content type, and no other route
 * accepts raw bytes.
 */
function serveBytes(app: FastifyInstance, route: Route, maxBytes: number, shared: Shared): void {
  void app.register(async (scope) => {
    scope.removeAllContentTypeParsers();
    scope.addContentTypeParser(
      "application/octet-stream",
      { parseAs: "buffer", bodyLimit: maxBytes },
      (_request, body, done) => done(null, body),
    );
    serve(scope, route, shared);
  });
}

function serve(app: FastifyInstance, route: Route, shared: Shared): void {
  app.route({
    method: route.method,
    url: urlOf(route),
    handler: async (request, reply) => {
      const bearer = shared.bearers.get(request);
      const load = bearer === undefined ? shared.loads.admin : shared.loads.tokens;
      if (load.waiting >= MAX_WAITING) throw overloaded("requests", MAX_WAITING);
      load.waiting++;
      let answer: HttpResult;
      try {
        // The body may have taken long, and not every handler shows the token to the manager.
        bearer?.refused.throwIfAborted();
        answer = await route.run(request, shared.context, bearer?.holder ?? null);
        if (bearer !== undefined) answer = whileValid(answer, bearer.refused);
      } finally {
        load.waiting--;
      }
      if (answer.kind === "stream") return answerStream(answer, reply, shared, load);
      if (answer.kind === "channel") {
        if (load.channels >= MAX_CHANNELS) throw overloaded("channels", MAX_CHANNELS);
        load.channels++;
        return answerChannel(answer, request, reply, endOf(request, shared)).finally(() => {
          load.channels--;
        });
      }
      reply.raw.setTimeout(STALL_MS);
      return reply
        .code(answer.status)
        .headers(answer.headers)
        .type(answer.contentType)
        .send(answer.text);
    },
  });
}

/** Aborts when a stream or channel must end. */
function endOf(request: FastifyRequest, { closing, ends }: Shared): AbortSignal {
  const replaced = ends.get(request);
  return replaced === undefined ? closing.signal : AbortSignal.any([closing.signal, replaced]);
}

/** Converts the route's path to the syntax of Fastify. */
function urlOf(route: Route): string {
  return route.path.replaceAll(/\{(\w+)\}/g, ":$1");
}

function overloaded(what: string, limit: number): OrchError {
  return new OrchError(
    fault(
      "overloaded",
      `This node already serves ${limit} ${what}, which is its limit`,
      "Try again in a moment, or use another node.",
      { limit },
    ),
  );
}

async function answerStream(
  stream: HttpStream,
  reply: FastifyReply,
  shared: Shared,
  load: Load,
): Promise<void> {
  if (load.streams >= MAX_STREAMS) throw overloaded("streams", MAX_STREAMS);
  const { raw } = reply;
  const gone = new AbortController();
  const signal = AbortSignal.any([gone.signal, endOf(reply.request, shared)]);
  raw.once("close", () => gone.abort());
  if (raw.destroyed) gone.abort();
  load.streams++;
  try {
    const begun = await begin(stream, signal);
    // From here on, this code writes the response itself, because Fastify would buffer the pieces.
    reply.hijack();
    raw.writeHead(200, {
      ...headersOf(reply),
      ...stream.headers,
      "content-type": stream.contentType,
    });
    raw.flushHeaders();
    signal.addEventListener("abort", () => raw.end(), { once: true });
    if (signal.aborted) raw.end();
    const bounds = { keepaliveMs: KEEPALIVE_MS, stallMs: STALL_MS };
    const end = await send(stream, begun, sinkOf(raw), bounds, signal);
    if (end === "stalled") raw.destroy();
    else raw.end();
  } finally {
    load.streams--;
    gone.abort();
  }
}

/** The headers that the server's hooks have set. */
function headersOf(reply: FastifyReply): Record<string, string> {
  return Object.fromEntries(
    Object.entries(reply.getHeaders()).map(([name, value]) => [name, String(value)]),
  );
}

function sinkOf(raw: ServerResponse): {
  write(text: string): boolean;
  drained(signal: AbortSignal): Promise<void>;
} {
  return {
    write: (text) => raw.writableEnded || raw.write(text),
    drained: async (signal) => {
      await once(raw, "drain", { signal });
    },
  };
}

function routeOf({ method, routeOptions: { url } }: FastifyRequest): Route | undefined {
  return ROUTE_AT.get(`${method} ${url}`);
}

/** The fault for an error that a route, a hook or the framework threw. */
function frameworkFault(error: FastifyError | Error, maxBytes: number | null = null): Fault {
  if (error instanceof OrchError) return error.fault;
  const code = "code" in error ? error.code : "";
  switch (code) {
    case "FST_ERR_CTP_BODY_TOO_LARGE":
      return fault(
        "too-large",
        `The body is larger than ${maxBytes ?? MAX_BODY_BYTES} bytes`,
        maxBytes === null
          ? "Split the job into several jobs."
          : "Put large files into a volume or an image.",
        { limitBytes: maxBytes ?? MAX_BODY_BYTES },
      );
    case "FST_ERR_CTP_INVALID_MEDIA_TYPE":
      return fault(
        "invalid",
        maxBytes === null ? "The body was not sent as JSON" : "The body was not sent as raw bytes",
        `Send the body with Content-Type: application/${maxBytes === null ? "json" : "octet-stream"}.`,
      );
    case "FST_ERR_CTP_EMPTY_JSON_BODY":
      return fault("invalid", "The body is empty", "Send JSON, or leave out Content-Type.");
    case "FST_ERR_CTP_INVALID_JSON_BODY":
      return fault("invalid", "The body is not valid JSON", "");
    case "FST_ERR_CTP_INVALID_CONTENT_LENGTH":
      return fault("invalid", "The body does not match its Content-Length", "");
    case "FST_ERR_BAD_URL":
    case "FST_ERR_MAX_PARAM_LENGTH":
      return fault(
        "invalid",
        `The URL is not valid: ${error.message}`,
        "Check that special characters in the URL are escaped.",
      );
    default:
      break;
  }
  const status = "statusCode" in error ? error.statusCode : null;
  if (typeof status === "number" && status >= 400 && status < 500) {
    return fault(
      "invalid",
      error.message,
      "GET /v1/openapi.json describes the input of each route.",
    );
  }
  return reported(error);
}

/** The fault for a bug. The stack trace goes only into the node's log, not to the client. */
function reported(error: Error): Fault {
  process.stderr.write(`api: ${error.stack ?? error.message}\n`);
  const { code, message, hint } = faultOf(error);
  return fault(code, message, hint);
}

function noRoute(request: FastifyRequest): Fault {
  const path = request.url.split("?", 1)[0] ?? "";
  const methods = ROUTES.filter((route) => pathPattern(route.path).test(path)).map(
    (route) => route.method,
  );
  const known = methods.length === 0 ? "" : `This path supports ${listInWords(methods)}. `;
  return fault(
    "not-found",
    `There is no route ${request.method} ${path.slice(0, 200)}`,
    `${known}GET /v1/openapi.json lists all routes.`,
  );
}

function pathPattern(path: string): RegExp {
  return new RegExp(`^${path.replaceAll(/\{\w+\}/g, "[^/]+")}$`);
}

function refuse(counters: ApiCounters, reply: FastifyReply, reason: Fault): void {
  count(counters, reason);
  if (reason.code === "unauthorized") reply.header("www-authenticate", "Bearer");
  if (isTransient(reason)) reply.header("retry-after", "1");
  void reply
    .code(ERRORS[reason.code].status)
    .type("application/json; charset=utf-8")
    .send(JSON.stringify(reason));
}

/**
 * Whether the answer gets a Retry-After header. The fault `unknown` gets none, because the client
 * should retry the write at once to learn its outcome.
 */
function isTransient({ code }: Fault): boolean {
  return code === "no-manager" || code === "overloaded" || code === "unreachable";
}

function count(counters: ApiCounters, { code }: Fault): void {
  counters.refused++;
  if (code === "too-large") counters.tooLarge++;
  if (code === "unauthorized" || code === "forbidden") counters.unauthorized++;
}

/**
 * Answers a client whose data is not a complete HTTP request. Writes the answer directly to the
 * socket, because Fastify cannot reply to such data.
 */
function refuseConnection(
  counters: ApiCounters,
  error: Error & { code?: string },
  socket: Socket,
): void {
  if (error.code === "ECONNRESET" || !socket.writable) {
    socket.destroy();
    return;
  }
  counters.requests++;
  const reason =
    error.code === "HPE_HEADER_OVERFLOW"
      ? fault("too-large", "The headers are too large", "Send fewer or shorter headers.")
      : error.code === "ERR_HTTP_REQUEST_TIMEOUT"
        ? fault("invalid", "The request did not arrive in time", "")
        : fault("invalid", "This is not an HTTP request", "");
  count(counters, reason);
  const body = JSON.stringify(reason);
  const { status } = ERRORS[reason.code];
  socket.end(
    `HTTP/1.1 ${status} ${status === 413 ? "Content Too Large" : "Bad Request"}\r\nContent-Type: application/json; charset=utf-8\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`,
  );
  // A client that does not read the answer is disconnected.
  socket.setTimeout(CHECK_INTERVAL_MS, () => socket.destroy());
}

async function closeAll(
  all: readonly Shared[],
  servers: readonly FastifyInstance[],
  release: () => Promise<void>,
  entrances: TlsEntrances,
): Promise<void> {
  for (const { closing } of all) closing.abort();
  const untilMs = performance.now() + CLOSE_MS;
  await release();
  const loads = all.flatMap((shared) => Object.values(shared.loads));
  while (
    loads.some(({ waiting, streams }) => waiting + streams > 0) &&
    performance.now() < untilMs
  ) {
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  await entrances.close();
  await Promise.all(
    servers.map(async (app) => {
      app.server.close();
      app.server.closeAllConnections();
      await app.close();
    }),
  );
}
