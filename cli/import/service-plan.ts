import { listInWords } from "../../lib/words.ts";
import { examineSpec } from "../../compose/swarm/read.ts";
import { mayJoinOverlay } from "../../state/overlay/networks.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { STACK_LABEL } from "../../state/swarm/names.ts";
import {
  DOCKER_API_LABEL,
  isEngineSocket,
  isSocketPath,
} from "../../state/services/docker-socket.ts";
import { hostPath } from "../../state/tasks/volume.ts";
import { constraintHere, type Machine } from "./machines.ts";
import { objectObstacles, rangeObstacles, runObstacles, type Scene } from "./obstacles.ts";
import {
  constraintsOf,
  homesOf,
  type Memo,
  memoOf,
  placed,
  replicasOf,
  unparked,
} from "./parking.ts";
import type { Service, Spec, Swarm } from "./shapes.ts";
import { type Move, stageOf } from "./stages.ts";

export interface ServicePlan {
  readonly name: string;
  readonly stack: string | null;
  /** `moving`: an earlier import was interrupted. `stays`: it must not run a second time. */
  readonly state: "waiting" | "moving" | "moved" | "stays";
  /** Null if the spec cannot be translated. */
  readonly move: Move | null;
  readonly notes: readonly string[];
  /** Why the service cannot move. */
  readonly obstacles: readonly string[];
}

export function planService(scene: Scene, source: Service): ServicePlan {
  const { Name: name, Labels, Mode } = source.Spec;
  const memo = memoOf(source.Spec) ?? newMemo(scene.swarm, source);
  const homes = memo.homes.flatMap(
    ({ node }) => scene.machines.find(({ swarmId }) => swarmId === node) ?? [],
  );
  const notes: string[] = [];
  const spec = specHere(scene, source, memo, homes, notes);
  const twin = scene.orch.services.find((each) => each.Spec.Name === name);
  const isMoving = twin !== undefined && stageOf(twin.Spec) !== "moved";
  const isParked = memoOf(source.Spec) !== null;
  const stays = Mode.Replicated === undefined && (Mode.Global === undefined || memo.isComplete);
  const state = stays
    ? "stays"
    : isMoving || (isParked && !twin && !memo.isRetired)
      ? "moving"
      : isParked
        ? "moved"
        : "waiting";
  const plan = { name, stack: Labels?.[STACK_LABEL] ?? null, state, notes } as const;
  const read = examineSpec(scene.references, spec, null);
  if (read.kind === "refused")
    return { ...plan, move: null, obstacles: read.refusals.map(({ message }) => message) };
  const { job, service, warnings } = read;
  const hasOverlay =
    mayJoinOverlay(service) && scene.orch.nodes.some(({ overlay }) => overlay?.status === "on");
  const reason = whyStopFirst(
    service,
    hasOverlay || (scene.orch.nodes.length === 0 && mayJoinOverlay(service)),
  );
  const stopsFirst = reason !== null;
  const nodes = homes.flatMap(({ node }) => node?.id ?? []);
  const ports = service.ports.flatMap(({ host, container, protocol, mode }) => {
    if (host === null || !hasOverlay || (mode === "host" && (stopsFirst || nodes.length === 0)))
      return [];
    return { host, container, protocol, nodes: mode === "host" ? nodes : [] };
  });
  const needed = Mode.Global
    ? homes.filter(({ isUsable }) => isUsable).length || Math.min(homes.length, 1)
    : Math.min(homes.length, service.replicas);
  const move = {
    swarmId: source.ID,
    name,
    original: unparked(source.Spec),
    spec,
    job,
    service,
    memo,
    homes,
    stopsFirst,
    needed,
    ports,
  };
  if (stays || state === "moved") return { ...plan, move, notes: [], obstacles: [] };
  if (stopsFirst && needed > 0) notes.push(`It is down while it moves, because ${reason}.`);
  notes.push(...warnings, ...remarks(scene, move));
  const obstacles = [...objectObstacles(scene, move), ...(hasOverlay ? rangeObstacles(scene) : [])];
  if (!isParked) obstacles.push(...runObstacles(scene, move, source, twin));
  return { ...plan, move, obstacles };
}

function newMemo(swarm: Swarm, { ID, Spec: spec }: Service): Memo {
  const tasks = swarm.tasks.filter(({ ServiceID }) => ServiceID === ID);
  const isComplete =
    tasks.length > 0 &&
    replicasOf(spec) > 0 &&
    tasks.every(({ DesiredState }) => !["running", "ready"].includes(DesiredState));
  return {
    replicas: replicasOf(spec),
    constraints: [...constraintsOf(spec)],
    homes: homesOf(tasks),
    isComplete,
    isRetired: false,
  };
}

