import { type Fault, fault } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";
import { same } from "../equal.ts";
import { networkKey, networksOf } from "../overlay/networks.ts";
import type { observationSchema } from "../schemas/data/take-over.ts";
import type { DataOf } from "../schemas/data-of.ts";
import type { JobSpec, ServiceSpec } from "../spec.ts";
import { engineVolumeName, hostPath, plainTarget } from "../tasks/volume.ts";
import { pairsOf, type Project } from "./match.ts";

/* Compares the container that a service would get with the one that Compose has made. */

export type Observation = DataOf<typeof observationSchema>;
type Observed = Observation["containers"][number];
type Settings = Pick<Observed, "config" | "host" | "mounts" | "networks">;
type Config = Settings["config"];

const MAX_NAMED = 12;
const LABELS_OF_TOOLS = /^(?:com\.docker\.compose|desktop\.docker|io\.podman)\./u;

/**
 * Returns a fault that names what would change, but no value, because any may be a secret.
 * `digests` has the SHA-256 of the job's configs and secrets, by their names.
 */
export function refuseDifferences(
  spec: JobSpec,
  project: Project,
  { containers }: Observation,
  digests: ReadonlyMap<string, string>,
): Fault | null {
  const refuse = (reason: string, hint: string): Fault =>
    fault("conflict", `Cannot take ${spec.name} over, because ${reason}`, hint, { job: spec.name });
  const compared = pairsOf(spec, project).flatMap(({ service, container: { id, name } }) => {
    const has = containers.find((each) => each.id === id);
    return has ? { name, has, wanted: settingsOf(spec.name, service, has, digests) } : [];
  });
  const differing = compared.flatMap(({ name, has, wanted }) => {
    const [before, after] = [flatten(has), flatten(wanted)];
    const keys = [...new Set([...before.keys(), ...after.keys()])]
      .filter((key) => before.get(key) !== after.get(key))
      .toSorted();
    const more = keys.length > MAX_NAMED ? [`${keys.length - MAX_NAMED} more`] : [];
    const named = listInWords([...keys.slice(0, MAX_NAMED), ...more]);
    return keys.length === 0 ? [] : `from ${name} in ${named}`;
  });
  if (differing.length > 0)
    return refuse(
      `the job differs ${differing.join("; ")}`,
      "Take it over as it runs, and change it afterwards. If its files were edited since its start, first run `docker compose up -d` there.",
    );
  for (const { name, has, wanted } of compared) {
    if (has.obstacle !== null)
      return refuse(`${name} ${has.obstacle}`, "Correct that under Compose, and try again.");
    if (has.failedCheck !== null && same(has.config.check, wanted.config.check))
      return refuse(
        `${name} is unhealthy, so its task would get no requests. Its check ends with ${has.failedCheck}`,
        "Correct the service's `healthcheck`, or give it `disable: true`.",
      );
  }
  return null;
}

/** Gives each setting a name for users. The health check is left out, so that it can be mended. */
function flatten({ config, host, mounts, networks }: Settings): ReadonlyMap<string, string> {
  const labels = Object.entries(config.labels).filter(([key]) => !LABELS_OF_TOOLS.test(key));
  const lists = {
    entrypoint: config.entrypoint,
    command: config.command,
    user: [config.user],
    working_dir: [plainTarget(config.workingDir)],
    privileged: [host.isPrivileged],
    cap_add: setOf(host.capAdd.map((each) => each.toUpperCase().replace(/^CAP_/u, ""))),
    devices: setOf(host.devices),
    extra_hosts: setOf(host.extraHosts.map((each) => each.replace(/[:=].*/su, ""))),
  };
  const entries: readonly (readonly [string, unknown])[] = [
    ...Object.entries(lists).map(([key, list]) => [`\`${key}\``, list] as const),
    ...Object.entries(config.environment).map(([k, text]) => [`the variable ${k}`, text] as const),
    ...labels.map(([key, text]) => [`the label ${key}`, text] as const),
    ...mounts.map(
      ({ source, target, readOnly, sha256 }) =>
        [`the mount at ${normal(target)}`, [normal(source), readOnly, sha256]] as const,
    ),
    ...networks.flatMap(({ name, addresses, aliases, subnets }) => [
      [`the network ${name}`, [setOf(addresses), setOf(subnets)]] as const,
      ...aliases.map((alias) => [`the alias ${alias}`, true] as const),
    ]),
  ];
  return new Map(entries.map(([key, value]) => [key, JSON.stringify(value)]));
}

