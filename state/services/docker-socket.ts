import { isGlobal } from "./slots.ts";
import type { JobSpec, ServiceSpec, VolumeSpec } from "../spec.ts";

/* Which containers get the Docker API of the cluster in place of their engine's socket. */

export const ENGINE_SOCKET = "/var/run/docker.sock";
/** The service label that stands for `x-orch.docker_api`, which `docker stack deploy` drops. */
export const DOCKER_API_LABEL = "orch.docker-api";
export const DOCKER_API_CHOICES = ["swarm", "engine"] as const;
export type DockerApiChoice = (typeof DOCKER_API_CHOICES)[number];

const ON_MANAGERS = /^\s*node\.role\s*(?:==?\s*manager|!=\s*worker)\s*$/i;
const ON_WORKERS = /^\s*node\.role\s*(?:==?\s*worker|!=\s*manager)\s*$/i;

export function isSocketPath(path: string): boolean {
  return /^\/+(?:var\/+)?run\/+docker\.sock\/*$/.test(path);
}

export function isEngineSocket(volume: VolumeSpec): boolean {
  return volume.kind === "bind" && isSocketPath(volume.source);
}

/** Whether this mounts the folder that has the engine's socket. */
function isRunFolder(volume: VolumeSpec): volume is VolumeSpec & { readonly kind: "bind" } {
  return volume.kind === "bind" && isSocketPath(`${volume.source}/docker.sock`);
}

/** Whether the service mounts the engine's socket, or the folder that has it. */
export function mountsSocket({ volumes }: Pick<ServiceSpec, "volumes">): boolean {
  return volumes.some((volume) => isEngineSocket(volume) || isRunFolder(volume));
}

/** Whether a mount inside this one would also cover the engine's socket on the machine. */
function spreadsToMachine(volume: VolumeSpec): boolean {
  return isRunFolder(volume) && volume.propagation?.endsWith("shared") === true;
}

/**
 * Sets `dockerApi` if the service asks for it, or if Swarm would give it the socket of a manager.
 * Otherwise removes it. The mounts stay as they are, because the node adds a missing one.
 * `constraints`: as the user wrote them, with `node.role`. `choice` overrides the label.
 */
export function withDockerApi(
  service: ServiceSpec,
  constraints: readonly string[],
  choice: DockerApiChoice | null = null,
): ServiceSpec {
  const { dockerApi: _, ...others } = service;
  const asked =
    choice ?? DOCKER_API_CHOICES.find((each) => each === service.labels?.[DOCKER_API_LABEL]);
  const has = (role: RegExp): boolean => constraints.some((text) => role.test(text));
  const isOnManager = has(ON_MANAGERS) || (isGlobal(service) && !has(ON_WORKERS));
  const { volumes, image } = service;
  // A global service with the folder, such as cAdvisor, only watches its own machine.
  const expects =
    (isOnManager && volumes.some(isEngineSocket)) ||
    (has(ON_MANAGERS) && volumes.some(isRunFolder));
  const gets = asked === undefined ? expects : asked === "swarm";
  return gets && image !== null && !volumes.some(spreadsToMachine)
    ? { ...others, dockerApi: "swarm" }
    : others;
}

/** Whether the label that asks for a socket is absent or has a known value. */
export function hasValidChoice({ labels }: Pick<ServiceSpec, "labels">): boolean {
  const value = labels?.[DOCKER_API_LABEL];
  return value === undefined || DOCKER_API_CHOICES.some((each) => each === value);
}

function isSocketMount(volume: VolumeSpec): boolean {
  return isEngineSocket(volume) || isSocketPath(volume.target);
}

/** Returns the mounts with `source` in place of the engine's socket. Adds a mount if none fits. */
export function withSocketAt(
  volumes: readonly VolumeSpec[],
  source: string,
): readonly VolumeSpec[] {
  const socket = { kind: "bind", source, readOnly: false, shared: true } as const;
  const folder = volumes.find(isRunFolder)?.target.replace(/\/$/, "");
  const target = folder === undefined ? ENGINE_SOCKET : `${folder}/docker.sock`;
  if (!volumes.some(isSocketMount)) return [...volumes, { ...socket, target }];
  return volumes.map((volume) =>
    isSocketMount(volume) && volume.kind === "bind" ? { ...volume, source, shared: true } : volume,
  );
}

/** Returns an event for each service that gets the Docker API now, and did not have it before. */
export function socketNews(
  before: JobSpec | undefined,
  { name: job, services }: JobSpec,
): readonly { readonly job: string; readonly service: string; readonly message: string }[] {
  if (before?.services === services) return [];
  const had = (name: string): boolean =>
    before?.services.some((each) => each.name === name && each.dockerApi !== undefined) === true;
  const message = "its Docker socket leads to the whole cluster, as on a manager of Swarm";
  return services
    .filter(({ name, dockerApi }) => dockerApi !== undefined && !had(name))
    .map(({ name }) => ({ job, service: name, message }));
}
