import type { takeOverSchema } from "../schemas/data/take-over.ts";
import type { DataOf } from "../schemas/data-of.ts";
import { networkKey, networksOf } from "../overlay/networks.ts";
import { hasSwarmMeaning, type Job } from "./job.ts";
import { mountsSocket } from "../services/docker-socket.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";

type TakeOver = DataOf<typeof takeOverSchema>;

export const COMPOSE_PROJECT_LABEL = "com.docker.compose.project";

/**
 * Adds the labels by which tools find a project's containers. `config-hash` and `oneoff` stay out,
 * because Compose and the search for a take-over know their containers by those. If the job has a
 * tool on the engine's socket, a single replica also gets the name that Compose would give it.
 * After a take-over all replicas do, because `docker compose up` starts nothing if a name is taken.
 */
export function withComposeIdentity(
  job: Job,
  { spec, service, slot }: Task,
  options: ServiceSpec["options"],
  takeOver: TakeOver | undefined,
): ServiceSpec["options"] {
  if (hasSwarmMeaning(job) || spec.image === null || spec.oneOff !== undefined) return options;
  const labels = {
    ...options.labels,
    [COMPOSE_PROJECT_LABEL]: job.name,
    "com.docker.compose.service": service,
    "com.docker.compose.container-number": String(slot),
  };
  const isSingle = spec.type === "service" && spec.replicas === 1;
  const isTakenOver = takeOver !== undefined && takeOver.phase !== "failed";
  const isNamed = isTakenOver || (isSingle && job.spec.services.some(usesEngine));
  return {
    ...(isNamed && { containerName: `${job.name}-${service}-${slot}` }),
    ...options,
    labels,
  };
}

/** Names the networks that a take-over has kept, so that the task joins those of the engine. */
export function composeNetworks(
  spec: ServiceSpec,
  takeOver: TakeOver | undefined,
): Pick<ServiceSpec, "networks"> {
  if (!takeOver?.networks?.length || takeOver.phase === "failed") return {};
  const networks = networksOf(spec).map((network) => {
    const engineName = networkKey(takeOver.job, network);
    return takeOver.networks?.includes(engineName) ? { ...network, engineName } : network;
  });
  return networks.length === 0 ? {} : { networks };
}

/** Whether the container can stop or replace the other containers of its machine. */
export function usesEngine(spec: Pick<ServiceSpec, "volumes" | "dockerApi">): boolean {
  return spec.dockerApi === undefined && mountsSocket(spec);
}
