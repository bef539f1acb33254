import { dockerError } from "../../../../compose/swarm/errors.ts";
import { sentAt, valuesAt } from "../fields.ts";
import type { VersionRange } from "../versions.ts";

/** Requests that an older engine misunderstands, each with the first version that knows it. */
const REQUESTS: readonly (readonly [minor: number, what: string, pattern: RegExp])[] = [
  // An older engine would also remove named volumes.
  [42, "pruning only anonymous volumes", /^\/volumes\/prune/],
  [42, "the parameter signal", /^\/containers\/[^?]+\/(stop|restart)\?(.*&)?signal=[^&]/],
  [46, "the parameter platform", /^\/images\/[^?]+\/push\?(.*&)?platform=[^&]/],
  [48, "the parameter platform", /^\/images\/([^?]+\/)?(get|load|history)\?(.*&)?platform=[^&]/],
  // An older engine would remove the whole cache.
  [48, "a limit of space", /^\/build\/prune\?(.*&)?(reserved|max-used|min-free)-space=[1-9]/],
  [49, "the parameter platform", /^\/images\/[^?]+\/json\?(.*&)?platform=[^&]/],
  [50, "the parameter platforms", /^\/images\/[^?]+\?(.*&)?platforms=[^&]/],
  [52, "this form of the disk usage", /^\/system\/df/],
];

/** The same for the fields of a new container, and of its connection to a network. */
const FIELDS: Readonly<Record<string, number>> = {
  "HostConfig.Mounts.*.BindOptions.CreateMountpoint": 42,
  "HostConfig.Annotations": 43,
  "Healthcheck.StartInterval": 44,
  "HostConfig.Mounts.*.BindOptions.ReadOnlyForceRecursive": 44,
  "NetworkingConfig.EndpointsConfig.*.MacAddress": 44,
  "HostConfig.Mounts.*.VolumeOptions.Subpath": 45,
  "HostConfig.Mounts.*.TmpfsOptions.Options": 46,
  "NetworkingConfig.EndpointsConfig.*.GwPriority": 48,
  "EndpointConfig.GwPriority": 48,
  "EndpointConfig.MacAddress": 54,
};

/**
 * Throws OrchError if a request would lose its meaning in the engine's older version. This concerns
 * only clients that do not negotiate.
 */
export function refuseNewer(target: string, body: unknown, engine: VersionRange | null): void {
  const [, asked, rest = ""] = /^\/v1\.(\d+)(?:\.[\d.]*)?(\/.*)$/.exec(target) ?? [];
  if (engine === null || asked === undefined) return;
  const refuse = (minor: number, what: string): void => {
    if (minor <= engine.newest || minor > Number(asked)) return;
    const message = `${what} requires API version 1.${minor}, but the engine of this node has version 1.${engine.newest}`;
    throw dockerError(400, message);
  };
  for (const [minor, what, pattern] of REQUESTS) if (pattern.test(rest)) refuse(minor, what);
  if (rest.startsWith("/networks/create") && sentAt(body, "EnableIPv4").includes(false))
    refuse(48, "EnableIPv4");
  if (!/^\/(containers|networks)\//.test(rest)) return;
  for (const [path, minor] of Object.entries(FIELDS))
    if (valuesAt(body, path).length > 0) refuse(minor, path.replace(".*", ""));
}
