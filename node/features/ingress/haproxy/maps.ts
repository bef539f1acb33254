import { assert } from "../../../../lib/assert.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { routeAt } from "../../../../state/ingress/route-at.ts";
import { isGuarded, type Route, routeName } from "../../../../state/ingress/routes.ts";
import type { Directory } from "../../../../state/overlay/directory.ts";
import type { EndpointRow, ServiceRow } from "../../../../state/overlay/rows.ts";
import { candidatesOf, preferred } from "../../../../state/overlay/targets.ts";
import { guardEntry, headerEntries, subnetEntries } from "./option-maps.ts";
import { canariesOf, canaryEntries } from "./canary.ts";
import { entryOf } from "./route-options.ts";
import { serverName } from "./servers.ts";
import { stickyEntries } from "./sticky.ts";

/**
 * The maps of HAProxy. An entry refers only to those before it, so that adding in this order and
 * deleting in the reverse one never leaves a request without a task.
 *
 * - `names`: a key of `routes` has the route's name.
 * - `targets`: the servers for some requests, as canary.ts and sticky.ts describe.
 * - `headers`: `<route>|<name>` has the value of a response header, in base64url.
 * - `subnets`: `<route>|<digits>|<start>` lets in the addresses that begin so in hexadecimal.
 * - `logins`: the id of a secret has its stamp, and the digest of each login is a key.
 * - `guards`: `<domain>/<plain path in hexadecimal>` of a guarded route has that path's length.
 * - `pools`: a pool, which is a service's address, port and protocol, has its backend.
 * - `routes`: a domain and path has its pool and its options (route-options.ts).
 * - `domains`: a domain has the digest of its certificate, or `none`, or `stand-in`.
 * - `node`: `health` is `up` or `down`, and counts before the Unix time `until`. `thumbprint` is
 *   that of the ACME account. `header:<name>` is a key for each of `ProxySetup.headerNames`.
 *   `backends` is that field of the setup. `route:<key of routes>` is a key for each route of a
 *   job, also of a stopped one.
 */
export const MAP_NAMES = [
  "names",
  "targets",
  "headers",
  "subnets",
  "logins",
  "guards",
  "pools",
  "routes",
  "domains",
  "node",
] as const;
export type MapName = (typeof MAP_NAMES)[number];
export type Entries = ReadonlyMap<string, string>;
export type Maps = Readonly<Record<MapName, Entries>>;

/** The tasks that get the requests of one or more routes. */
export interface Pool {
  readonly routes: readonly Route[];
  /** By the names of their servers. */
  readonly tasks: ReadonlyMap<string, EndpointRow>;
  /** Those that are sick have none. */
  readonly weights: ReadonlyMap<string, number>;
}

export interface Routing {
  readonly maps: Omit<Maps, "logins" | "pools" | "domains" | "node">;
  readonly pools: ReadonlyMap<string, Pool>;
}

export const NO_CERTIFICATE = "none";
export const STAND_IN = "stand-in";
export const DECLARED_KEY = "route:";

/** What the domain and path of a route's requests begin with. */
export function prefixOf({ domain, path }: Pick<Route, "domain" | "path">): string {
  return `${domain}${path === "/" ? "" : path}/`;
}

/** No such word can end a command of the socket or a line of a file, or begin a comment. */
const WORD = /^[\w.~%@:+=/,|*-]+$/;

/** The routes of the rows, each with its job. If two rows have a route, the first one counts. */
export function routesOf({
  services,
}: Pick<Directory, "services">): readonly { readonly job: string; readonly route: Route }[] {
  const routed = [...services.values()].filter((row) => row.routes !== undefined).toSorted(byKey);
  const all = routed.flatMap(({ job, routes = [] }) => routes.map((route) => ({ job, route })));
  return [...new Map(all.toReversed().map((each) => [routeName(each.route), each])).values()];
}

/**
 * `silent`: the nodes whose tunnel does not answer. `known`: the guards that may have no row.
 * `sickOf`: which of these servers of a pool are to get no visitors.
 */
