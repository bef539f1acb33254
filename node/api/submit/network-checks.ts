import { z } from "zod";
import { problemAt, problemSchema, type ProblemView } from "../../../contract/common.ts";
import {
  type CheckStepView,
  type NetworkCheckView,
  networkSchema,
  type PathView,
  type Trial,
} from "../../../contract/overlay.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import { listInWords } from "../../../lib/words.ts";
import { same } from "../../../state/equal.ts";
import { needsEngine, networkKey, networksOf } from "../../../state/overlay/networks.ts";
import { isGuarded } from "../../../state/ingress/routes.ts";
import { traefikLabels } from "../../../state/overlay/traefik/labels.ts";
import { labelWarning, proxiedService } from "../../../state/overlay/traefik/configuration.ts";
import { networkSchema as joinedSchema } from "../../../state/schemas/overlay/network.ts";
import type { JobSpec, NetworkSpec, ServiceSpec } from "../../../state/spec.ts";
import type { Cluster } from "../call.ts";
import { isLimited } from "../own-jobs.ts";
import { type ComposePorts, hostPortWarnings, requireFreePorts } from "./ingress-checks.ts";
import { wildcardWarnings } from "./wildcard-warnings.ts";
import { type DataOf } from "../../../state/schemas/data-of.ts";

/** Tries the paths of all callers. Returns the steps of one that fails, or else of the first. */
export async function checkPaths(
  paths: readonly PathView[],
  tryPath: (trial: Trial) => Promise<readonly CheckStepView[]>,
): Promise<NetworkCheckView> {
  const all = await Promise.all(
    paths.map(async ({ steps, trial }) => steps.concat(trial === null ? [] : await tryPath(trial))),
  );
  const broken = all.find((steps) => steps.some(({ result }) => result === "failed"));
  if (broken !== undefined) return { ok: false, steps: broken };
  const [steps = []] = all;
  const others = paths.slice(1).flatMap(({ trial }) => trial?.nodeName ?? []);
  if (others.length > 0)
    steps.push({
      step: "caller",
      result: "ok",
      message: `the check also passes from ${listInWords(others)}`,
      hint: "",
    });
  return { ok: true, steps };
}

/** Warns about each external network that no other job has, because its name may be mistyped. */
export async function externalWarnings(
  { name: job, services }: JobSpec,
  cluster: Pick<Cluster, "read"> & Partial<Pick<Cluster, "token">>,
): Promise<readonly ProblemView[]> {
  // The networks of other jobs are hidden from such a token.
  if (isLimited(cluster.token ?? null)) return [];
  const external = services.flatMap(networksOf).filter(({ isExternal }) => isExternal === true);
  if (external.length === 0) return [];
  const read = await cluster.read({ kind: "networks", network: null });
  const known = z
    .array(networkSchema)
    .parse(read.body)
    .filter(
      (network) =>
        network.created === true ||
        network.services.some(({ name }) => !name.startsWith(`${job}.`)),
    )
    .map(({ name }) => name);
  const names = new Map(external.map((network) => [networkKey(job, network), network.name]));
  return [...names].flatMap(([key, name]) => {
    if (known.includes(key)) return [];
    const message = `no other running job has the external network "${key}"`;
    const hint = `${didYouMean(key, known, "orch network ls")} Ignore this if other jobs join it later, or if it is a network of the engine.`;
    return problemAt(`networks.${name}`, message, hint);
  });
}

/** The settings that an engine takes only when it creates a network, with their keys in a file. */
const FIXED_SETTINGS = [
  ["driver", "driver"],
  ["driverOptions", "driver_opts"],
  ["isInternal", "internal"],
  ["ipam", "ipam"],
  ["hasIpv4", "enable_ipv4"],
  ["hasIpv6", "enable_ipv6"],
  ["labels", "labels"],
] as const;

/** To parse whole services would take longer than all other checks together. */
const joiningSchema = z.object({
  name: z.string(),
  services: z.array(
    z.object({
      image: z.string().nullable(),
      networks: z.array(joinedSchema).optional(),
      options: z.object({ networkMode: z.string().optional() }),
      overlay: z.unknown().optional(),
    }),
  ),
});
type Joining = DataOf<typeof joiningSchema>;

