import { same } from "../../equal.ts";
import type { ServiceSpec } from "../../spec.ts";
import { plainTree, readLabels, sectionAt, textAt, traefikLabels, type Tree } from "./labels.ts";

/** A service with labels for Traefik. */
export interface ProxiedService {
  /** `<job>.<service>` */
  readonly key: string;
  readonly labels: Readonly<Record<string, string>>;
  /** The port to use if no label names one. */
  readonly port: number | null;
  /** The addresses of the tasks that get requests. */
  readonly addresses: readonly string[];
}

/** A router, service, middleware or store of Traefik. */
interface Item {
  readonly path: readonly string[];
  readonly options: Tree;
  /** Null unless the item is a service. */
  readonly servers: readonly Tree[] | null;
}

type Protocol = "http" | "tcp" | "udp";
const USUAL_PORT = 80;

/** Returns the service without addresses. Null if it has no labels for Traefik. */
export function proxiedService(job: string, service: ServiceSpec): ProxiedService | null {
  const labels = traefikLabels(service);
  if (Object.keys(labels).length === 0) return null;
  const exposed = (service.options.expose ?? []).map((port) => Number.parseInt(port, 10));
  const ports = [...service.ports.map(({ container }) => container), ...exposed];
  const port = ports.length === 0 ? null : Math.min(...ports);
  return { key: `${job}.${service.name}`, labels, port, addresses: [] };
}

/**
 * Builds the answer for Traefik's HTTP provider. A service with a wrong label is left out as a
 * whole, because that label may be the one that protects it. If two services define one name
 * differently, the later one is left out. `isExposedByDefault`: whether a service without
 * `traefik.enable` counts.
 */
export function traefikConfiguration(
  services: readonly ProxiedService[],
  isExposedByDefault: boolean,
): { readonly configuration: unknown; readonly problems: readonly string[] } {
  const known = new Map<string, Item>();
  const problems: string[] = [];
  const differs = ({ path, options }: Item): boolean => {
    const other = known.get(path.join("."));
    return other !== undefined && !same(plainTree(other.options), plainTree(options));
  };
  for (const service of services) {
    const items = itemsOf(service, isExposedByDefault);
    const clash = typeof items === "string" ? undefined : items.find(differs)?.path.join(".");
    if (typeof items === "string" || clash !== undefined) {
      const why =
        typeof items === "string" ? items : `another service defines ${clash} differently`;
      problems.push(`Traefik does not get ${service.key}, because ${why}`);
      continue;
    }
    for (const item of items) {
      const name = item.path.join(".");
      const servers = item.servers && [...(known.get(name)?.servers ?? []), ...item.servers];
      known.set(name, { ...item, servers });
    }
  }
  const whole: Tree = new Map();
  for (const { path, options, servers } of known.values()) {
    if (servers !== null)
      sectionAt(options, "loadbalancer").set(
        "servers",
        new Map(servers.map((server, i) => [`[${i}]`, server])),
      );
    sectionAt(whole, ...path.slice(0, -1)).set(path.at(-1) ?? "", options);
  }
  return { configuration: whole.size === 0 ? {} : plainTree(whole), problems };
}

/** What the author of a service should know about its labels. Null if all is well. */
export function labelWarning(service: ProxiedService): string | null {
  const serversAt = (port: number): unknown =>
    traefikConfiguration([{ ...service, port, addresses: ["task"] }], true).configuration;
  const [problem] = traefikConfiguration([service], true).problems;
  if (problem !== undefined) return problem;
  const usesDefault = service.port === null && !same(serversAt(1), serversAt(2));
  return usesDefault
    ? `Traefik will use port ${USUAL_PORT}, because no label, \`expose\` or \`ports\` names a port`
    : null;
}

function itemsOf(service: ProxiedService, isExposedByDefault: boolean): readonly Item[] | string {
  const tree = readLabels(service.labels);
  if (typeof tree === "string") return tree;
  if ((textAt(tree, "enable") ?? String(isExposedByDefault)) === "false") return [];
  const used = (["http", "tcp", "udp"] as const).filter((protocol) => tree.has(protocol));
  const itemsAt = (...path: readonly string[]): Item[] =>
    [...sectionAt(tree, ...path).keys()].map((name) => ({
      path: [...path, name],
      options: sectionAt(tree, ...path, name),
      servers: null,
    }));
  const items = itemsAt("tls", "stores");
  for (const protocol of used.length > 0 ? used : (["http"] as const)) {
    const problem = addDefaults(sectionAt(tree, protocol), protocol, service.key);
    if (problem !== null) return problem;
    items.push(...itemsAt(protocol, "routers"), ...itemsAt(protocol, "middlewares"));
    for (const item of itemsAt(protocol, "services"))
      items.push({ ...item, servers: takeServers(item.options, protocol, service) });
  }
  return items;
}

/** Adds what Traefik's Docker provider would add. Returns why that is impossible, or null. */
function addDefaults(tree: Tree, protocol: Protocol, key: string): string | null {
  const name = key.replaceAll(/[^A-Za-z0-9]+/g, "-");
  const [routers, services] = [sectionAt(tree, "routers"), sectionAt(tree, "services")];
  if (services.size === 0) sectionAt(services, name);
  if (protocol === "http" && routers.size === 0 && services.size === 1) sectionAt(routers, name);
  const [only = name] = services.keys();
  for (const routerName of routers.keys()) {
    const router = sectionAt(routers, routerName);
    if (protocol === "http" && !router.has("rule")) router.set("rule", `Host(\`${name}\`)`);
    if (router.has("service")) continue;
    if (services.size > 1) return `its router ${routerName} must name one of its services`;
    router.set("service", only);
  }
  return null;
}

/** Removes the option `server`, which exists only in labels, and returns one for each task. */
function takeServers(options: Tree, protocol: Protocol, service: ProxiedService): readonly Tree[] {
  const balancer = sectionAt(options, "loadbalancer");
  const server = sectionAt(balancer, "server");
  const port = textAt(server, "port") ?? service.port ?? USUAL_PORT;
  const scheme = textAt(server, "scheme") ?? "http";
  balancer.delete("server");
  for (const name of ["port", "scheme"]) server.delete(name);
  if (server.has("url")) return [server];
  const [field, prefix] = protocol === "http" ? ["url", `${scheme}://`] : ["address", ""];
  return service.addresses.map((address) =>
    new Map(server).set(field, `${prefix}${address}:${port}`),
  );
}
