import { assert } from "../../../../lib/assert.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { targetOf } from "../../../../state/ingress/route-at.ts";
import { isGuarded, type Route, routeName } from "../../../../state/ingress/routes.ts";
import type { Directory } from "../../../../state/overlay/directory.ts";
import type { EndpointRow, ServiceRow } from "../../../../state/overlay/rows.ts";
import { inState, targetsOf } from "../../../../state/overlay/targets.ts";
import { guardEntry, headerEntries, subnetEntries } from "./option-maps.ts";
import { canariesOf, canaryEntries } from "./canary.ts";
import { protocolEntries } from "./protocols.ts";
import { entryOf } from "./route-options.ts";
import { stickyEntries } from "./sticky.ts";

/**
 * The maps of HAProxy. An entry refers only to those before it, so that adding in this order and
 * deleting in the reverse one never leaves a request without a task.
 *
 * - `names`: a key of `routes` has the route's name, and a task's address and port has the task's.
 * - `targets`: `<pool>/<number>` has a task's address and port, and `<pool>` how many there are.
 *   canary.ts, protocols.ts and sticky.ts have more entries.
 * - `headers`: `<route>|<name>` has the value of a response header, in base64url.
 * - `subnets`: `<route>|<digits>|<start>` lets in the addresses that begin so in hexadecimal.
 * - `logins`: the id of a secret has its stamp, and the digest of each login is a key.
 * - `guards`: `<domain>/<plain path in hexadecimal>` of a guarded route has that path's length.
 * - `routes`: a domain and path has its pool, which is the service's address and port, and its
 *   options (route-options.ts).
 * - `domains`: a domain has the digest of its certificate, or `none`, or `stand-in`.
 * - `node`: `health` is `up` or `down`, and counts before the Unix time `until`. `thumbprint` is
 *   that of the ACME account. `header:<name>` is a key for each of `ProxySetup.headerNames`.
 */
export const MAP_NAMES = [
  "names",
  "targets",
  "headers",
  "subnets",
  "logins",
  "guards",
  "routes",
  "domains",
  "node",
] as const;
export type MapName = (typeof MAP_NAMES)[number];
export type Entries = ReadonlyMap<string, string>;
export type Maps = Readonly<Record<MapName, Entries>>;
export type Routing = Omit<Maps, "logins" | "domains" | "node">;

export const NO_CERTIFICATE = "none";
export const STAND_IN = "stand-in";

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

/** `silent`: the nodes whose tunnel does not answer. `known`: the guards that may have no row. */
export function routingOf(
  directory: Pick<Directory, "services" | "endpointsOf">,
  silent: ReadonlySet<NodeId>,
  known: Entries = new Map(),
): Routing {
  const all = routesOf(directory).map(({ route }) => route);
  const [headers, subnets] = [
    new Map(all.flatMap(headerEntries)),
    new Map(all.flatMap(subnetEntries)),
  ];
  const guards = new Map([...known, ...all.filter(isGuarded).map(guardEntry)]);
  const guarded = new Set(guards.keys().map((key) => key.slice(0, key.indexOf("/"))));
  const [targets, routes] = [new Map<string, string>(), new Map<string, string>()];
  const names = new Map<string, string>();
  const routed = [...directory.services.values()].filter((row) => row.routes !== undefined);
  for (const service of routed.toSorted(byKey)) {
    const tasks = targetsOf(directory.endpointsOf(service.key), silent);
    const canaries = canariesOf(directory.endpointsOf(service.key), tasks, silent);
    // The kernel may still lead the service's address to these.
    const draining = inState("draining", directory.endpointsOf(service.key), silent);
    for (const route of service.routes ?? []) {
      const { domain, path, port } = route;
      const [key, pool] = [`${domain}${path === "/" ? "" : path}/`, `${service.address}:${port}`];
      const others = protocolEntries(route, [...tasks, ...canaries, ...draining]);
      const more = {
        strict: guarded.has(domain),
        canary: canaries.length > 0,
        mixed: others.length > 0,
      };
      if (!routes.has(key)) routes.set(key, entryOf(service.job, route, pool, more));
      names.set(key, routeName({ domain, path }));
      const sticky = stickyEntries(route, service.routes ?? [], pool, [...tasks, ...canaries]);
      for (const entry of [...others, ...sticky]) targets.set(...entry);
      if (targets.has(pool)) continue;
      const at = (row: EndpointRow): string => targetOf(row, route);
      for (const row of [...tasks, ...canaries])
        names.set(at(row), `${service.key}.${row.slot}/${row.task}`);
      for (const [i, row] of tasks.entries()) targets.set(`${pool}/${i}`, at(row));
      targets.set(pool, String(tasks.length));
      for (const entry of canaryEntries(pool, canaries, at)) targets.set(...entry);
    }
  }
  return { names, targets, headers, subnets, guards, routes };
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