/** Replaces what has a meaning only in this Swarm. Adds a note for each change that shows. */
function specHere(
  { swarm, orch, machines }: Scene,
  source: Service,
  memo: Memo,
  homes: readonly Machine[],
  notes: string[],
): Spec {
  const { Networks: older, ...spec } = unparked(source.Spec);
  const Networks = (spec.TaskTemplate.Networks ?? older)?.map((each) => ({
    ...each,
    Target: swarm.networks.find(({ Id }) => Id === each.Target)?.Name ?? each.Target,
  }));
  const asked = spec.EndpointSpec?.Ports ?? [];
  const chosen = source.Endpoint?.Ports?.filter(
    (port) =>
      port.PublishedPort && !asked.some((each) => each.PublishedPort === port.PublishedPort),
  );
  const Ports = asked.map((port) => {
    const given = chosen?.find(
      (each) => each.TargetPort === port.TargetPort && each.Protocol === port.Protocol,
    );
    if (port.PublishedPort || given === undefined) return port;
    notes.push(
      `It keeps the port ${given.PublishedPort} that Swarm has chosen. Add it to your own file.`,
    );
    return given;
  });
  const constraints = memo.constraints.map((text) => {
    const here = constraintHere(text, machines);
    if (here !== text) notes.push(`"${text}" becomes "${here}". Change it in your own file too.`);
    return here;
  });
  const others = orch.nodes.filter(
    ({ id, status }) => status !== "left" && !homes.some(({ node }) => node?.id === id),
  );
  if (mustStay(spec, Networks?.[0]?.Target === "host") && homes.length > 0 && others.length > 0) {
    constraints.push(...others.map(({ name }) => `node.hostname != ${name}`));
    const names = listInWords(homes.map(({ hostname }) => hostname));
    notes.push(
      `New constraints keep it on ${names}, because its ports or data are only there. Add them to your own file.`,
    );
  }
  const Labels = { ...spec.Labels };
  if (isOnManagersByChance(spec, homes) && !(DOCKER_API_LABEL in Labels)) {
    Labels[DOCKER_API_LABEL] = "swarm";
    notes.push(
      `It gets the label ${DOCKER_API_LABEL}=swarm, because it has the socket of a manager. Add it to deploy.labels in your own file.`,
    );
  }
  return placed(
    {
      ...spec,
      Labels,
      TaskTemplate: { ...spec.TaskTemplate, Networks },
      EndpointSpec: { ...spec.EndpointSpec, Ports },
    },
    memo.isComplete ? 0 : memo.replicas,
    constraints,
  );
}

/** Whether the service has the socket of a manager, although it does not ask for one. */
function isOnManagersByChance(spec: Spec, homes: readonly Machine[]): boolean {
  if (spec.Mode.Global || constraintsOf(spec).some((text) => /node\.role/i.test(text)))
    return false;
  const mounts = spec.TaskTemplate.ContainerSpec?.Mounts ?? [];
  const hasSocket = mounts.some(({ Source = "" }) => isSocketPath(Source));
  return hasSocket && homes.length > 0 && homes.every(({ isManager }) => isManager);
}

/** Whether orch could choose other machines than Swarm, although the service needs these ones. */
function mustStay(spec: Spec, hasHostNetwork: boolean): boolean {
  const has = (form: RegExp): boolean => constraintsOf(spec).some((text) => form.test(text));
  if (has(/node\.(?:id|hostname)\s*==/i)) return false;
  const ports = spec.EndpointSpec?.Ports ?? [];
  const usesHost = hasHostNetwork || ports.some((port) => port.PublishMode === "host");
  const data = (spec.TaskTemplate.ContainerSpec?.Mounts ?? []).filter(
    ({ Source = "" }) => Source !== "" && hostPath(Source) !== null,
  );
  // Roles may differ here, and orch ties no global service or read-only path to its machines.
  const hasRole = has(/node\.role/i);
  if (spec.Mode.Global) return hasRole && (usesHost || data.length > 0);
  return (
    usesHost || (hasRole && data.some((each) => each.ReadOnly && each.Source?.startsWith("/")))
  );
}

function whyStopFirst(
  { volumes, ports, options }: ServiceSpec,
  hasOverlay: boolean,
): string | null {
  const written = volumes.find(
    (each) =>
      (each.kind === "named" || (each.kind === "bind" && hostPath(each.source) !== null)) &&
      !each.readOnly,
  );
  if (written !== undefined) return `it writes to ${written.target}`;
  if (options.networkMode === "host") return "it uses the network of its machine";
  return ports.length > 0 && !hasOverlay ? "it publishes ports without orch's overlay" : null;
}

function* remarks({ orch }: Scene, { service, memo, needed, stopsFirst }: Move): Generator<string> {
  if (memo.isComplete)
    yield "Its tasks have ended. It gets 0 replicas, so that they do not run again.";
  else if (service.type === "service" && needed < service.replicas)
    yield `Only ${needed} of its ${service.replicas} tasks run in Swarm, so the move waits for the same number in orch.`;
  if (service.dockerApi !== undefined)
    yield "Its Docker socket will show the services of orch, and no longer those of Swarm.";
  else if (service.volumes.some(isEngineSocket))
    yield "Its Docker socket will not show the services of orch. For that it needs the label orch.docker-api=swarm.";
  const nodes = new Set(memo.homes.map(({ node }) => node));
  const hasSlotData = JSON.stringify(service.volumes).includes(".Task.Slot");
  // Constraints hold for all replicas, so they cannot lead one slot to a machine that has another.
  if (hasSlotData && nodes.size > 1 && nodes.size < memo.homes.length)
    yield "If the move fails, Swarm may start one of its replicas on a machine without that replica's data.";
  if (stopsFirst && service.image?.includes("@") === false)
    yield `Its image has no digest, so orch may start a newer ${service.image} than Swarm runs.`;
  for (const { kind, name } of service.files)
    if (kind === "secret" && orch.secrets.some((each) => each.Spec.Name === name))
      yield `It gets the secret ${name} that orch already has. To give other content, run \`orch secret rm ${name}\` first.`;
}
