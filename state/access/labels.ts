import { DOCKER_API_LABEL } from "../services/docker-socket.ts";
import { nameNeed, type Need } from "./grants.ts";

/** The labels by which Docker's tools find a stack, and by which proxies give out domains. */
const FAMILIES = ["com.docker.", "io.podman.", "traefik.", "caddy"];

/** The needs of the labels that orch or another program acts on. */
export function labelNeeds(labels: Readonly<Record<string, string>>): readonly Need[] {
  return Object.keys(labels).flatMap((written) => {
    const key = written.toLowerCase();
    // The field `dockerApi` follows from this label, and has a rule of its own.
    if (key === DOCKER_API_LABEL) return [];
    // These let a task read about other jobs, or take their ports.
    if (key.startsWith("orch.")) return { ...nameNeed("label", key), isPower: true };
    const family = FAMILIES.find((prefix) => key.startsWith(prefix));
    return family === undefined ? [] : nameNeed("label", `${family}*`);
  });
}
