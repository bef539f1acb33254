import { z } from "zod";
import {
  DEFAULT_TIMEOUT_MS,
  type EventPosition,
  type HeaderName,
  HEADERS,
  inputFault,
} from "../../contract/input.ts";
import type { RouteDefinition } from "../../contract/route.ts";
import type { TokenHolder } from "../../contract/access/tokens.ts";
import { keysOf } from "../../lib/collections.ts";
import { type ErrorCode, fault, OrchError } from "../../lib/errors.ts";
import type { Stamp } from "../../state/jobs/job-history.ts";
import { boundMessage } from "../../state/schemas/data-of.ts";
import type { Query, UserCommand } from "../core/request.ts";
import { METRICS_TYPE } from "../features/metrics/cluster-metrics.ts";
import type { Backend } from "./backend.ts";
import { pollUntil, within } from "../../io/waits.ts";
import { tooEarlyFault } from "../../state/feature-level.ts";

/**
 * Joins the routes of contract/ with their handlers. A handler receives parsed input and returns
 * its answer as data, so only server.ts deals with HTTP.
 */

/**
 * The API waits for the backend this much longer than the client's timeout. So the backend times
 * out first, and its error says more precisely why there is no answer.
 */
const GRACE_MS = 1_000;

/** A request as the HTTP server received it. Nothing in it has been checked. */
export interface RawCall {
  readonly params: unknown;
  readonly query: unknown;
  readonly headers: Readonly<Record<string, unknown>>;
  readonly body: unknown;
}

export type HttpResult =
  | {
      readonly kind: "whole";
      readonly status: number;
      readonly contentType: string;
      readonly text: string;
      readonly headers: Readonly<Record<string, string>>;
    }
  | HttpStream
  | HttpChannel;

/** A two-way connection between the client and a task, served as a WebSocket. */
export interface HttpChannel {
  readonly kind: "channel";
  readonly open: (
    input: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ) => AsyncIterable<Uint8Array>;
}

/** An answer of unknown length, which is sent in pieces of text. */
export interface HttpStream {
  readonly kind: "stream";
  readonly contentType: string;
  readonly headers: Readonly<Record<string, string>>;
  /** The text to send before the first piece; may be empty. */
  readonly opening: string;
  /**
   * The text to send after a pause, so that the connection stays open; null if the stream needs
   * none.
   */
  readonly keepalive: string | null;
  /**
   * Before the server sends the HTTP status, it waits up to `waitMs` for the first piece, so that
   * an early failure can become an error status. If `strict` is true, it is also a failure if no
   * piece arrives in this time.
   */
  readonly first: { readonly waitMs: number; readonly strict: boolean };
  readonly pieces: (signal: AbortSignal) => AsyncIterable<string>;
  /** Returns the last piece to send if the stream fails after the HTTP status was sent. */
  readonly broken: (error: unknown) => string;
}

/** A route of the contract together with its handler. */
export interface Route extends RouteDefinition {
  readonly id: string;
  readonly run: (
    raw: RawCall,
    context: RouteContext,
    token: TokenHolder | null,
  ) => Promise<HttpResult>;
}

/** What the server gives to every route that it runs. */
export interface RouteContext {
  readonly backend: Backend;
  /** The OpenAPI document. */
  readonly document: string;
  readonly metrics: () => Promise<string>;
}

/** A request whose parts have all been checked and parsed. */
export interface Call<P = unknown, Q = unknown, B = unknown> {
  readonly route: RouteDefinition;
  readonly params: P;
  readonly query: Q;
  readonly body: B;
  /** The raw bytes of the body; empty if the route takes none. */
  readonly bytes: Uint8Array;
  /** The idempotency key that the client sent, or a new one if it sent none. */
  readonly key: string;
  readonly ifVersion: number | null;
  readonly lastEventId: EventPosition | null;
  /** The part of a command that has the client's stamp. */
  readonly stamped: { readonly stamp?: Stamp };
  readonly cluster: Cluster;
}

/**
 * Access to the cluster for one request. All calls share the deadline of the request, and throw
 * OrchError when the cluster refuses.
 */
