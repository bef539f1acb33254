import { isGlobal } from "../slots.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";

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
  const gets =
    asked === undefined ? isOnManager && service.volumes.some(isEngineSocket) : asked === "swarm";
  return gets && service.image !== null ? { ...others, dockerApi: "swarm" } : others;
}
