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

/** How much code of a WebAssembly function runs before V8 optimizes it. */
const TIERING_BUDGET_BYTES = { usual: 13_000_000, parser: 2_000_000_000 };
/** The V8 of Node.js 26. Another may have a different budget, or print an error about the flag. */
const KNOWN_V8 = "14.6.";

/**
 * undici compiles its parser when it gets its first socket. V8 would optimize the parser after two
 * answers, and a command cannot exit until that is done. With this budget, it waits for hundreds.
 */
function withLateOptimization(connect: Undici.buildConnector.connector): typeof connect {
  if (!process.versions.v8.startsWith(KNOWN_V8)) return connect;
  const { setFlagsFromString } = process.getBuiltinModule("node:v8");
  return (options, onConnected) =>
    connect(options, (...result) => {
      setFlagsFromString(`--wasm-tiering-budget=${TIERING_BUDGET_BYTES.parser}`);
      onConnected(...result);
      // V8 rejects cached code while any flag differs.
      setFlagsFromString(`--wasm-tiering-budget=${TIERING_BUDGET_BYTES.usual}`);
    });
}

/** Returns a pool of connections to `origin`. It connects when it is first used. */
export function newPool(
  origin: string,
  options: Pick<Undici.Pool.Options, "connect" | "pipelining">,
): RequestPool {
  const { connect: given } = options;
  const connect = withLateOptimization(
    typeof given === "function" ? given : buildConnector({ ...given, allowH2: false }),
  );
  const pool = new Pool(origin, { ...options, connect, allowH2: false, useMilo: false });
  return Object.assign(pool, { request });
}
