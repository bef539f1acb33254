import { z } from "zod";
import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { DOCKER_API_LABEL, mountsSocket } from "../../../state/services/docker-socket.ts";
import type { JobSpec, ServiceSpec } from "../../../state/spec.ts";
import { engineKey } from "../../../state/tasks/volume.ts";
import type { Cluster } from "../call.ts";

/** Finds proxies that look for their services in a place that does not have them all. */

/** `either`: its configuration is in a file, or it uses what the socket offers. */
type Source = "swarm" | "containers" | "either";

/** By the name of the image. The first row that fits decides. */
const PROXIES: readonly (readonly [RegExp, Source | null])[] = [
  [/caddy/, "either"],
  // These only pass the socket on to another service.
  [/sock|docker-?proxy/, null],
  [/swarm-listener/, "swarm"],
  [/nginx-proxy$|docker-gen/, "containers"],
  [/traefik|proxy|bunkerweb|godoxy/, "either"],
];

const nodesSchema = z.array(
  z.object({ engineId: z.string().nullable(), addresses: z.array(z.string()), driver: z.string() }),
);

/** Warns about each proxy of the job that cannot see the services of the cluster. */
export async function proxyWarnings(
  { services }: JobSpec,
  cluster: Pick<Cluster, "read">,
): Promise<readonly ProblemView[]> {
  const warnings: ProblemView[] = [];
  const warn = ({ name }: ServiceSpec, message: string, hint: string): void =>
    void warnings.push(problemAt(`services.${name}`, message, hint));
  const holders = services.filter((each) => each.dockerApi !== undefined || mountsSocket(each));
  let engines: number | undefined;
  for (const proxy of services) {
    const settings = settingsOf(proxy);
    if (/orch\.internal:\d+\/traefik/.test(settings) && proxy.labels?.["orch.proxy"] !== "traefik")
      warn(
        proxy,
        "this proxy will get no routes from orch",
        "Add `orch.proxy: traefik` to its `deploy.labels`.",
      );
    const source = holders.length === 0 ? null : sourceOf(proxy, settings);
    if (source === null) continue;
    const holder = holders.includes(proxy)
      ? proxy
      : holders.find(({ name }) => settings.includes(`${name.toLowerCase()}:237`));
    if (holder === undefined || holder.labels?.[DOCKER_API_LABEL] === "engine") continue;
    if (holder.dockerApi !== undefined && source !== "containers") continue;
    const label = `add \`${DOCKER_API_LABEL}: swarm\` to the \`deploy.labels\` of ${holder.name}`;
    if (source === "swarm") {
      const message =
        "this proxy asks for the services of a Swarm, but its socket leads to one engine, which has none";
      warn(proxy, message, `To show it those of the cluster, ${label}.`);
    } else if ((engines ??= await countEngines(cluster)) > 1) {
      const message = `this proxy sees only the containers of its own node, but the cluster has ${engines} engines`;
      const hint = `For Traefik, see "Keep your Traefik" in docs/guides/network.md. If it can read a Swarm, ${label}. If one node is what you want, give that label the value engine.`;
      warn(proxy, message, hint);
    }
  }
  return warnings;
}

/** The flags and variables of a service in lower case. Traefik's variables become its flags. */
function settingsOf({ entrypoint, command, environment }: ServiceSpec): string {
  const variables = Object.entries(environment).map(([name, value]) =>
    name.startsWith("TRAEFIK_") ? `--${name.slice(8).replaceAll("_", ".")}=${value}` : value,
  );
  return [...(entrypoint ?? []), ...(command ?? []), ...variables].join(" ").toLowerCase();
}

/** Returns where a proxy looks for services. Null for all other programs. */
function sourceOf({ image }: ServiceSpec, settings: string): Source | null {
  const has = (flag: string): boolean => new RegExp(`--${flag}(?![\\w-]|=false)`).test(settings);
  const uses = (name: string): boolean =>
    has(`providers\\.${name}`) && !settings.includes(`--providers.${name}=false`);
  if (uses("swarm") || has("(?:providers\\.)?docker\\.swarmmode")) return "swarm";
  if (uses("docker")) return "containers";
  if (settings.includes("--providers.")) return null;
  const name = image?.replace(/@.*/, "").split("/").at(-1)?.replace(/:.*/, "") ?? "";
  return PROXIES.find(([pattern]) => pattern.test(name))?.[1] ?? null;
}

async function countEngines(cluster: Pick<Cluster, "read">): Promise<number> {
  const nodes = nodesSchema.parse((await cluster.read({ kind: "nodes" })).body);
  return new Set(nodes.filter(({ driver }) => driver.includes("docker")).map(engineKey)).size;
}
