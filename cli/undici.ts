import { createRequire } from "node:module";
import type * as Undici from "undici";

/*
 * The three parts of undici that the client needs. Loading the whole package would take a quarter
 * of the time of a command. These paths are internal, so package.json names an exact version.
 */

const load = createRequire(import.meta.url);
const Pool: typeof Undici.Pool = load("undici/lib/dispatcher/pool.js");
const request: Undici.Pool["request"] = load("undici/lib/api/api-request.js");

export const buildConnector: typeof Undici.buildConnector = load("undici/lib/core/connect.js");

export type RequestPool = Pick<Undici.Pool, "request" | "destroy">;

/** Returns a pool of connections to `origin`. It connects when it is first used. */
export function newPool(origin: string, options: Undici.Pool.Options): RequestPool {
  return Object.assign(new Pool(origin, options), { request });
}