export interface Cluster {
  /** Null for the node's admin. The manager limits all reads and writes to the token's rights. */
  readonly token: TokenHolder | null;
  /** The milliseconds that are left of the client's timeout, at least 1. */
  left(): number;
  read(query: Query): Promise<ClusterReply>;
  write(command: UserCommand, key: string): Promise<ClusterReply>;
  readonly registries: Backend["registries"];
  readonly inspector: Backend["inspector"];
  /** See `Backend.seal`. */
  seal(name: string, content: Uint8Array): Promise<string>;
  /**
   * Transfers leadership to `node`, or to the most up-to-date voter if `node` is null. Resolves
   * when the current manager has given up its role.
   */
  transfer(node: string | null): Promise<ClusterReply>;
  finalize(): Promise<ClusterReply>;
}

export interface ClusterReply {
  readonly body: unknown;
  readonly headers: Readonly<Record<string, string>>;
}

export type Handler<C extends Call> = (
  call: C,
  context: RouteContext,
) => HttpResult | Promise<HttpResult>;

type CallOf<D extends RouteDefinition> = Call<
  z.infer<D["params"]>,
  z.infer<D["query"]>,
  z.infer<D["body"]>
>;

/** Gives each route of a table its handler. The compiler refuses a missing or unknown one. */
export function handlersOf<Table extends Record<keyof Table, RouteDefinition>>(
  table: Table,
  handlers: { readonly [Id in keyof Table & string]: Handler<CallOf<Table[Id]>> },
): readonly Route[] {
  return keysOf(table).map((id) => withHandler(id, table[id], handlers[id]));
}

/** For a request whose commands do not show that it needs level 5. Throws OrchError `too-old`. */
export function requireLevel5({ featureLevel }: Pick<Backend, "featureLevel">): void {
  if (featureLevel < 5)
    throw new OrchError(tooEarlyFault({ level: 5, place: "" }, featureLevel, null));
}

/** A handler that sends one query to the cluster and returns the answer. */
export function reads<C extends Call>(query: (call: C) => Query): Handler<C> {
  return async (call) => {
    const { body, headers } = await call.cluster.read(query(call));
    return json(body, headers);
  };
}

/** A handler that makes one change with one command. */
export function writes<C extends Call>(
  command: (...given: Parameters<Handler<C>>) => UserCommand | Promise<UserCommand>,
): Handler<C> {
  return async (call, context) => {
    const done = await call.cluster.write(await command(call, context), call.key);
    return json(done.body, { ...done.headers, "idempotency-key": call.key });
  };
}

const commonQuery = z.object({
  timeout: z.number().optional(),
  consistency: z.enum(["linearizable", "stale"]).optional(),
});

/** Input that does not match the route's schemas is refused with the fault `invalid`. */
function withHandler<D extends RouteDefinition>(
  id: string,
  route: D,
  handler: Handler<CallOf<D>>,
): Route {
  return {
    ...route,
    id,
    run: async (raw, context, token) => {
      const { stamp: given, ...headers } = headersOf(route.headers, raw.headers);
      const params = parse<D["params"]>("path", route.params, raw.params);
      const query = parse<D["query"]>("query", route.query, raw.query);
      const body = parse<D["body"]>("body", route.body, raw.body);
      const bytes = route.maxBytes === null ? NO_BYTES : bytesOf(raw);
      const common = commonQuery.parse(query);
      const timeoutMs = common.timeout ?? headers.timeoutMs ?? DEFAULT_TIMEOUT_MS;
      const stale = common.consistency === "stale";
      const cluster = clusterOf(context.backend, timeoutMs, stale, token);
      if (id === "planJob" || route.headers.includes("idempotency-key"))
        await awaitLevel(context.backend, cluster);
      const parts = { route, params, query, body, bytes, ...headers };
      const { release: _release, ...ofLevel4 } = given;
      const stamp = context.backend.featureLevel >= 5 ? given : ofLevel4;
      const stamped = Object.keys(stamp).length === 0 ? {} : { stamp };
      return handler({ ...parts, stamped, cluster }, context);
    },
  };
}

const LEVEL_POLL_MS = 20;

/** The meaning of a write or plan depends on the level: a guess would give older defaults. */
async function awaitLevel(backend: Backend, cluster: Cluster): Promise<void> {
  if (await pollUntil(() => backend.knowsFeatureLevel, cluster.left(), LEVEL_POLL_MS)) return;
  const message = "This node has not reached a manager since it started, so nothing was changed";
  throw new OrchError(fault("no-manager", message, "Try again, or ask another node."));
}

const NO_BYTES = new Uint8Array();

/**
 * Returns the raw bytes of the body. Refuses a request without a Content-Type header, because
 * Fastify passes on no body for it. So a client that sends empty content must set the header.
 */
