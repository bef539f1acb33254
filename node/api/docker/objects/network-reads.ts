import { z } from "zod";
import { orNull } from "../../../../lib/errors.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { ingressPorts } from "../../../../state/overlay/membership.ts";
import { swarmNodeId, swarmTaskId } from "../../../../state/swarm/ids.ts";
import { isGlobal } from "../../../../state/services/slots.ts";
import { pick } from "../../../../compose/swarm/references.ts";
import { networkEntries, type NetworkEntry, serviceEntries } from "../catalog.ts";
import {
  type DockerCall,
  type DockerRequest,
  type Endpoint,
  ok,
  type Question,
  type Reply,
} from "../endpoint.ts";
import { notFound } from "../../../../compose/swarm/errors.ts";
import { nameTerm, referenceSearch, type Search, stackSearch } from "../search.ts";
import { byLabels, byValue, type Filter, filtersOf, isSet, matcher } from "../select.ts";
import { INGRESS, PREDEFINED, settingsOf, showNetwork, withPrefix } from "./network-shape.ts";
import { ipAddressOf } from "./node-shape.ts";
import { PASS } from "./writes.ts";

/* Clients see the networks of the cluster together with the local networks of the node's engine. */

const SHORT_ID_LENGTH = 12;

const engineNetworkSchema = z.looseObject({
  Name: z.string(),
  Id: z.string(),
  Scope: z.string(),
  Labels: z.record(z.string(), z.string()).nullish(),
});
type EngineNetwork = z.infer<typeof engineNetworkSchema>;

const networkSchema = z.object({
  id: z.string(),
  name: z.string(),
  /** Null unless a user has created the network. */
  createdIndex: z.int().nullable(),
  /** The id of a service that joins it. */
  member: z.string().nullable(),
  /** Whether jobs only name it as external. They may mean a network of the engine. */
  isExternal: z.boolean(),
  shown: z.record(z.string(), z.unknown()),
});
export type ClusterNetwork = z.infer<typeof networkSchema>;

const FILTERS: Readonly<Record<string, Filter<NetworkEntry>>> = {
  id: ({ id }, values) => values.some((value) => matches(id, value)),
  name: ({ name }, values) => values.some((value) => matches(name, value)),
  driver: byValue((entry) => settingsOf(entry).driver ?? "overlay"),
  label: byLabels((entry) => settingsOf(entry).labels ?? {}),
  scope: byValue(() => "swarm"),
  type: byValue(() => "custom"),
  dangling: (entry, values) =>
    (entry !== INGRESS && entry.members.length === 0) === ["true", "1"].includes(values[0] ?? ""),
};

function matches(text: string, pattern: string): boolean {
  return orNull(() => new RegExp(pattern).test(text)) ?? false;
}

function listed(state: ClusterState, search: Search): readonly NetworkEntry[] {
  return [INGRESS, ...networkEntries(state, search).filter(({ id }) => id !== INGRESS.id)];
}

function describe(state: ClusterState, entry: NetworkEntry): ClusterNetwork {
  const { id, name, record, members } = entry;
  return {
    id,
    name,
    createdIndex: record?.createdIndex ?? null,
    member: members[0]?.service.id ?? null,
    isExternal: members.length > 0 && members.every(({ network }) => network.isExternal === true),
    shown: showNetwork(state, entry),
  };
}

/** The containers on the node `self`, and with `verbose` the services and tasks of all nodes. */
function usersOf(
  state: ClusterState,
  entry: NetworkEntry,
  request: DockerRequest,
  self: string,
): object {
  const services =
    entry === INGRESS
      ? serviceEntries(state, null).filter(({ spec }) => ingressPorts(spec).length > 0)
      : entry.members.map(({ service }) => service);
  const Containers: Record<string, object> = {};
  const Services: Record<string, object> = {};
  const peers = new Map<string, object>();
  for (const { name, job, spec } of services) {
    const Tasks: object[] = [];
    for (const task of [...(state.slotsOfJob(job.name).get(spec.name)?.values() ?? [])].flat()) {
      const node = task.node === null ? undefined : state.nodes.get(task.node);
      if (node === undefined || task.state !== "running") continue;
      const Name = `${name}.${isGlobal(spec) ? swarmNodeId(node.id) : task.slot}.${swarmTaskId(task)}`;
      const IP = ipAddressOf(node);
      const IPv4Address = task.address === null ? "" : withPrefix(state, task.address);
      peers.set(node.id, { Name: node.name, IP });
      Tasks.push({ Name, EndpointID: "", EndpointIP: task.address ?? "", Info: { "Host IP": IP } });
      if (node.id === self && task.containerId !== undefined)
        Containers[task.containerId] = {
          Name,
          EndpointID: "",
          MacAddress: "",
          IPv4Address,
          IPv6Address: "",
        };
    }
    const Ports = ingressPorts(spec).map(
      ({ host, container }) => `Target: ${container}, Publish: ${host}`,
    );
    Services[name] = { VIP: spec.overlay?.address ?? "", Ports, LocalLBIndex: 0, Tasks };
  }
  if (peers.size === 0) return {};
  return {
    Containers,
    Peers: [...peers.values()],
    ...(isSet(request, "verbose") ? { Services } : {}),
  };
}

