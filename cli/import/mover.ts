import { setTimeout as delay } from "node:timers/promises";
import { faultOf, messageOf, OrchError } from "../../lib/errors.ts";
import { same } from "../../state/equal.ts";
import { swarmServiceName } from "../../state/swarm/names.ts";
import { dataMounts } from "../../state/tasks/volume.ts";
import type { Client } from "../client/client.ts";
import { type Docker, readContainers } from "./docker.ts";
import { homesOf, type Memo, memoOf, parked, returning, unparked } from "./parking.ts";
import { namesOf, type Plan } from "./plan.ts";
import type { Inventory, Orch, Spec, SwarmNode, Task } from "./shapes.ts";
import { bindsLater, hasReached, type Move, specAt, type Stage, stageOf } from "./stages.ts";
import { type Step, stepsOf } from "./steps.ts";
import { ended, failure, healthy, type Look, portsAre, started, waitFor } from "./waits.ts";

/** Traefik reads the services every 15 seconds. */
const DISCOVERY_MS = 16_000;
/** How long Swarm's tasks may work on open requests before they get their stop signal. */
const DRAIN_MS = 2_000;
const ENDED = new Set(["complete", "shutdown", "failed", "rejected", "orphaned"]);

const WORDS: Readonly<Record<Step["kind"], string | null>> = {
  idle: null,
  adopt: null,
  hidden: "Starting in orch",
  started: null,
  park: "Stopping in Swarm",
  retire: "Retiring in Swarm",
  serving: "Switching to orch",
  healthy: "Waiting for health",
  discover: "Waiting until the Docker socket is read again",
  switched: null,
  bound: "Binding the host ports",
  released: null,
  moved: "Finishing",
};

export interface Tools {
  readonly swarm: Docker;
  readonly orch: Docker;
  readonly client: Client;
  /** The limit of each wait. */
  readonly limitMs: number;
  /** The same on the way back, which a short --timeout must not cut off. */
  readonly undoMs: number;
  readonly say: (line: string) => void;
}

interface Work extends Tools {
  readonly plan: Plan;
  readonly here: Inventory;
}

/** Carries out a plan. `secrets`: their contents by name. Throws OrchError if a group fails. */
export async function carryOut(
  tools: Tools,
  plan: Plan,
  secrets: ReadonlyMap<string, Uint8Array>,
): Promise<void> {
  await prepare(tools, plan, secrets);
  const work = { ...tools, plan, here: await tools.orch.inventory() };
  for (const group of plan.groups) {
    const { trial, finish } = stepsOf(group);
    const stuck = (error: unknown): never => {
      const hint = `The move of ${namesOf(group)} is not complete. Repeat this command to go on.`;
      throw new OrchError({ ...faultOf(error), hint });
    };
    await perform(work, trial).catch(async (error: unknown) => {
      // An earlier import may have come so far that only orch serves the clients.
      if (group.some(({ memo }) => memo.isRetired)) stuck(error);
      tools.say(`Going back to Swarm. ${messageOf(error)}`);
      await undo({ ...work, limitMs: tools.undoMs }, group).catch(stuck);
      const hint = `Swarm runs ${namesOf(group)} as before. Remove the cause, and repeat this command.`;
      throw new OrchError({ ...faultOf(error), hint });
    });
    await perform(work, finish).catch(stuck);
  }
}

async function prepare(
  { orch, client }: Tools,
  plan: Plan,
  secrets: ReadonlyMap<string, Uint8Array>,
): Promise<void> {
  for (const { node, labels, action } of plan.machines) {
    if (node === null) continue;
    if (Object.keys(labels).length > 0)
      await client.write("POST /v1/nodes/{id}/labels", { id: node.id, body: { labels } });
    if (action !== null) await client.write(`POST /v1/nodes/{id}/${action}`, { id: node.id });
  }
  for (const { Name, Driver, Internal, Attachable, Labels, Options: all } of plan.networks) {
    const { "com.docker.network.driver.overlay.vxlanid_list": _, ...Options } = all ?? {};
    await orch.call("POST", "/networks/create", {
      Name,
      Driver,
      Internal,
      Attachable,
      Labels,
      Options,
    });
  }
  for (const config of plan.configs) await orch.call("POST", "/configs/create", config.Spec);
  for (const secret of plan.secrets) {
    const { Name, Labels } = secret.Spec;
    const Data = Buffer.from(secrets.get(Name) ?? []).toString("base64");
    await orch.call("POST", "/secrets/create", { Name, Labels, Data });
  }
}

