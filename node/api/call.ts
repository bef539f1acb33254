import { z } from "zod";
import { fault, OrchError } from "../../lib/errors.ts";
import type { ErrorCode } from "../../lib/errors.ts";
import { boundMessage } from "../../state/schemas/data.ts";
import type { Query, UserCommand } from "../core/request.ts";
import type { Backend } from "./backend.ts";
import { DEFAULT_TIMEOUT_MS, HEADERS, inputFault } from "../../contract/input.ts";
import type { EventPosition, HeaderName } from "../../contract/input.ts";

/**
 * Defines what a route of the API is. A route receives parsed input and returns its answer as data,
 * so only server.ts deals with HTTP.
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

/** How the OpenAPI document describes an answer. `shape` is a key of `SHAPES`. */
export type ResultShape =
  | { readonly kind: "one"; readonly shape: string }
  | { readonly kind: "list"; readonly shape: string }
  | { readonly kind: "lines"; readonly shape: string }
  | { readonly kind: "events"; readonly shape: string }
  /** A WebSocket. `shape` is that of the first message. */
  | { readonly kind: "channel"; readonly shape: string }
  | { readonly kind: "text" }
  | { readonly kind: "document" };

/** One route. Its path is written as in OpenAPI: `/v1/jobs/{name}`. */
export interface Route {
  readonly id: string;
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  readonly path: string;
  readonly summary: string;
  /** Whether clients on TCP can use the route without a token. */
  readonly open: boolean;
  readonly params: z.ZodObject;
  readonly query: z.ZodObject;
  readonly headers: readonly HeaderName[];
  /** The schema of the JSON body; null if the route takes none. */
  readonly body: z.ZodType | null;
  /** The size limit of the body if the route takes raw bytes; null for all other routes. */
  readonly maxBytes: number | null;
  readonly answer: ResultShape;
  /** The error codes that this route can return, besides those that every route can return. */
  readonly faults: readonly ErrorCode[];
  readonly run: (raw: RawCall, context: RouteContext) => Promise<HttpResult>;
}

/** What the server gives to every route that it runs. */
export interface RouteContext {
  readonly backend: Backend;
  /** The OpenAPI document. */
  readonly document: string;
  readonly metrics: () => string;
}

/** A request whose parts have all been checked and parsed. */
export interface Call<P, Q, B> {
  readonly params: P;
  readonly query: Q;
  readonly body: B;
  /** The raw bytes of the body; empty if the route takes none. */
  readonly bytes: Uint8Array;
  /** The idempotency key that the client sent, or a new one if it sent none. */
  readonly key: string;
  readonly ifVersion: number | null;
  readonly lastEventId: EventPosition | null;
  readonly cluster: Cluster;
}

/**
 * Access to the cluster for one request. All calls share the deadline of the request, and throw
 * OrchError when the cluster refuses.
 */
export interface Cluster {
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

/** The schema for routes that take no body. A body that a client sends anyway is ignored. */
export const NO_BODY: z.ZodType<null> = z.unknown().transform(() => null);

interface Definition<
  P extends z.ZodObject,
  Q extends z.ZodObject,
  B extends z.ZodType,
> extends Omit<Route, "open" | "params" | "query" | "body" | "maxBytes" | "headers" | "run"> {
  readonly open?: true;
  readonly maxBytes?: number;
  readonly params: P;
  readonly query: Q;
  readonly headers: readonly HeaderName[];
  readonly body: B;
  readonly run: (
    call: Call<z.infer<P>, z.infer<Q>, z.infer<B>>,
    context: RouteContext,
  ) => HttpResult | Promise<HttpResult>;
}

const commonQuery = z.object({
  timeout: z.number().optional(),
  consistency: z.enum(["linearizable", "stale"]).optional(),
});

/**
 * Builds a route. Its `run` receives input that the route's schemas have parsed. Input that does
 * not match them is refused with the fault `invalid`.
 */
export function route<P extends z.ZodObject, Q extends z.ZodObject, B extends z.ZodType>(
  definition: Definition<P, Q, B>,
): Route {
  return {
    ...definition,
    open: definition.open ?? false,
    body: definition.body === NO_BODY ? null : definition.body,
    maxBytes: definition.maxBytes ?? null,
    run: async (raw, context) => {
      const headers = headersOf(definition.headers, raw.headers);
      const params = parse("path", definition.params, raw.params);
      const query = parse("query", definition.query, raw.query);
      const body = parse("body", definition.body, raw.body);
      const bytes = definition.maxBytes === undefined ? NO_BYTES : bytesOf(raw);
      const common = commonQuery.parse(query);
      const timeoutMs = common.timeout ?? headers.timeoutMs ?? DEFAULT_TIMEOUT_MS;
      const stale = common.consistency === "stale";
      const cluster = clusterOf(context.backend, timeoutMs, stale);
      return definition.run({ params, query, body, bytes, ...headers, cluster }, context);
    },
  };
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
  return {
    timeoutMs: parsed["orch-timeout"] ?? null,
    key: parsed["idempotency-key"] ?? crypto.randomUUID(),
    ifVersion: mustBeNew ? 0 : (parsed["if-match"] ?? null),
    lastEventId: parsed["last-event-id"] ?? null,
  };
}

/** Access to the cluster, with one deadline for all calls. */
export function clusterOf(backend: Backend, timeoutMs: number, stale: boolean): Cluster {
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
    left,
    registries: backend.registries,
    inspector: backend.inspector,
    seal: (name, content) => backend.seal(name, content),
    read: async (query) =>
      ask(
        { kind: "read", query, stale },
        "no-manager",
        "Try again, or read what this node knows with ?consistency=stale.",
      ),
    write: async (command, key) =>
      ask(
        { kind: "write", key, command },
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

/** Returns the value of the promise, or null if it takes longer than `limitMs`. */
export async function within<T>(promise: Promise<T>, limitMs: number): Promise<T | null> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<null>((resolve) => {
    timer = setTimeout(() => resolve(null), limitMs);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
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
