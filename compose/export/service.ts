import type {
  Dependency,
  HealthCheck,
  Hook,
  Options,
  PortSpec,
  ServiceFile,
  ServiceSpec,
} from "../../state/spec.ts";
import { portRanges, rangeText } from "../../lib/net/port-ranges.ts";
import { MAX_NARROW_PORTS } from "../../state/schemas/services/service.ts";
import { DEFAULTS, MODES } from "../document/limits.ts";
import { OPTION_KEYS } from "../job/options.ts";
import { fileEntry, mountEntry } from "./mounts.ts";
import { networkEntries } from "./networks.ts";
import { durationText, type Section, section, sizeText, unless } from "./values.ts";
import { withDockerApi } from "../../state/services/docker-socket.ts";
import type { StoredFile } from "../../state/configs/stored-files.ts";
import { dataKeys } from "./protection.ts";
import { routeEntry } from "./routes.ts";

const WORKERS = { allowed: true, kept: true, denied: false, excluded: null } as const;

/** Writes a service with the keys of Compose. `allFiles`: the configs and secrets of its job. */
export function serviceEntry(service: ServiceSpec, allFiles: readonly StoredFile[]): Section {
  const { image, pull, entrypoint, command, health } = service;
  const filesOf = (kind: ServiceFile["kind"]): readonly Section[] =>
    service.files.filter((file) => file.kind === kind).map((file) => fileEntry(file, allFiles));
  return {
    ...section({
      image,
      pull_policy: pull?.kind,
      pull_refresh_after: pull?.kind === "refresh" ? durationText(pull.afterMs) : null,
    }),
    // Keep an empty list, because it overrides the image's own value.
    ...(entrypoint === null ? {} : { entrypoint }),
    ...(command === null ? {} : { command }),
    ...section({
      environment: service.environment,
      working_dir: service.workingDir,
      ports: portEntries(service.ports),
      volumes: service.volumes.map((mount) => mountEntry(mount, dataKeys(service, mount))),
      configs: filesOf("config"),
      secrets: filesOf("secret"),
      networks: networkEntries(service.networks ?? []),
      healthcheck: health === null ? null : healthEntry(health),
      depends_on: new Map(service.dependsOn.map(dependencyEntry)),
      stop_grace_period: durationText(unless(DEFAULTS.stopGraceMs, service.stopGraceMs)),
    }),
    ...optionEntries(service.options),
    ...section({
      deploy: deployEntry(service),
      "x-orch": section({
        domain: service.routes?.map((route) => routeEntry(route, allFiles)),
        active: service.active && activeEntry(service.active),
        verify: service.verify,
        data: dataKeys(service, null),
        ...batchEntries(service),
        max_concurrent: service.maxConcurrent,
        driver: image === null ? null : service.driver,
        docker_api: service.dockerApi ?? (withDockerApi(service, []).dockerApi && "engine"),
        folders: service.folders?.map((folder) => section(folder)),
        seeds: service.seeds?.map((seed) => section(seed)),
        swarm_name: service.swarmName,
        progress_deadline: durationText(service.progressDeadlineMs ?? null),
        canary:
          service.canary &&
          section({ share: `${service.canary.percent}%`, for: durationText(service.canary.forMs) }),
        rebalance: service.rebalance,
        workers: service.workers && WORKERS[service.workers],
        replace_after: durationText(service.replaceAfterMs ?? null),
        tied: service.isUntied ? false : null,
        partition: unless(DEFAULTS.partition, service.partition),
        affinity: service.affinity?.map(({ attribute, operator, value, weight }) => ({
          expr: `${attribute} ${operator} ${value}`,
          weight,
        })),
        disk: sizeText(service.reservations.diskMib),
        gpu:
          service.gpu &&
          section({ share: service.gpu.shareMilli / 1000, models: service.gpu.models }),
        priority: service.priority,
        strategy: service.strategy,
      }),
    }),
  };
}

/** A wide range keeps the short form, because the long one would make the file too large. */
function portEntries(ports: readonly PortSpec[]): readonly (Section | string)[] {
  if (ports.length <= MAX_NARROW_PORTS) return ports.map(portEntry);
  // The short form cannot have a mode.
  const ranges = portRanges(
    ports,
    (port) => `${port.protocol} ${port.address} ${port.mode && port.host}`,
  );
  return ranges.map(({ first, count }) => {
    const { address, host, container, protocol } = first;
    if (count === 1 || host === null) return portEntry(first);
    const at = address === undefined ? "" : `${address.includes(":") ? `[${address}]` : address}:`;
    return `${at}${rangeText(host, count)}:${rangeText(container, count)}/${protocol}`;
  });
}

function portEntry({ container, host, hostRange, protocol, address, mode }: PortSpec): Section {
  return section({
    target: container,
    published: hostRange === undefined ? host : `${hostRange.first}-${hostRange.last}`,
    protocol: unless("tcp", protocol),
    host_ip: address,
    mode,
  });
}

