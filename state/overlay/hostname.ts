import type { Options } from "../spec.ts";
import type { Task } from "../tasks/task.ts";

/**
 * Returns a task's options with a host name that all nodes can resolve, because programs such as
 * Kafka tell their clients to use it. The engine's default, the container's id, is known on one
 * node only. A container that talks to an engine keeps it, because it may inspect itself by it.
 */
export function withHostname({ id, service, address, spec }: Task): Options {
  const { options, volumes, environment } = spec;
  if (address === null || options.hostname !== undefined || options.uts === "host") return options;
  const hasSocket = volumes.some(
    (each) => each.kind === "bind" && each.source.endsWith("docker.sock"),
  );
  if (hasSocket || spec.dockerApi !== undefined || "DOCKER_HOST" in environment) return options;
  return {
    ...options,
    hostname: `${service.toLowerCase().replaceAll(/[._]/g, "-").slice(0, 40)}-${id}`,
  };
}