/** Warns about each network of an engine whose settings differ from the job's present ones. */
export async function changeWarnings(
  spec: JobSpec,
  cluster: Pick<Cluster, "read">,
): Promise<readonly ProblemView[]> {
  const { name: job } = spec;
  if (spec.services.every((service) => networksOf(service).length === 0)) return [];
  const read = await cluster.read({ kind: "present-spec", job }).catch(() => null);
  const old = z.object({ spec: joiningSchema }).safeParse(read?.body).data?.spec;
  if (old === undefined) return [];
  const isInOverlay = old.services.some(({ overlay }) => overlay !== undefined);
  const before = engineNetworks(old, isInOverlay);
  return [...engineNetworks(spec, isInOverlay)].flatMap(([key, network]) => {
    const was = before.get(key) ?? network;
    const changed = FIXED_SETTINGS.filter(([field]) => !same(was[field], network[field]));
    if (changed.length === 0) return [];
    const keys = listInWords(changed.map(([, word]) => word));
    const message = `the change of ${keys} has no effect on nodes that already have the network ${key}, because an engine cannot change a network`;
    const hint = `To apply it, run \`orch job rm --force ${job}\` and then the file again. Named volumes stay.`;
    return problemAt(`networks.${network.name}`, message, hint);
  });
}

/** The networks that orch creates on an engine for a job, by `networkKey`. */
function engineNetworks(spec: Joining, isInOverlay: boolean): ReadonlyMap<string, NetworkSpec> {
  const networks = spec.services
    .flatMap(networksOf)
    .filter((network) => network.isExternal !== true && (!isInOverlay || needsEngine(network)));
  return new Map(networks.map((network) => [networkKey(spec.name, network), network]));
}

/** Returns warnings about a submitted job. Throws OrchError for a taken port or a lost guard. */
export async function checkNetworking(
  spec: JobSpec,
  cluster: Cluster,
  composePorts: ComposePorts = [],
): Promise<readonly ProblemView[]> {
  requireGuards(spec);
  const unchecked = await checkPorts(spec, cluster, composePorts);
  const networks = await Promise.all([
    externalWarnings(spec, cluster),
    changeWarnings(spec, cluster),
    hostPortWarnings(spec, cluster),
    wildcardWarnings(spec, cluster),
  ]);
  return [...networks.flat(), ...traefikWarnings(spec), ...unchecked];
}

/** Call this once the job is stored. The read may fail, because conditions say the same. */
export async function firewallWarnings(
  { name: job, services }: JobSpec,
  cluster: Pick<Cluster, "read">,
): Promise<readonly ProblemView[]> {
  if (services.every(({ ports }) => ports.length === 0)) return [];
  const read = await cluster.read({ kind: "port-warnings", job }).catch(() => null);
  return z.array(problemSchema).parse(read?.body ?? []);
}

/** Throws OrchError `conflict` if a program has a port of the job. Warns about silent nodes. */
async function checkPorts(
  spec: JobSpec,
  cluster: Cluster,
  composePorts: ComposePorts,
): Promise<readonly ProblemView[]> {
  const silent = await requireFreePorts(spec, () => true, cluster, composePorts);
  if (silent.length === 0) return [];
  const names = silent.length > 5 ? `${silent.length} nodes` : listInWords(silent);
  const message = `the check for programs on the published ports got no answer from ${names}`;
  const hint =
    "Such a program keeps its port. `orch node inspect` shows the ports that a node does not answer.";
  return [problemAt("", message, hint)];
}

function traefikWarnings({ name, services }: JobSpec): readonly ProblemView[] {
  return services.flatMap((service) => {
    const proxied = proxiedService(name, service);
    const message = proxied && labelWarning(proxied);
    if (message === null) return [];
    const hint = "This matters only if Traefik reads its configuration from orch.";
    return problemAt(`services.${service.name}`, message, hint);
  });
}

const GUARD_DEFINITION = /\.middlewares\.([^.]+)\.(?:\w+auth|ip(?:allow|white)list)\./i;
const ROUTER_MIDDLEWARES = /\.routers\.[^.]+\.middlewares\b/i;

function labelsOf(service: ServiceSpec): readonly (readonly [string, string])[] {
  return Object.entries(traefikLabels(service));
}

/** Throws OrchError `invalid` if a service would lose its guard on the way from Traefik. */
export function requireGuards({ name: job, services }: JobSpec): void {
  const guards = new Set(
    services.flatMap(labelsOf).flatMap(([key]) => GUARD_DEFINITION.exec(key)?.[1] ?? []),
  );
  // A middleware from elsewhere shows its kind only by its name.
  const isGuard = (name: string): boolean =>
    guards.has(name.trim().replace(/@.*/, "")) || /auth|(?:allow|white)list/i.test(name);
  for (const service of services) {
    if (service.routes === undefined || service.routes.some(isGuarded)) continue;
    const [label] =
      labelsOf(service).find(
        ([key, value]) => ROUTER_MIDDLEWARES.test(key) && value.split(",").some(isGuard),
      ) ?? [];
    if (label === undefined) continue;
    const message = `The label ${label} guards ${job}.${service.name} behind Traefik, but its \`x-orch.domain\` would be open to all`;
    const hint =
      "Give the route `password` or `allow`: see docs/guides/routes.md. If it is to be open, remove that label.";
    throw new OrchError(fault("invalid", message, hint, { job, service: service.name }));
  }
}
