import { z } from "zod";
import type { ErrorCode } from "../../../lib/errors.ts";
import { withOldFields } from "../../../lib/old-names.ts";
import type { Query, UserCommand } from "../../core/request.ts";
import type { ResultShape, Call, ClusterReply, HttpResult, Route } from "../call.ts";
import { json, NO_BODY, route } from "../call.ts";
import type { HeaderName } from "../../../contract/input.ts";
import { QUERY } from "../../../contract/input.ts";

/**
 * Builders for routes that only pass on one query or one command to the cluster, and the schemas
 * that these routes share.
 */

export const NO_PARAMS = z.strictObject({});
export const READ_QUERY = z.strictObject({
  timeout: QUERY.timeout,
  consistency: QUERY.consistency,
});
export const WRITE_QUERY = z.strictObject({ timeout: QUERY.timeout });
/**
 * A name or id by which a client refers to a job, a node or another object. The object may not
 * exist.
 */
export const NAME_SCHEMA: z.ZodString = z.string().min(1).max(256);
/** The body of a write that needs no data: a client may leave it out or send `{}`. */
export const EMPTY_BODY = z.strictObject({}).nullish();

interface ReadDefinition<P extends z.ZodObject> {
  readonly id: string;
  readonly path: string;
  readonly summary: string;
  readonly params: P;
  readonly answer: ResultShape;
  readonly query: (params: z.infer<P>) => Query;
}

/** Builds a GET route that sends one query to the cluster and returns the answer. */
export function readRoute<P extends z.ZodObject>(definition: ReadDefinition<P>): Route {
  const { id, path, summary, params, answer, query } = definition;
  const namesOne = Object.keys(params.shape).length > 0;
  return route({
    id,
    method: "GET",
    path,
    summary,
    params,
    answer,
    query: READ_QUERY,
    headers: ["orch-timeout"],
    body: NO_BODY,
    faults: namesOne ? ["not-found", "no-manager"] : ["no-manager"],
    run: async (call) => {
      const { body, headers } = await call.cluster.read(query(call.params));
      return json("shape" in answer ? withOldFields(answer.shape, body) : body, headers);
    },
  });
}

interface WriteDefinition<P extends z.ZodObject, Q extends z.ZodObject, B extends z.ZodType> {
  readonly id: string;
  readonly method: "PUT" | "POST" | "DELETE";
  readonly path: string;
  readonly summary: string;
  readonly params: P;
  readonly query: Q;
  /** The headers that this route takes in addition to the timeout and the idempotency key. */
  readonly headers?: readonly HeaderName[];
  readonly body: B;
  /** This route's error codes, in addition to the codes that every write can return. */
  readonly faults: readonly ErrorCode[];
  readonly command: (
    call: Call<z.infer<P>, z.infer<Q>, z.infer<B>>,
  ) => UserCommand | Promise<UserCommand>;
}

/** Builds a route that makes one change with one command. */
export function writeRoute<P extends z.ZodObject, Q extends z.ZodObject, B extends z.ZodType>(
  definition: WriteDefinition<P, Q, B>,
): Route {
  const { command, headers = [], faults, ...rest } = definition;
  return route({
    ...rest,
    headers: ["orch-timeout", "idempotency-key", ...headers],
    answer: { kind: "one", shape: "Write" },
    faults: [...faults, "no-manager", "unknown"],
    run: async (call) => {
      const done = await call.cluster.write(await command(call), call.key);
      return json(done.body, { ...done.headers, "idempotency-key": call.key });
    },
  });
}

/** Passes on the cluster's answer unchanged. */
export function forwarded({ body, headers }: ClusterReply): HttpResult {
  return json(body, headers);
}
