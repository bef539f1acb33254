import { networksOf, networkKey } from "../../overlay/networks.ts";
import type { CommandOf } from "../../command.ts";
import { MAX_DURATION_MS } from "../../schemas/services/service.ts";
import type { NetworkSpec, ServiceSpec, VolumeSpec } from "../../spec.ts";
import { swarmServiceName } from "../../swarm/names.ts";
import { engineVolumeName, withTemplate } from "../../tasks/volume.ts";
import { isGlobal } from "../../services/slots.ts";

const NO_CHECK = {
  test: ["NONE"],
  intervalMs: null,
  timeoutMs: null,
  retries: null,
  startPeriodMs: null,
  startIntervalMs: null,
};

/**
 * Returns the batch service that runs a command like a task of `source`, but gets none of its
 * traffic: it has no ports, no names of the service, and no labels that a proxy could find.
 */
export function oneOffService(
  source: ServiceSpec,
  { job, wish }: Pick<CommandOf<"one-off-create">, "job" | "wish">,
): ServiceSpec {
  const { image, pull, imagePin, dockerApi, architectures, gpu, genericResources } = source;
  const networks = networksOf(source).map((network) => anonymousIn(job, network));
  return {
    name: "one-off",
    type: "batch",
    deadlineMs: MAX_DURATION_MS,
    image,
    ...(pull && { pull }),
    ...(imagePin && { imagePin }),
    entrypoint: wish.entrypoint ?? source.entrypoint,
    // As in Docker, the arguments of one entrypoint are not given to another.
    command: wish.command ?? (wish.entrypoint === null ? source.command : null),
    environment: { ...source.environment, ...wish.environment },
    workingDir: wish.workingDir ?? source.workingDir,
    volumes: source.volumes.map((volume) => sameVolume(job, source, volume)),
    files: source.files,
    ...(source.folders && { folders: source.folders }),
    ...(source.seeds && { seeds: source.seeds }),
    limits: source.limits,
    stopGraceMs: source.stopGraceMs,
    options: {
      ...commonOptions(source),
      ...(wish.user !== null && { user: wish.user }),
      ...(image !== null && { tty: wish.hasTerminal, stdinOpen: true }),
    },
    ...(networks.length > 0 && { networks }),
    ...(dockerApi && { dockerApi }),
    health: image === null ? null : NO_CHECK,
    oneOff: { job, service: source.name },
    driver: source.driver,
    ports: [],
    replicas: 1,
    // The node with the data may be full of the service's own reservations.
    reservations: { cpuMilli: 0, memoryMib: 0, diskMib: 0 },
    ...(genericResources && { genericResources }),
    ...(gpu && { gpu }),
    restart: { ...source.restart, condition: "none" },
    constraints: source.constraints,
    ...(source.workers && { workers: source.workers }),
    ...(architectures && { architectures }),
    partition: source.partition,
    dependsOn: [],
  };
}

function commonOptions({ options }: ServiceSpec): ServiceSpec["options"] {
  const { hostname: _host, containerName: _name, macAddress: _mac, ...unnamed } = options;
  const { labels: _labels, postStart: _start, preStop: _stop, ...common } = unnamed;
  return common;
}

function anonymousIn(job: string, network: NetworkSpec): NetworkSpec {
  const { aliases: _aliases, macAddress: _mac, linkLocalAddresses: _local, ...unnamed } = network;
  const { ipv4Address: _ipv4, ipv6Address: _ipv6, ...common } = unnamed;
  return { ...common, engineName: networkKey(job, network) };
}

function sameVolume(job: string, source: ServiceSpec, volume: VolumeSpec): VolumeSpec {
  if (volume.kind !== "named" && volume.kind !== "bind") return volume;
  // The data of a global service is on each node, and must not get a record that names one.
  const shared = volume.shared || (isGlobal(source) && volume.relative === undefined);
  if (volume.kind === "bind") return { ...volume, shared };
  const name = engineVolumeName(job, volume);
  const engineName = withTemplate(name, "Service.Name", swarmServiceName(job, source));
  return { ...volume, engineName, shared };
}