export function routingOf(
  directory: Pick<Directory, "services" | "endpointsOf">,
  silent: ReadonlySet<NodeId>,
  known: Entries = new Map(),
  sickOf: (pool: string, servers: readonly string[]) => readonly string[] = () => [],
): Routing {
  const all = routesOf(directory).map(({ route }) => route);
  const [headers, subnets] = [
    new Map(all.flatMap(headerEntries)),
    new Map(all.flatMap(subnetEntries)),
  ];
  const guards = new Map([...known, ...all.filter(isGuarded).map(guardEntry)]);
  const guarded = new Set(guards.keys().map((key) => key.slice(0, key.indexOf("/"))));
  const [targets, routes] = [new Map<string, string>(), new Map<string, string>()];
  const [names, pools] = [new Map<string, string>(), new Map<string, Pool>()];
  const routed = [...directory.services.values()].filter((row) => row.routes !== undefined);
  for (const service of routed.toSorted(byKey)) {
    const tasks = candidatesOf(directory.endpointsOf(service.key), silent);
    const canaries = canariesOf(directory.endpointsOf(service.key), tasks, silent);
    const rows = [...tasks, ...canaries];
    for (const route of service.routes ?? []) {
      const { domain, path, port, protocol } = route;
      const key = prefixOf(route);
      const pool = `${service.address}:${port}${protocol === undefined ? "" : `:${protocol}`}`;
      const more = {
        strict: guarded.has(domain),
        canary: canaries.length > 0,
        mixed: rows.some((row) => routeAt(row, route).protocol !== protocol),
      };
      if (!routes.has(key)) routes.set(key, entryOf(service.job, route, pool, more));
      names.set(key, routeName({ domain, path }));
      const shared = pools.get(pool);
      const first = shared?.routes[0] ?? route;
      const nameOf = (row: EndpointRow): string => serverName(row, first);
      const { weights, tasks: named } =
        shared ?? poolOf(tasks, canaries, nameOf, sickOf.bind(null, pool));
      pools.set(pool, { routes: [...(shared?.routes ?? []), route], tasks: named, weights });
      const usable = [...named].filter(([name]) => weights.has(name));
      const sticky = stickyEntries(route, service.routes ?? [], pool, usable);
      for (const entry of [...sticky, ...canaryEntries(pool, canaries, nameOf)])
        targets.set(...entry);
    }
  }
  return { maps: { names, targets, headers, subnets, guards, routes }, pools };
}

function poolOf(
  tasks: readonly EndpointRow[],
  canaries: readonly EndpointRow[],
  nameOf: (row: EndpointRow) => string,
  sickOf: (servers: readonly string[]) => readonly string[],
): Omit<Pool, "routes"> {
  const named = new Map([...tasks, ...canaries].map((row) => [nameOf(row), row]));
  const servers = [...named.keys()];
  const weights = new Map(servers.map((name, at) => [name, Number(at < tasks.length)]));
  for (const name of sickOf(servers.slice(0, tasks.length))) weights.delete(name);
  // A task on a degraded node is still better than a sick one.
  const working = tasks.filter((row) => weights.has(nameOf(row)));
  for (const row of new Set(working).difference(new Set(preferred(working))))
    weights.delete(nameOf(row));
  return { tasks: named, weights };
}

function byKey(a: ServiceRow, b: ServiceRow): number {
  return a.key < b.key ? -1 : 1;
}

/** The commands of the socket that turn the maps `from` into the maps `to`. */
export function mapCommands(from: Maps, to: Maps): readonly string[] {
  const names = MAP_NAMES.filter((name) => from[name] !== to[name]);
  const puts = names.flatMap((name) =>
    [...to[name]]
      .filter(([key, value]) => from[name].get(key) !== value)
      .map(
        ([key, value]) =>
          `${from[name].has(key) ? "set" : "add"} map ${name}.map ${words(key, value)}`,
      ),
  );
  const removals = names
    .toReversed()
    .flatMap((name) =>
      [...from[name].keys()]
        .filter((key) => !to[name].has(key))
        .map((key) => `del map ${name}.map ${words(key)}`),
    );
  return [...puts, ...removals];
}

export function mapText(entries: Entries): string {
  return [...entries].map((entry) => `${words(...entry)}\n`).join("");
}

/** Reads the answer to `show map`, whose lines have an id, a key and a value. */
export function shownEntries(answer: string): Entries {
  return new Map(
    [...answer.matchAll(/^0x\S+ (\S+) (\S+)$/gm)].map(([, key = "", value = ""]) => [key, value]),
  );
}

function words(...texts: readonly string[]): string {
  assert(
    texts.every((text) => WORD.test(text)),
    "the schemas let only plain words into a map",
  );
  return texts.join(" ");
}
