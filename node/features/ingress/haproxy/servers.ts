import { createHash } from "node:crypto";
import { routeAt, targetOf } from "../../../../state/ingress/route-at.ts";
import {
  type Protocol,
  protocolOf,
  PROTOCOLS,
  type Route,
} from "../../../../state/ingress/routes.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";

/*
 * Tasks are servers of HAProxy. It can add servers while it runs, but no backend. So it starts with
 * many empty backends, and each pool gets one. See decision 0089.
 */

export const POOLS_FILE = "pools.cfg";
/** HAProxy is reloaded when the pools need a further block of backends. */
export const BACKENDS_PER_BLOCK = 1_024;

/** By `<backend>/<server>`. A weight of 0 gets only requests that name it, and null gets none. */
export type Weights = ReadonlyMap<string, number | null>;

/** Tasks have self-signed certificates, and the overlay has already proved who they are. */
const TLS = "ssl verify none sni var(txn.host)";
/** Each call gets its own connection. */
const HTTP2 = "proto h2 pool-max-conn 0";
/**
 * An idle connection may occupy a worker of the task, and delays its stop. In `add server` of
 * HAProxy 2.6, the default of `pool-max-conn` is 0, which would keep no connection.
 */
const HTTP1 = "pool-purge-delay 500ms pool-max-conn -1";
const OPTIONS: Readonly<Record<Protocol, string>> = {
  http: HTTP1,
  https: `${TLS} alpn http/1.1 ${HTTP1}`,
  grpc: HTTP2,
  grpcs: `${TLS} alpn h2 ${HTTP2}`,
};
/** From HAProxy 3.0 on, only requests with the same `txn.line` share connections. */
const LINES = "pool-conn-name var(txn.line)";

/** The fetches for the parts of a server's name. */
export const SERVER_COOKIE = "srv_name,field(4,:)";
export const SERVER_TASK = "srv_name,field(5,:,0),regsub(:,/)";

export function cookieOf({ task }: EndpointRow): string {
  return createHash("sha256").update(task).digest("hex").slice(0, 16);
}

/** The name has all settings of the server, so a server never changes. */
export function serverName(row: EndpointRow, route: Route): string {
  const protocol = protocolOf(routeAt(row, route));
  const slot = `${row.service}.${row.slot}`.replaceAll(/[^\w.-]/g, "_");
  return `${targetOf(row, route)}:${protocol}:${cookieOf(row)}:${slot}:${row.task}`;
}

function definition(server: string, weight: number, hasLines: boolean): string {
  const [address, port, spoken] = server.slice(server.indexOf("/") + 1).split(":");
  const options = OPTIONS[PROTOCOLS.find((each) => each === spoken) ?? "http"];
  return `${address}:${port} weight ${weight} ${options}${hasLines ? ` ${LINES}` : ""}`;
}

/** The backends that have a pool or a server. A request may still wait in one for a retry. */
export function takenBackends(pools: ReadonlyMap<string, string>, weights: Weights): Set<string> {
  return new Set([
    ...pools.values(),
    ...weights.keys().map((server) => server.split("/")[0] ?? ""),
  ]);
}

/** Gives each pool a backend, as far as one of `count` is free. */
export function backendsOf(
  pools: Iterable<string>,
  before: ReadonlyMap<string, string>,
  weights: Weights,
  count: number,
): ReadonlyMap<string, string> {
  const taken = takenBackends(before, weights);
  const free = Array.from({ length: count }, (_, at) => `p${at}`)
    .values()
    .filter((name) => !taken.has(name));
  const after = new Map<string, string>();
  for (const pool of pools) {
    const backend = before.get(pool) ?? free.next().value;
    if (backend !== undefined) after.set(pool, backend);
  }
  return after;
}

/** The content of `POOLS_FILE`. It gets the last defaults of the configuration. */
export function poolsText(weights: Weights, count: number): string {
  const byBackend = Map.groupBy(weights, ([server]) => server.split("/")[0]);
  const backends = Array.from({ length: count }, (_, at) => {
    const servers = (hasLines: boolean): readonly string[] =>
      (byBackend.get(`p${at}`) ?? []).flatMap(([server, weight]) =>
        weight === null
          ? []
          : `  server ${server.split("/")[1]} ${definition(server, weight, hasLines)}`,
      );
    // HAProxy 3.0 ignores that option in `default-server`.
    const both = [
      ".if version_atleast(3.0)",
      ...servers(true),
      ".else",
      ...servers(false),
      ".endif",
    ];
    const choice = "  use-server %[var(txn.server)] if { var(txn.server) -m found }";
    return [`backend p${at}`, choice, ...(byBackend.has(`p${at}`) ? both : [])];
  });
  return `${backends.flat().join("\n")}\n`;
}

/** The commands that turn `from` into `to`. The maps must change between the two lists. */
export function serverCommands(
  from: Weights,
  to: Weights,
  version: string,
): { readonly enable: readonly string[]; readonly disable: readonly string[] } {
  const hasLines = Number.parseInt(version, 10) >= 3;
  const enable = [...to].flatMap(([server, weight]) => {
    if (weight === null || from.get(server) === weight) return [];
    const ready = `set server ${server} state ready`;
    const weigh = `set server ${server} weight ${weight}`;
    if (from.has(server)) return [weigh, ready];
    // HAProxy ignores the weight 0 in `add server`, so the weight is set once the server is ready.
    return [`add server ${server} ${definition(server, 1, hasLines)}`, ready, weigh];
  });
  const disable = [...from].flatMap(([server, weight]) =>
    weight === null || (to.get(server) ?? null) !== null ? [] : `set server ${server} state maint`,
  );
  return { enable, disable };
}

/** What a process has counted for a server since it got it. */
export interface ServerStats {
  readonly weight: number | null;
  /** For how long it has been disabled, without a request. */
  readonly unusedS: number;
  readonly open: number;
  readonly started: number;
  /** Its answers with a 1xx. A 101 is a request's last one, and others come before the last. */
  readonly interim: number;
  readonly good: number;
  readonly rejected: number;
  readonly errors: number;
  /** The requests that either side has broken off, before or during their answer. */
  readonly broken: number;
}

/** Reads the servers of the pools from the answer to `show stat`. */
export function shownStats(answer: string): ReadonlyMap<string, ServerStats> {
  const [head = "", ...lines] = answer.split("\n");
  const columns = new Map(head.split(",").map((name, at) => [name, at]));
  const stats = new Map<string, ServerStats>();
  for (const line of lines.filter((each) => /^p\d/.test(each))) {
    const fields = line.split(",");
    const field = (name: string): string => fields[columns.get(name) ?? -1] ?? "";
    const sum = (...names: readonly string[]): number =>
      names.reduce((total, name) => total + Number(field(name)), 0);
    const isOff = field("status").startsWith("MAINT");
    stats.set(`${fields[0]}/${fields[1]}`, {
      weight: isOff ? null : sum("weight"),
      unusedS: isOff && sum("scur") === 0 ? sum("lastchg") : 0,
      open: sum("scur"),
      started: sum("stot"),
      interim: sum("hrsp_1xx"),
      good: sum("hrsp_2xx", "hrsp_3xx", "hrsp_other"),
      rejected: sum("hrsp_4xx"),
      errors: sum("hrsp_5xx"),
      broken: sum("cli_abrt", "eresp", "econ", "wredis", "wretr"),
    });
  }
  return stats;
}
