import { hasSwarmMeaning, type Job } from "./job.ts";
import { mountsSocket } from "../services/docker-socket.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";

export const COMPOSE_PROJECT_LABEL = "com.docker.compose.project";

/**
 * Adds the labels by which tools find a project's containers. `config-hash` and `oneoff` stay out,
 * because Compose and the search for a take-over know their containers by those. If the job has a
 * tool on the engine's socket, a single replica also gets the name that Compose would give it.
 */
export function withComposeIdentity(
  job: Job,
  { spec, service, slot }: Task,
  options: ServiceSpec["options"],
): ServiceSpec["options"] {
  if (hasSwarmMeaning(job) || spec.image === null || spec.oneOff !== undefined) return options;
  const labels = {
    ...options.labels,
    [COMPOSE_PROJECT_LABEL]: job.name,
    "com.docker.compose.service": service,
    "com.docker.compose.container-number": String(slot),
  };
  const isSingle = spec.type === "service" && spec.replicas === 1;
  const isNamed = isSingle && job.spec.services.some(usesEngine);
  return {
    ...(isNamed && { containerName: `${job.name}-${service}-${slot}` }),
    ...options,
    labels,
  };
}

/** Whether the container can stop or replace the other containers of its machine. */
export function usesEngine(spec: Pick<ServiceSpec, "volumes" | "dockerApi">): boolean {
  return spec.dockerApi === undefined && mountsSocket(spec);
}
