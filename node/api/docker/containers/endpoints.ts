import { setTimeout as delay } from "node:timers/promises";
import { z } from "zod";
import { taskId } from "../../../../state/ids.ts";
import { networkKey } from "../../../../state/overlay/networks.ts";
import { TASK_ID_LABEL } from "../../../../state/tasks/swarm-identity.ts";
import { swarmNetworkId, swarmTaskId } from "../../../../state/swarm/ids.ts";
import { shownNetworks } from "../../../../compose/swarm/networks.ts";
import { type DockerCall, type Endpoint, ok, type Question, type Reply } from "../endpoint.ts";
import { RUNNING_CONTAINERS } from "./running.ts";

/*
 * The engine knows only the one bridge of the overlay. These endpoints show the cluster's networks
 * in its place, because tools such as Portainer's agent look for their address in those.
 */

/** After this time the engine answers alone, because `docker ps` must work without a manager. */
const ASK_MS = 3_000;

const labelsSchema = z.looseObject({ "orch.task": z.string(), [TASK_ID_LABEL]: z.string() });
const endSchema = z.looseObject({
  IPAddress: z.string().optional(),
  IPAMConfig: z.looseObject({ IPv4Address: z.string().optional() }).nullish(),
});
const containerSchema = z.looseObject({
  Labels: labelsSchema.optional(),
  Config: z.looseObject({ Labels: labelsSchema }).optional(),
  NetworkSettings: z.looseObject({ Networks: z.record(z.string(), endSchema) }),
});
const membershipSchema = z.object({
  id: z.string(),
  address: z.string(),
  networks: z.array(z.object({ name: z.string(), id: z.string() })),
});
type Container = z.infer<typeof containerSchema>;
type Membership = z.infer<typeof membershipSchema>;

const MEMBERSHIPS: Question<Membership> = {
  name: "container-networks",
  schema: membershipSchema,
  answer: ({ state }, _, input) => {
    const tasks = z.array(z.string()).parse(input);
    return tasks.flatMap((each) => {
      const task = state.tasks.get(taskId(each));
      if (task === undefined || task.address === null) return [];
      const networks = shownNetworks(task.spec)
        .filter(({ driver }) => driver === undefined)
        .map((network) => networkKey(task.job, network))
        .map((name) => ({ name, id: swarmNetworkId(name, state.networks.get(name)) }));
      return networks.length === 0
        ? []
        : { id: swarmTaskId(task), address: task.address, networks };
    });
  },
};

function labelsOf(container: Container | undefined): Container["Labels"] {
  return container?.Labels ?? container?.Config?.Labels;
}

function withNetworks(container: Container, { address, networks }: Membership): Container {
  const ends = Object.entries(container.NetworkSettings.Networks);
  const bridge = ends.find(([, end]) =>
    [end.IPAddress, end.IPAMConfig?.IPv4Address].includes(address),
  );
  if (bridge === undefined) return container;
  const Networks = Object.fromEntries([
    ...ends.filter((end) => end !== bridge),
    ...networks.map(({ name, id }) => [name, { ...bridge[1], NetworkID: id }] as const),
  ]);
  return { ...container, NetworkSettings: { ...container.NetworkSettings, Networks } };
}

async function run(call: DockerCall): Promise<Reply> {
  const answer = await call.engine();
  if (answer?.status !== 200) return { kind: "pass" };
  const all: readonly unknown[] = Array.isArray(answer.body) ? answer.body : [answer.body];
  const containers = all.map((each) => containerSchema.safeParse(each).data);
  const tasks = containers.flatMap((each) => labelsOf(each)?.["orch.task"] ?? []);
  // A list may be slow to make again. One container may have numbers that JavaScript would round.
  if (tasks.length === 0) return Array.isArray(answer.body) ? ok(all) : { kind: "pass" };
  const found = await Promise.race([
    call.ask(MEMBERSHIPS, tasks).catch(() => []),
    delay(ASK_MS, [], { ref: false }),
  ]);
  // Another cluster on this engine may have the same `orch.task`, but not the same id.
  const byId = new Map(found.map((membership) => [membership.id, membership]));
  const shown = containers.map((container, i) => {
    const membership = byId.get(labelsOf(container)?.[TASK_ID_LABEL] ?? "");
    return container && membership ? withNetworks(container, membership) : all[i];
  });
  return ok(Array.isArray(answer.body) ? shown : shown[0]);
}

export const CONTAINER_ENDPOINTS: readonly Endpoint[] = [
  RUNNING_CONTAINERS,
  { method: "GET", path: "/containers/json", questions: [MEMBERSHIPS], run },
  { method: "GET", path: "/containers/{id}/json", questions: [MEMBERSHIPS], run },
];
