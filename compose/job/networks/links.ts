import type { ServiceSpec } from "../../../state/spec.ts";
import type { Reading } from "../../document/problem.ts";
import { quote } from "../../document/tree.ts";
import { asksForNothing, type Field, mapEntries, readWords, refuse } from "../reading.ts";

/**
 * Reads `links`, which give another service of the file an alias. Unlike in Docker Compose, all
 * services on the network see the alias. As in Compose, a service starts after the services that it
 * links to. `fields` are the services in the file, in the same order.
 */
export function settleLinks(
  reading: Reading,
  services: readonly ServiceSpec[],
  fields: readonly Field[],
): readonly ServiceSpec[] {
  const all = new Set(services.map(({ name }) => name));
  // The name of a service without networks can be used as an alias. Some files use a sidecar's name
  // as an alias of its primary.
  const reachable = services.filter(({ options }) => options.networkMode === undefined);
  const names = new Map<string, string>(reachable.map(({ name }) => [name, name]));
  const aliases = new Map<string, string[]>();
  const linked = services.map((service, i) => {
    const dependsOn = [...service.dependsOn];
    const links = linksOf(reading, fields[i]);
    for (const [target, alias] of links?.entries ?? []) {
      const problem = all.has(target)
        ? problemOf(names, target, alias)
        : `${quote(target)} is not a service of this file`;
      if (problem !== null && links !== null) refuse(reading, links.field, problem, "");
      if (alias !== target && names.get(alias) === undefined)
        aliases.set(target, [...(aliases.get(target) ?? []), alias]);
      names.set(alias, target);
      if (dependsOn.some(({ service: other }) => other === target)) continue;
      dependsOn.push({ service: target, condition: "started", isRequired: true, restarts: true });
    }
    return dependsOn.length === service.dependsOn.length ? service : { ...service, dependsOn };
  });
  return linked.map((service) => withAliases(service, aliases.get(service.name) ?? []));
}

function linksOf(
  reading: Reading,
  service: Field | undefined,
): { readonly field: Field; readonly entries: readonly (readonly [string, string])[] } | null {
  if (service?.tree.kind !== "map") return null;
  const field = mapEntries(reading, service).find(([key]) => key === "links")?.[1].field;
  if (field === undefined || asksForNothing(field.tree)) return null;
  const entries = readWords(reading, field).map((link) => {
    const [target = "", alias = target] = link.split(":");
    return [target, alias] as const;
  });
  return { field, entries };
}

/** `names` says which service each name leads to. */
function problemOf(
  names: ReadonlyMap<string, string>,
  target: string,
  alias: string,
): string | null {
  const taken = names.get(alias) ?? target;
  return taken === target ? null : `the name ${quote(alias)} already leads to the service ${taken}`;
}

function withAliases(service: ServiceSpec, aliases: readonly string[]): ServiceSpec {
  if (aliases.length === 0 || service.image === null || service.options.networkMode !== undefined)
    return service;
  const networks = (service.networks ?? [{ name: "default" }]).map((network) => ({
    ...network,
    aliases: [...new Set([...(network.aliases ?? []), ...aliases])],
  }));
  return { ...service, networks };
}