function healthEntry(health: HealthCheck): Section {
  return section({
    test: health.test,
    interval: durationText(health.intervalMs),
    timeout: durationText(health.timeoutMs),
    retries: health.retries,
    start_period: durationText(health.startPeriodMs),
    start_interval: durationText(health.startIntervalMs),
  });
}

function activeEntry({ test, intervalMs, timeoutMs }: NonNullable<ServiceSpec["active"]>): Section {
  return section({
    test,
    interval: durationText(unless<number>(DEFAULTS.activeIntervalMs, intervalMs)),
    timeout: durationText(unless<number>(DEFAULTS.activeTimeoutMs, timeoutMs)),
  });
}

const CONDITIONS = {
  started: "service_started",
  healthy: "service_healthy",
  completed: "service_completed_successfully",
} as const;

function dependencyEntry({
  service,
  condition,
  isRequired,
  restarts,
}: Dependency): readonly [string, Section] {
  const others = { required: unless(true, isRequired), restart: unless(false, restarts) };
  return [service, section({ condition: CONDITIONS[condition], ...others })];
}

function amounts({ cpuMilli, memoryMib }: ServiceSpec["limits"]): Section {
  return section({
    cpus: unless("0", String((cpuMilli ?? 0) / 1000)),
    memory: sizeText(memoryMib),
  });
}

function deployEntry(service: ServiceSpec): Section {
  const { restart, options } = service;
  const devices = options.deviceRequests?.map(({ deviceIds, count, driver, ...rest }) => {
    const which = deviceIds.length > 0 ? { device_ids: deviceIds } : { count };
    return section({ driver: unless("", driver), ...which, ...rest });
  });
  const generic = service.genericResources?.map(({ kind, units }) => ({
    discrete_resource_spec: { kind, value: units },
  }));
  const reservations = {
    ...amounts(service.reservations),
    ...section({ generic_resources: generic }),
    ...(devices && { devices }),
  };
  const constraints = service.constraints.map(
    ({ attribute, operator, value }) => `${attribute} ${operator} ${value}`,
  );
  return section({
    mode: unless<string>(MODES.service, MODES[service.type]),
    replicas: unless(DEFAULTS.replicas, service.replicas),
    endpoint_mode: service.endpointMode,
    labels: service.labels,
    update_config: rolloutEntry(service.update),
    rollback_config: rolloutEntry(service.rollback),
    resources: section({ limits: amounts(service.limits), reservations }),
    restart_policy: section({
      condition: restart.condition,
      delay: durationText(unless(DEFAULTS.restartDelayMs, restart.delayMs)),
      max_attempts: restart.maxAttempts,
      window: durationText(
        service.type.endsWith("batch")
          ? restart.windowMs
          : unless(DEFAULTS.restartWindowMs, restart.windowMs),
      ),
    }),
    placement: section({
      constraints,
      preferences: service.spread?.map((spread) => ({ spread })),
      max_replicas_per_node: service.maxPerNode,
    }),
  });
}

function rolloutEntry(config: ServiceSpec["update"] = {}): Section {
  return section({
    parallelism: config.parallelism,
    delay: durationText(config.delayMs ?? null),
    monitor: durationText(config.monitorMs ?? null),
    failure_action: config.failureAction,
    max_failure_ratio: config.maxFailureRatio,
    order: config.order,
  });
}

function hookEntry({ workingDir, ...others }: Hook): Section {
  return { ...others, working_dir: workingDir };
}

/** Writes each option under its key. Most values have the same form in a file. */
function optionEntries(options: Options): Section {
  const { blkio, logging, shmSizeMib = null, memswapLimitMib = null } = options;
  const values: Section = {
    ...options,
    // These are written under `deploy`.
    deviceRequests: null,
    postStart: options.postStart?.map(hookEntry),
    preStop: options.preStop?.map(hookEntry),
    shmSizeMib: sizeText(shmSizeMib),
    memswapLimitMib: memswapLimitMib === -1 ? -1 : sizeText(memswapLimitMib),
    logging: logging && section({ driver: unless("", logging.driver), options: logging.options }),
    blkio: blkio && {
      weight: blkio.weight,
      weight_device: blkio.weightDevices,
      device_read_bps: blkio.readBps,
      device_write_bps: blkio.writeBps,
      device_read_iops: blkio.readIops,
      device_write_iops: blkio.writeIops,
    },
  };
  const entries = Object.entries(OPTION_KEYS).map(
    ([name, [key]]) => [key, values[name] ?? null] as const,
  );
  return Object.fromEntries(entries.filter(([, value]) => value !== null));
}

/** Writes the keys under `x-orch` that only batch services have. */
function batchEntries({ schedule, deadlineMs }: ServiceSpec): Section {
  const deadline = durationText(deadlineMs ?? null);
  if (schedule === undefined) return { deadline };
  const { timeZone, ...others } = schedule;
  return { deadline, schedule: { ...others, time_zone: timeZone } };
}
