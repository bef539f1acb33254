import type * as Undici from "undici";
import request from "undici/lib/api/api-request.js";
import connector from "undici/lib/core/connect.js";
import Pool from "undici/lib/dispatcher/pool.js";

/*
 * The three parts of undici that the client needs. Loading the whole package would take a quarter
 * of the time of a command. These paths are internal, so package.json names an exact version. The
 * bundle leaves out HTTP/2, forms, and the experimental parser Milo.
 */

export const buildConnector: typeof Undici.buildConnector = connector;

export type RequestPool = Pick<Undici.Pool, "request" | "destroy">;

/** Returns a pool of connections to `origin`. It connects when it is first used. */
export function newPool(origin: string, options: Undici.Pool.Options): RequestPool {
  return Object.assign(new Pool(origin, { ...options, allowH2: false, useMilo: false }), {
    request,
  });
}
