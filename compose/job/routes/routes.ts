import { bypasses } from "../../../state/ingress/guards.ts";
import { type Route, routeKey, routeName } from "../../../state/ingress/routes.ts";
import { mayJoinOverlay } from "../../../state/overlay/networks.ts";
import { MAX_ROUTES } from "../../../state/schemas/ingress/ingress.ts";
import { isBatch } from "../../../state/services/slots.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import type { Reading } from "../../document/problem.ts";
import { valueAt } from "../../document/tree.ts";
import { below } from "../demand.ts";
import {
  type Field,
  listItems,
  readerOf,
  readInteger,
  readParsed,
  readSection,
  refuse,
} from "../reading.ts";
import { parseAddress, parsePath } from "./route-address.ts";
import { readRouteOptions } from "./route-options.ts";
import { ROUTE } from "../sections.ts";
import type { TopFiles } from "../files.ts";

const USUAL_PORT = 80;
/** The ports of SSH, mail, DNS, databases and brokers. */
const OTHER_PROTOCOLS: ReadonlySet<string> = new Set(
  "21 22 25 53 143 465 587 993 1433 1883 2222 3306 5432 5672 6379 11211 27017".split(" "),
);

/**
 * Gives the services the routes of their `x-orch.domain`. `fields` are the services in the file, in
 * the same order.
 */
export function withRoutes(
  reading: Reading,
  services: readonly ServiceSpec[],
  fields: readonly Field[],
  secrets: TopFiles["secret"],
): readonly ServiceSpec[] {
  const holders = new Map<string, string>();
  return services.map((service, i) => {
    const extension = fields[i] && below(fields[i], "x-orch");
    const tree = extension && valueAt(extension.tree, "domain");
    if (!extension || !tree) return service;
    // `below` would take `domain:` without a value for no domain, and so take a site offline.
    const field: Field = { path: `${extension.path}.domain`, at: tree.at, tree };
    const items = field.tree.kind === "list" ? listItems(reading, field, MAX_ROUTES) : [field];
    if (items.length === 0) return service;
    const obstacle = obstacleOf(service);
    if (obstacle !== null) {
      refuse(reading, field, ...obstacle);
      return service;
    }
    const routes = items.flatMap((item) => {
      const route = readRoute(reading, item, service, secrets);
      if (route === null) return [];
      refuseBypass(reading, item, route, service);
      const holder = holders.get(routeKey(route));
      if (holder === undefined) holders.set(routeKey(route), service.name);
      else refuseTwice(reading, item, route, holder === service.name ? null : holder);
      return route;
    });
    return { ...service, routes };
  });
}

/** Why the proxies cannot reach the tasks of this service, or null if they can. */
function obstacleOf(service: ServiceSpec): readonly [message: string, hint: string] | null {
  const mode = service.options.networkMode;
  if (isBatch(service))
    return ["batch work cannot have a domain", "Put the domain on a service that keeps running."];
  if (mayJoinOverlay(service)) return null;
  if (service.image === null)
    return ["a process cannot have a domain", "Add `image`: the proxies reach only containers."];
  if (mode === undefined) {
    const message = "a service that is only in networks such as macvlan cannot have a domain";
    return [message, "Add the network `default` to its networks."];
  }
  const [, primary] = /^service:(.+)$/.exec(mode) ?? [];
  return [
    `a service with network_mode: ${mode} cannot have a domain`,
    primary === undefined
      ? "Remove network_mode, so that the proxies can reach the service."
      : `Put the domain on ${primary}, with the port on which this service listens.`,
  ];
}

function readRoute(
  reading: Reading,
  item: Field,
  service: ServiceSpec,
  secrets: TopFiles["secret"],
): Route | null {
  const isLong = item.tree.kind === "map";
  const before = reading.problems.size;
  const fields = isLong ? readSection(reading, item, ROUTE) : new Map([["name", item]]);
  const name = fields.get("name");
  if (reading.problems.size > before) return null;
  if (name === undefined)
    return refuse(reading, item, "name is missing", "Write {name: shop.example.com, port: 8000}.");
  const read = readerOf(reading, fields);
  const address = readParsed(reading, name, parseAddress);
  const path = read("path", (_, field) => readParsed(reading, field, parsePath));
  const given = read("port", (_, field) => readInteger(reading, field, { min: 1, max: 65_535 }));
  if (address === null || reading.problems.size > before) return null;
  if (path !== null && address.path !== "/")
    return refuse(reading, item, "both name and path have a path", "Remove one of the two.");
  const route = { domain: address.domain, path: path ?? address.path };
  const options = readRouteOptions(reading, fields, route, secrets);
  const [first = String(USUAL_PORT), ...others] = portsOf(service);
  const isOnly = others.length === 0 && !first.includes("-");
  if (given !== null || options.redirect || (isOnly && !OTHER_PROTOCOLS.has(first)))
    return { ...route, port: given ?? Number.parseInt(first, 10), ...options };
  if (isOnly) {
    const message = `the service's only port is ${first}, which is usually not for HTTP`;
    return refuse(
      reading,
      item,
      message,
      `Name its HTTP port: {name: ${routeName(route)}, port: PORT}.`,
    );
  }
  const shown = [first, ...others.slice(0, 4), ...(others.length > 4 ? ["…"] : [])].join(", ");
  return refuse(
    reading,
    item,
    `the service has several ports (${shown}), so orch does not know which one speaks HTTP`,
    `Choose one: {name: ${routeName(route)}, port: ${Number.parseInt(first, 10)}}.`,
  );
}

/** The TCP ports and ranges of ports that the container exposes or publishes. */
function portsOf({ ports, options }: ServiceSpec): ReadonlySet<string> {
  const all = [
    ...(options.expose ?? []),
    ...ports.map(({ container, protocol }) => `${container}/${protocol}`),
  ];
  return new Set(all.flatMap((port) => (port.endsWith("/tcp") ? port.slice(0, -4) : [])));
}

function refuseBypass(reading: Reading, item: Field, route: Route, { ports }: ServiceSpec): void {
  if (!ports.some((port) => bypasses(port, route))) return;
  const message = `the service also publishes port ${route.port}, where visitors would get around the guard of ${routeName(route)}`;
  const hint =
    "Remove that port from `ports`, or publish it on 127.0.0.1. A route does not need it.";
  refuse(reading, item, message, hint);
}

function refuseTwice(reading: Reading, item: Field, route: Route, other: string | null): void {
  if (other === null) refuse(reading, item, `${routeName(route)} is listed twice`, "Remove one.");
  else {
    const hint = `Give one of them a path, such as ${route.domain}/api. A service that extends ${other} can drop its domain with \`domain: []\`.`;
    refuse(reading, item, `${routeName(route)} already goes to the service ${other}`, hint);
  }
}
