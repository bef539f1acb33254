import { createHash } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import type Docker from "dockerode";
import { z } from "zod";
import type { Observation } from "../../../state/take-over/differences.ts";
import { statusFrom } from "../spec.ts";
import { taskId } from "../../../state/ids.ts";

/* Translates what the engine says about a container of Compose into the terms of a service. */

type Observed = Observation["containers"][number];

/** No config or secret is larger. */
const MAX_FILE_BYTES = 1024 * 1024;
export const ANONYMOUS_VOLUME: RegExp = /^[0-9a-f]{64}$/u;
/** Podman lists these among a container's own variables. */
const ADDED_BY_PODMAN = ["container", "HOME", "HOSTNAME", "PATH", "TERM"];

const words = z.array(z.string()).catch([]);
const configSchema = z.object({
  Env: words,
  Labels: z.record(z.string(), z.string()).catch({}),
  Entrypoint: words,
  Cmd: words,
  User: z.string().catch(""),
  WorkingDir: z.string().catch(""),
  Healthcheck: z.object({ Test: words }).catch({ Test: [] }),
});
const hostSchema = z.object({
  Privileged: z.boolean().catch(false),
  CapAdd: words,
  Devices: z.array(z.object({ PathOnHost: z.string() })).catch([]),
  ExtraHosts: words,
});
const endpointSchema = z.object({
  Aliases: words,
  IPAMConfig: z.object({ IPv4Address: z.string(), IPv6Address: z.string() }).partial().catch({}),
});

/** `others`: the engine's containers outside the project. */
export async function observe(
  container: Docker.ContainerInspectInfo,
  imageConfig: unknown,
  networks: readonly Docker.NetworkInspectInfo[],
  others: readonly Docker.ContainerInfo[],
): Promise<Observed> {
  const { Id: id, Name, Config, State } = container;
  const [config, image] = [configOf(Config), configOf(imageConfig ?? {})];
  const added = Object.entries(config.environment).filter(
    ([key]) => config.environment["container"] === "podman" && ADDED_BY_PODMAN.includes(key),
  );
  const { Privileged, CapAdd, Devices, ExtraHosts } = hostSchema.parse(container.HostConfig);
  const devices = Devices.map(({ PathOnHost }) => PathOnHost);
  const parts = ["project", "service", "container-number"].map(
    (key) => Config.Labels[`com.docker.compose.${key}`],
  );
  const ownNames = new Set([
    Name.slice(1),
    id.slice(0, 12),
    Config.Hostname,
    parts[1],
    parts.join("-"),
  ]);
  const guest = others.find(
    (each) => each.State === "running" && each.HostConfig.NetworkMode === `container:${id}`,
  );
  const { health, message } = statusFrom(taskId(""), State);
  return {
    id,
    config,
    image: { ...image, environment: { ...image.environment, ...Object.fromEntries(added) } },
    host: { isPrivileged: Privileged, capAdd: CapAdd, devices, extraHosts: ExtraHosts },
    mounts: await mountsOf(container),
    networks: Object.entries(container.NetworkSettings.Networks ?? {}).map(([name, given]) => {
      const { Aliases, IPAMConfig } = endpointSchema.parse(given);
      const pools = networks.find((each) => each.Name === name)?.IPAM?.Config ?? [];
      return {
        name,
        addresses: Object.values(IPAMConfig).flatMap((each) => each || []),
        aliases: Aliases.filter((alias) => !ownNames.has(alias)),
        subnets: pools.flatMap(({ Subnet }) => Subnet ?? []),
      };
    }),
    failedCheck: health === "unhealthy" ? message : null,
    obstacle: State.Restarting
      ? `keeps restarting, last with exit code ${State.ExitCode}`
      : guest === undefined
        ? null
        : `lends its network to ${guest.Names[0]?.slice(1)}, which is not of the project`,
  };
}

function configOf(given: unknown): Observed["config"] {
  const { Env, Labels, Entrypoint, Cmd, User, WorkingDir, Healthcheck } = configSchema.parse(given);
  // A variable without `=` is not set.
  const variables = Env.flatMap((each) => {
    const [, key, value = ""] = /^([^=]+)=(.*)$/su.exec(each) ?? [];
    return key === undefined ? [] : [[key, value] as const];
  });
  return {
    environment: Object.fromEntries(variables),
    labels: Labels,
    entrypoint: Entrypoint,
    command: Cmd,
    user: User,
    workingDir: WorkingDir,
    check: Healthcheck.Test,
  };
}

async function mountsOf({ Mounts }: Docker.ContainerInspectInfo): Promise<Observed["mounts"]> {
  const mounts: Observed["mounts"][number][] = [];
  for (const { Type, Name = "", Source, Destination: target, RW } of Mounts) {
    if (Type === "volume" && !ANONYMOUS_VOLUME.test(Name))
      mounts.push({ source: Name, target, readOnly: !RW });
    if (Type !== "bind") continue;
    const file = await readSmallFile(Source);
    const sha256 = file && { sha256: createHash("sha256").update(file).digest("hex") };
    mounts.push({ source: Source, target, readOnly: !RW, ...sha256 });
  }
  return mounts;
}

/** Returns null unless the path is a small, regular file that can be read. */
export async function readSmallFile(path: string): Promise<Buffer | null> {
  const stats = await stat(path).catch(() => null);
  if (stats?.isFile() !== true || stats.size > MAX_FILE_BYTES) return null;
  // A file of /proc has the size 0, and may never end.
  return stats.size === 0 ? Buffer.alloc(0) : readFile(path).catch(() => null);
}