async function perform(work: Work, steps: readonly Step[]): Promise<void> {
  // An outcome from before the previous step may be the fault of a service that had not moved yet.
  let previousMs = work.client.dateMs;
  for (const step of steps) {
    const words = WORDS[step.kind];
    if (words !== null) work.say(`${words}: ${namesOf(step.moves)}`);
    const startedMs = work.client.dateMs;
    await performStep(work, step, previousMs);
    previousMs = startedMs;
  }
}

async function performStep(work: Work, { kind, moves }: Step, sinceMs: number): Promise<void> {
  const { client, limitMs, plan } = work;
  switch (kind) {
    case "adopt":
      for (const { node, ...data } of moves.flatMap(({ name }) => plan.places.get(name) ?? []))
        await client.write("POST /v1/nodes/{id}/volumes", { id: node, body: data });
      return;
    case "started":
      return waitFor(
        limitMs,
        moves.map((move) => started(client, move, sinceMs)),
      );
    case "healthy":
      return waitFor(
        limitMs,
        moves.map((move) => healthy(client, move, sinceMs)),
      );
    case "discover":
      return delay(DISCOVERY_MS);
    case "switched":
      await waitFor(limitMs, [portsAre(client, moves, kind)]);
      return delay(DRAIN_MS);
    case "released":
      return waitFor(limitMs, [portsAre(client, moves, kind)]);
    case "park":
    case "retire": {
      for (const move of moves)
        await park(work, move, {
          ...move.memo,
          isRetired: move.memo.isRetired || kind === "retire",
        });
      const graceMs = Math.max(...moves.map(({ service }) => service.stopGraceMs));
      return waitFor(
        limitMs + graceMs,
        moves.map((move) => gone(work, move)),
      );
    }
    case "idle":
    case "hidden":
    case "serving":
    case "bound":
    case "moved":
      for (const move of moves) await advance(work, move, kind);
  }
}

async function advance({ orch, here, client }: Work, move: Move, stage: Stage): Promise<void> {
  const spec = withIds(specAt(move, stage), here);
  const old = await orch.service(move.name);
  if (stage === "moved" && bindsLater(move) && old !== null && !hasReached(old.Spec, "bound"))
    throw failure(`${move.name} could not bind its host ports. \`orch events\` says why`);
  if (old !== null)
    return orch.update(old.ID, (now) => {
      if (stageOf(now) === "moved" && stage !== "moved")
        throw failure(`Somebody else has deployed ${move.name} to orch`);
      // The spec in Swarm may have changed since an earlier import started the hidden tasks.
      return hasReached(now, stage) && stageOf(now) !== "hidden" ? null : spec;
    });
  await orch.call("POST", "/services/create", spec);
  // If a name is taken, orch chooses another one. The plan would then watch the wrong tasks.
  const job = await client.find("/v1/jobs/{name}/spec", { name: move.job });
  const created = job?.spec.services.find(({ name }) => name === move.service.name);
  if (created === undefined || swarmServiceName(move.job, created) !== move.name)
    throw failure(
      `${move.name} cannot become ${move.job}.${move.service.name}, because that job's name is taken`,
    );
}

/** Replaces Swarm's ids of configs and secrets by those of orch. */
function withIds(spec: Spec, here: Inventory): Spec {
  const idOf = (kind: "configs" | "secrets", name: string): string | undefined =>
    here[kind].find((each) => each.Spec.Name === name)?.ID;
  const old = spec.TaskTemplate.ContainerSpec;
  const ContainerSpec = {
    ...old,
    Configs: old?.Configs?.map((each) => ({ ...each, ConfigID: idOf("configs", each.ConfigName) })),
    Secrets: old?.Secrets?.map((each) => ({ ...each, SecretID: idOf("secrets", each.SecretName) })),
  };
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec } };
}

function swarmTasks({ swarm }: Work, { swarmId }: Move): Promise<readonly Task[]> {
  const filters = encodeURIComponent(JSON.stringify({ service: { [swarmId]: true } }));
  return swarm.call("GET", `/tasks?filters=${filters}`);
}

async function isParked({ swarm }: Work, name: string): Promise<boolean> {
  const service = await swarm.service(name);
  return service !== null && memoOf(service.Spec) !== null;
}

