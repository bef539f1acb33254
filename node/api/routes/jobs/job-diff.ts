import { topVolume } from "../../../../compose/export/mounts.ts";
import { topNetwork } from "../../../../compose/export/networks.ts";
import { serviceEntry } from "../../../../compose/export/service.ts";
import { isGlobal } from "../../../../state/services/slots.ts";
import { storedFiles } from "../../../../state/configs/stored-files.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import type { ServiceDiffView } from "../../../../contract/jobs/history.ts";
import { volumeDataKeys } from "../../../../compose/export/protection.ts";

/**
 * Compares two versions of a job by the keys of a Compose file. Configs and secrets appear only
 * with their versions.
 */
export function diffServices(
  before: readonly ServiceSpec[],
  after: readonly ServiceSpec[],
): readonly ServiceDiffView[] {
  const olds = new Map(before.map((service) => [service.name, keysOf(service)]));
  const news = new Map(after.map((service) => [service.name, keysOf(service)]));
  return [...new Set([...news.keys(), ...olds.keys()])].flatMap((service): ServiceDiffView[] => {
    const old = olds.get(service);
    const next = news.get(service);
    if (next === undefined) return [{ service, change: "removed", keys: [] }];
    const keys = [...new Set([...next.keys(), ...(old?.keys() ?? [])])]
      .filter((key) => old?.get(key) !== next.get(key))
      .map((key) => ({ key, from: old?.get(key) ?? null, to: next.get(key) ?? null }));
    return keys.length === 0 ? [] : [{ service, change: old ? "changed" : "added", keys }];
  });
}

function keysOf(service: ServiceSpec): ReadonlyMap<string, string> {
  const keys = new Map(flatten("", serviceEntry(service, storedFiles(service))));
  if (!isGlobal(service)) keys.set("deploy.replicas", String(service.replicas));
  const pin = service.imagePin?.digest ?? service.imagePin?.id ?? null;
  if (pin !== null) keys.set("image.digest", pin);
  if (service.forceUpdate !== undefined) keys.set("forced updates", String(service.forceUpdate));
  for (const { kind, name, version } of storedFiles(service))
    keys.set(`${kind}s.${name}`, `version ${version}`);
  // These keys are at the top of a Compose file, but they change the service too.
  const tops = [
    ...service.volumes.flatMap((each) =>
      each.kind === "named"
        ? flatten(
            `volumes.${each.name}`,
            topVolume(each, [each], volumeDataKeys([service], each.name)),
          )
        : [],
    ),
    ...(service.networks ?? []).flatMap((each) =>
      flatten(`networks.${each.name}`, topNetwork(each)),
    ),
  ];
  return new Map([...keys, ...tops.filter(([, value]) => value !== "{}")]);
}

/** Lists the values in a part of a Compose file by path. A list of words is one value. */
function flatten(path: string, value: unknown): readonly (readonly [string, string])[] {
  if (value === undefined) return [];
  if (typeof value === "string") return [[path, value]];
  const isWords = Array.isArray(value) && value.every((each) => typeof each !== "object");
  if (typeof value !== "object" || value === null || isWords)
    return [[path, JSON.stringify(value)]];
  const entries: [unknown, unknown][] = value instanceof Map ? [...value] : Object.entries(value);
  if (entries.length === 0) return [[path, "{}"]];
  return entries.flatMap(([key, each]) =>
    flatten(path === "" ? String(key) : `${path}.${String(key)}`, each),
  );
}