function bytesOf({ body }: RawCall): Uint8Array {
  if (body instanceof Uint8Array) return body;
  throw new OrchError(
    fault(
      "invalid",
      "The request has no body",
      "Send the content, which may be empty, with Content-Type: application/octet-stream.",
    ),
  );
}

function parse<S extends z.ZodType>(where: string, schema: S, raw: unknown): z.infer<S> {
  const result = schema.safeParse(raw, { error: boundMessage });
  if (!result.success) throw new OrchError(inputFault(where, result.error));
  return result.data;
}

const headersSchema = z.object(HEADERS);

function headersOf(
  names: readonly HeaderName[],
  raw: Readonly<Record<string, unknown>>,
): {
  timeoutMs: number | null;
  key: string;
  ifVersion: number | null;
  lastEventId: EventPosition | null;
  stamp: Stamp;
} {
  const known = Object.fromEntries(names.map((name) => [name, raw[name]]));
  const parsed = parse("header", headersSchema, known);
  const mustBeNew = parsed["if-none-match"] !== undefined;
  if (mustBeNew && parsed["if-match"] !== undefined) {
    throw new OrchError(
      fault(
        "invalid",
        "Header: If-Match and If-None-Match cannot be used together",
        "Send only one of them.",
      ),
    );
  }
  const { "orch-commit": commit, "orch-sender": sender, "orch-flags": flags } = parsed;
  const stamp = {
    ...(commit && { commit }),
    ...(sender !== undefined && { sender }),
    ...(flags && { flags }),
    ...(parsed["orch-release"] && { release: parsed["orch-release"] }),
  };
  return {
    stamp,
    timeoutMs: parsed["orch-timeout"] ?? null,
    key: parsed["idempotency-key"] ?? crypto.randomUUID(),
    ifVersion: mustBeNew ? 0 : (parsed["if-match"] ?? null),
    lastEventId: parsed["last-event-id"] ?? null,
  };
}

/** Access to the cluster, with one deadline for all calls. */
export function clusterOf(
  backend: Backend,
  timeoutMs: number,
  stale: boolean,
  token: TokenHolder | null = null,
): Cluster {
  const caller = token && { token: token.id };
  const author = caller ?? ({ isByAdmin: true } as const);
  const deadlineMs = performance.now() + timeoutMs;
  const left = (): number => Math.max(1, Math.ceil(deadlineMs - performance.now()));
  const ask = async (
    request: Parameters<Backend["request"]>[0],
    late: ErrorCode,
    lateHint: string,
  ): Promise<ClusterReply> => {
    const waitMs = left();
    const response = await within(backend.request(request, waitMs), waitMs + GRACE_MS);
    if (response === null) {
      throw new OrchError(
        fault(late, `The cluster did not answer within ${timeoutMs} ms`, lateHint),
      );
    }
    if (response.kind === "refused") throw new OrchError(response.fault);
    const headers: Record<string, string> = {
      "orch-index": String(response.index),
      "orch-date": backend.local().date,
    };
    if (response.manager !== null) headers["orch-manager"] = response.manager;
    return { body: response.body, headers };
  };
  return {
    token,
    left,
    registries: backend.registries,
    inspector: backend.inspector,
    seal: (name, content) => backend.seal(name, content),
    read: async (query) =>
      ask(
        { kind: "read", query, stale, ...caller },
        "no-manager",
        "Try again, or read what this node knows with ?consistency=stale.",
      ),
    write: async (command, key) =>
      ask(
        { kind: "write", key, command, ...author },
        "unknown",
        "The write may have been done. Send it again with the same Idempotency-Key, so that it is not done twice.",
      ),
    finalize: async () =>
      ask({ kind: "finalize" }, "no-manager", "Try again. It is safe to repeat."),
    transfer: async (node) =>
      ask(
        { kind: "transfer", node },
        "no-manager",
        "`orch cluster status` shows which node is the manager.",
      ),
  };
}

/** Builds an answer with a JSON body. */
export function json(
  body: unknown,
  headers: Readonly<Record<string, string>> = {},
  status = 200,
): HttpResult {
  return {
    kind: "whole",
    status,
    contentType: "application/json; charset=utf-8",
    text: JSON.stringify(body),
    headers,
  };
}

/** Builds an answer in the text format of Prometheus. */
export function metricsAnswer(text: string): HttpResult {
  return { kind: "whole", status: 200, contentType: METRICS_TYPE, text, headers: {} };
}