async function park(work: Work, move: Move, memo: Memo): Promise<void> {
  const homes = homesOf(await swarmTasks(work, move));
  await work.swarm.update(move.swarmId, (spec) => {
    const isAsPlanned =
      same(unparked(spec), move.original) && (!move.stopsFirst || same(homes, memo.homes));
    if (memoOf(spec) === null && !isAsPlanned)
      throw failure(`${move.name} or its tasks have changed in Swarm since the import began`);
    return parked(spec, memo);
  });
}

function gone(work: Work, move: Move): Look {
  return async () => {
    const nodes = await work.swarm.call<SwarmNode[]>("GET", "/nodes");
    // A node that is down never reports an end. That matters only if the data is there.
    const counts = new Set([
      ...nodes.filter(({ Status }) => Status.State !== "down").map(({ ID }) => ID),
      ...(move.stopsFirst ? move.memo.homes.map(({ node }) => node) : []),
    ]);
    const tasks = await swarmTasks(work, move);
    const runs = tasks.some(
      ({ NodeID = "", Status }) => counts.has(NodeID) && !ENDED.has(Status.State),
    );
    // Swarm forgets the tasks of a node that it has given up, although their containers may run.
    const seen = move.stopsFirst && !runs ? [...(await containersOf(work)).values()].flat() : [];
    const isThere = runs || seen.some(({ serviceId }) => serviceId === move.swarmId);
    return isThere ? `${move.name} still runs in Swarm` : null;
  };
}

function containersOf({ orch, plan }: Work): Promise<Orch["containers"]> {
  return readContainers(
    orch,
    plan.machines.flatMap(({ node }) => node ?? []),
  );
}

/** A lost task counts as ended, but its container outlives the node. So ask the engines. */
function hasNoWriter(work: Work, { name, homes }: Move, mayHaveRun: boolean): Look {
  return async () => {
    const containers = await containersOf(work);
    const silent = homes.find(({ node }) => !containers.has(node?.id ?? ""));
    if (mayHaveRun && silent !== undefined)
      return `${name} may still run on ${silent.hostname}, whose node of orch does not answer`;
    const runs = [...containers.values()].flat().some(({ serviceName }) => serviceName === name);
    return runs ? `${name} still has a container` : null;
  };
}

async function undo(work: Work, group: readonly Move[]): Promise<void> {
  const { orch, client, limitMs } = work;
  const idle = new Set<string>();
  for (const { name } of group) {
    const own = await orch.service(name);
    if (own !== null && stageOf(own.Spec) === "idle") idle.add(name);
    if (own !== null && stageOf(own.Spec) !== "moved")
      await orch.call("DELETE", `/services/${own.ID}`);
  }
  // The services start together, because one may become healthy only with another.
  const results = await Promise.allSettled(
    group.map(async (move) => {
      if (!(await isParked(work, move.name))) return;
      if ((await orch.service(move.name)) !== null)
        throw failure(
          `${move.name} stays stopped in Swarm, because somebody has deployed it to orch`,
        );
      // An earlier import may have been killed on its way back.
      await park(work, move, move.memo);
      await waitFor(limitMs, [
        ended(client, move),
        gone(work, move),
        hasNoWriter(work, move, !idle.has(move.name)),
      ]);
      await bringBack(work, move);
    }),
  );
  for (const result of results) if (result.status === "rejected") throw result.reason;
}

async function bringBack(work: Work, move: Move): Promise<void> {
  const { swarm, limitMs, plan } = work;
  const { swarmId, memo, name, job, service } = move;
  // Swarm would run the tasks of such a service a second time.
  if (memo.isComplete) return;
  const has = (
    count: number,
    pick: (tasks: readonly Task[]) => readonly unknown[],
  ): Promise<void> =>
    waitFor(limitMs, [
      async () =>
        pick(await swarmTasks(work, move)).length >= count ? null : `${name} does not run in Swarm`,
    ]);
  const isTied =
    service.type === "service" && (move.stopsFirst || dataMounts(job, service).length > 0);
  const nodes = plan.machines.map((each) => each.swarmId);
  for (let count = 1; count <= (isTied ? memo.homes.length : 0); count++) {
    await swarm.update(swarmId, (spec) => returning(spec, memo, count, nodes));
    await has(count, (tasks) =>
      tasks.filter((task) => task.NodeID && task.DesiredState === "running"),
    );
  }
  if (isTied) await has(memo.homes.length, homesOf);
  // Swarm keeps a task if only its constraints change, and its node still meets them.
  await swarm.update(swarmId, unparked);
  await has(move.needed, homesOf);
}
