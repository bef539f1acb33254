import { DOCKER_API_LABEL } from "../services/docker-socket.ts";
import { flagNeed, nameNeed, type Need } from "./grants.ts";
import { when } from "./rules.ts";

/** The labels by which Docker's tools find a stack, and by which proxies give out domains. */
const FAMILIES = ["com.docker.", "io.podman.", "traefik.", "caddy"];

/** The needs of the labels that orch or another program acts on. */
export function labelNeeds(labels: Readonly<Record<string, string>>): readonly Need[] {
  return Object.entries(labels).flatMap(([written, value]) => {
    const key = written.toLowerCase();
    // Even without the field `dockerApi`, an admin's `docker service update` would act on it.
    if (key === DOCKER_API_LABEL) return when(value === "swarm", flagNeed("docker-socket"));
    // These let a task read about other jobs, or take their ports.
    if (key.startsWith("orch.")) return { ...nameNeed("label", key), isPower: true };
    const family = FAMILIES.find((prefix) => key.startsWith(prefix));
    return family === undefined ? [] : nameNeed("label", `${family}*`);
  });
}