const LIST: Question<ClusterNetwork> = {
  name: "networks",
  schema: networkSchema,
  answer: ({ state }, request) =>
    listed(state, stackSearch(request))
      .filter(matcher(request, FILTERS))
      .map((entry) => describe(state, entry)),
};

/** Finds a network by its id, its name or the beginning of its id. `self`: the node that asks. */
export const FIND: Question<ClusterNetwork> = {
  name: "network",
  schema: networkSchema,
  answer: ({ state }, request, input) => {
    const { reference, self } = z.object({ reference: z.string(), self: z.string() }).parse(input);
    const all = new Map(
      [...listed(state, referenceSearch(reference)), ...PREDEFINED].map((entry) => [
        entry.id,
        entry,
      ]),
    );
    const found = [...all.values()].filter(
      ({ id, name }) => name === reference || id.startsWith(reference),
    );
    if (found.length === 0) return [];
    const entry = pick("network", found, reference);
    const network = describe(state, entry);
    return [{ ...network, shown: { ...network.shown, ...usersOf(state, entry, request, self) } }];
  },
};

/** Whether the cluster has a network with exactly this name. */
export const NAMED: Question<ClusterNetwork> = {
  name: "network-named",
  schema: networkSchema,
  answer: ({ state }, _request, input) =>
    [...listed(state, [nameTerm(String(input))]), ...PREDEFINED]
      .filter(({ name }) => name === input)
      .map((entry) => describe(state, entry)),
};

/** Hides the networks of an old Swarm, and the bridges that carry a network of the cluster. */
export function isLocal({ Scope, Labels }: EngineNetwork): boolean {
  return Scope !== "swarm" && Labels?.["orch.job"] === undefined;
}

export async function engineNetwork(
  call: DockerCall,
  reference: string,
): Promise<EngineNetwork | undefined> {
  const answer = await call.engine(`/networks/${encodeURIComponent(reference)}`);
  return engineNetworkSchema.safeParse(answer?.body).data;
}

/**
 * Finds the network in the request's path. The engine is asked first, so that its networks can be
 * used while the cluster has no manager.
 */
export async function locate(call: DockerCall): Promise<ClusterNetwork | "engine" | null> {
  const { id: reference, query } = call.request;
  const { scope = "" } = query;
  const own = scope === "swarm" ? undefined : await engineNetwork(call, reference);
  const isById = reference.length >= SHORT_ID_LENGTH && own?.Id.startsWith(reference) === true;
  if (isById || (own?.Name === reference && isLocal(own))) return "engine";
  const input = { reference, self: call.backend.local().id };
  const [found] = ["", "swarm"].includes(scope) ? await call.ask(FIND, input) : [];
  return found ?? (own !== undefined && isLocal(own) ? "engine" : null);
}

async function list(call: DockerCall): Promise<Reply> {
  // Traefik asks in this way, and must not wait for an engine that hangs.
  const isSwarmOnly = filtersOf(call.request).get("scope")?.join() === "swarm";
  const [ours, answer] = await Promise.all([call.ask(LIST), isSwarmOnly ? null : call.engine()]);
  if (answer !== null && answer.status !== 200) return ok(answer.body, answer.status);
  const local = z
    .array(engineNetworkSchema)
    .parse(answer?.body ?? [])
    .filter(isLocal);
  const names = new Set(local.map(({ Name }) => Name));
  const kept = ours.filter(({ name, isExternal }) => !(isExternal && names.has(name)));
  return ok([...local, ...kept.map(({ shown }) => shown)]);
}

async function inspect(call: DockerCall): Promise<Reply> {
  const found = await locate(call);
  if (found === null) throw notFound("network", call.request.id);
  return found === "engine" ? PASS : ok(found.shown);
}

export const NETWORK_READS: readonly Endpoint[] = [
  { method: "GET", path: "/networks", questions: [LIST], run: list },
  { method: "GET", path: "/networks/{id}", questions: [FIND], run: inspect },
];