function setOf(texts: readonly string[]): readonly string[] {
  return [...new Set(texts)].toSorted();
}

function normal(path: string): string {
  return hostPath(path) ?? plainTarget(path);
}

/** Where the file leaves a setting open, the take-over keeps that of the container. */
function settingsOf(
  job: string,
  service: ServiceSpec,
  has: Observed,
  digests: ReadonlyMap<string, string>,
): Settings {
  const { privileged = false, capAdd = [], devices = [], extraHosts = [] } = service.options;
  const paths = devices.flatMap((each) => (each.startsWith("/") ? each.split(":", 1) : []));
  return {
    config: configOf(service, has.image),
    host: { isPrivileged: privileged, capAdd, devices: paths, extraHosts },
    mounts: mountsOf(job, service, has, digests),
    networks: networkSettingsOf(job, service, has),
  };
}

/** Fills in the image's values as the engine does. */
function configOf(service: ServiceSpec, image: Config): Config {
  const { entrypoint, command, options } = service;
  const ownCommand = (entrypoint?.length ?? 0) + (command?.length ?? 0) > 0;
  return {
    environment: { ...image.environment, ...service.environment },
    labels: { ...image.labels, ...options.labels },
    entrypoint: same(entrypoint, [""]) ? [] : (entrypoint ?? image.entrypoint),
    command: ownCommand ? (command ?? []) : image.command,
    user: options.user ?? image.user,
    workingDir: service.workingDir ?? image.workingDir,
    check: service.health?.test ?? image.check,
  };
}

function mountsOf(
  job: string,
  { volumes, files, folders = [], options }: ServiceSpec,
  has: Observed,
  digests: ReadonlyMap<string, string>,
): Settings["mounts"] {
  const at = (target: string): Settings["mounts"][number] | undefined =>
    has.mounts.find((each) => normal(each.target) === normal(target));
  const own = volumes.flatMap((volume) => {
    if (volume.kind !== "named" && volume.kind !== "bind") return [];
    const [{ target, readOnly }, found] = [volume, at(volume.target)];
    if (volume.kind === "named") return { source: engineVolumeName(job, volume), target, readOnly };
    const isKept = volume.relative !== undefined && !volume.shared && found?.source.startsWith("/");
    return { ...found, source: found && isKept ? found.source : volume.source, target, readOnly };
  });
  // Compose mounts a config or secret only if it comes from a file.
  const copies = [...files, ...folders].flatMap((copy) => {
    const found = at(copy.target);
    const sha256 = found?.sha256 && "name" in copy && digests.get(copy.name);
    return found === undefined ? [] : { ...found, ...(sha256 && { sha256 }) };
  });
  // The service that lends a mount is compared itself. A later mount replaces an earlier one.
  return [...(options.volumesFrom ? has.mounts : []), ...own, ...copies];
}

function networkSettingsOf(job: string, service: ServiceSpec, has: Observed): Settings["networks"] {
  const { networkMode: mode = ":" } = service.options;
  if (!mode.includes(":")) {
    const name = mode === "default" ? "bridge" : mode;
    const found = has.networks.find((each) => each.name === name);
    return [found ?? { name, addresses: [], aliases: [], subnets: [] }];
  }
  return networksOf(service).map((network) => {
    const name = networkKey(job, network);
    const { aliases = [], subnets = [] } = has.networks.find((each) => each.name === name) ?? {};
    const asked = network.ipam?.pools?.flatMap(({ subnet }) => subnet ?? []) ?? [];
    return {
      name,
      addresses: [network.ipv4Address, network.ipv6Address].flatMap((each) => each ?? []),
      // Only a lost name counts, because orch turns `links` into further aliases.
      aliases: aliases.filter((alias) => network.aliases?.includes(alias)),
      subnets: [...subnets, ...asked],
    };
  });
}
