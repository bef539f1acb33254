import { fault, OrchError } from "../../lib/errors.ts";
import { didYouMean } from "../../lib/suggest.ts";
import { listInWords } from "../../lib/words.ts";
import {
  NO_REFERENCES,
  type References,
  type ServiceReference,
} from "../../compose/swarm/references.ts";
import { STACK_LABEL } from "../../state/swarm/names.ts";
import { engineVolumeName, hostPath } from "../../state/tasks/volume.ts";
import { type Place, placeData } from "./data.ts";
import { type Machine, matchMachines } from "./machines.ts";
import { planService, type ServicePlan } from "./service-plan.ts";
import type { Content, Labels, Network, Orch, Swarm } from "./shapes.ts";
import type { Move } from "./stages.ts";

export interface Wish {
  /** Names of stacks and services. None means the whole Swarm. */
  readonly names: readonly string[];
  readonly discardsAnonymous: boolean;
}

export interface Plan {
  readonly machines: readonly Machine[];
  readonly services: readonly ServicePlan[];
  /** The services that the user has asked for. */
  readonly chosen: readonly ServicePlan[];
  /** The services of a group move together, because they share networks or data. */
  readonly groups: readonly (readonly Move[])[];
  /** By the name of the service. */
  readonly places: ReadonlyMap<string, readonly Place[]>;
  /** These three lists have only what orch still lacks. */
  readonly networks: readonly Network[];
  readonly configs: readonly Content[];
  readonly secrets: readonly Content[];
  readonly notes: readonly string[];
}

/** Decides how a Swarm moves, without I/O. Throws OrchError if a name is unknown. */
export function planImport(swarm: Swarm, orch: Orch, wish: Wish): Plan {
  const { names } = wish;
  const machines = matchMachines(swarm.nodes, orch.nodes);
  const { services, places } = planServices(swarm, orch, machines, wish);
  const known = new Set(services.flatMap(({ name, stack }) => [name, stack ?? name]));
  const unknown = names.find((name) => !known.has(name));
  if (unknown !== undefined) {
    const hint = didYouMean(unknown, known, "docker service ls");
    throw new OrchError(fault("not-found", `The Swarm has no stack or service "${unknown}"`, hint));
  }
  const isNamed = (name: string | null | undefined): boolean =>
    names.length === 0 || names.includes(name ?? "");
  const chosen = services.filter(({ name, stack }) => isNamed(name) || isNamed(stack));
  const moves = chosen.filter(isDue).flatMap(({ move }) => move ?? []);
  const used = new Set(
    moves.flatMap((move) => [
      ...linksOf(move),
      ...move.service.files.map(({ kind, name }) => `${kind} ${name}`),
    ]),
  );
  const isWanted = (key: string, labels?: Labels | null): boolean =>
    used.has(key) || isNamed(labels?.[STACK_LABEL]);
  const lacking = (kind: "configs" | "secrets"): readonly Content[] =>
    swarm[kind].filter(
      ({ Spec }) =>
        !Spec.Templating?.Name && !orch[kind].some((each) => each.Spec.Name === Spec.Name),
    );
  const networks = swarm.networks
    .filter(
      ({ Driver, Ingress, Name, Labels: labels }) =>
        Driver === "overlay" && !Ingress && isWanted(`network ${Name}`, labels),
    )
    .filter(
      ({ Name }) => !orch.networks.some((each) => each.Name === Name && each.Scope === "swarm"),
    );
  const unused = lacking("secrets").filter(
    ({ Spec }) => !used.has(`secret ${Spec.Name}`) && isNamed(Spec.Labels?.[STACK_LABEL]),
  );
  return {
    machines,
    services,
    chosen,
    groups: groupsOf(moves),
    places,
    networks,
    configs: lacking("configs").filter(({ Spec }) => isWanted(`config ${Spec.Name}`, Spec.Labels)),
    secrets: lacking("secrets").filter(({ Spec }) => used.has(`secret ${Spec.Name}`)),
    notes: [
      ...gaps(moves, services),
      ...networkNotes(networks),
      ...workerNotes(machines),
      ...unused.map(
        ({ Spec }) => `The secret ${Spec.Name} is left out, because no service that moves uses it.`,
      ),
    ],
  };
}

function workerNotes(machines: readonly Machine[]): readonly string[] {
  const workers = machines.filter(({ isManager }) => !isManager).map(({ hostname }) => hostname);
  if (workers.length === 0) return [];
  return [
    `The Swarm's workers (${workers.join(", ")}) become full members in orch. Whoever is root on one of them can read every secret and control the whole cluster, so join only machines that you trust like a manager.`,
  ];
}

export function isDue({ state }: ServicePlan): boolean {
  return state === "waiting" || state === "moving";
}

function planServices(
  swarm: Swarm,
  orch: Orch,
  machines: readonly Machine[],
  { discardsAnonymous }: Wish,
): Pick<Plan, "services" | "places"> {
  const taken: ServiceReference[] = [];
  const networks = [...new Map(swarm.networks.map((each) => [each.Name, each])).values()].map(
    ({ Id, Name, Internal, Attachable }) => ({
      id: Id,
      name: Name,
      settings: {
        ...(Internal && { isInternal: true as const }),
        ...(Attachable && { isAttachable: true as const }),
      },
    }),
  );
  const references: References = {
    networks: () => networks,
    networkId: (name) =>
      networks.find((each) => each.name === name)?.id ?? NO_REFERENCES.networkId(name),
    files: (kind) =>
      (kind === "config" ? swarm.configs : swarm.secrets).map(({ ID, Spec }) => ({
        id: ID,
        name: Spec.Name,
      })),
    services: () => taken,
    namesInJob: (job) => taken.filter((each) => each.job === job).map(({ service }) => service),
  };
  const plans = swarm.services
    .toSorted((a, b) => (a.Spec.Name < b.Spec.Name ? -1 : 1))
    .map((source) => {
      const plan = planService({ swarm, orch, machines, references, discardsAnonymous }, source);
      const { name, stack, move } = plan;
      if (move !== null)
        taken.push({ name, job: move.job, service: move.service.name, stack: stack ?? undefined });
      return plan;
    });
  const places = new Map<string, readonly Place[]>();
  const obstacles = new Map<string, string>();
  const moves = plans.flatMap(({ move, state }) => (state === "stays" ? [] : (move ?? [])));
  // A service with more replicas has more ways to fit the others, so it comes later.
  for (const move of moves.toSorted((a, b) => a.homes.length - b.homes.length)) {
    const found = placeData(move, [...places.values()].flat());
    if (typeof found === "string") obstacles.set(move.name, found);
    else places.set(move.name, found);
  }
  const services = plans.map((plan) =>
    isDue(plan)
      ? { ...plan, obstacles: plan.obstacles.concat(obstacles.get(plan.name) ?? []) }
      : plan,
  );
  return { services, places };
}

function networksOf({ spec }: Move): readonly string[] {
  const names = (spec.TaskTemplate.Networks ?? []).map(({ Target }) => Target);
  return names.filter((name) => name !== "host" && name !== "bridge");
}

function linksOf(move: Move): readonly string[] {
  const data = move.service.volumes.flatMap((volume) => {
    if (volume.kind === "named") return engineVolumeName(move.job, volume);
    return volume.kind === "bind" && !volume.readOnly ? (hostPath(volume.source) ?? []) : [];
  });
  return [...networksOf(move).map((name) => `network ${name}`), ...data];
}

function groupsOf(moves: readonly Move[]): readonly (readonly Move[])[] {
  let groups: { readonly links: ReadonlySet<string>; readonly members: readonly Move[] }[] = [];
  for (const move of moves) {
    const own = linksOf(move);
    const joined = groups.filter(({ links }) => own.some((link) => links.has(link)));
    const members = [...joined.flatMap((group) => group.members), move];
    groups = groups.filter((group) => !joined.includes(group));
    groups.push({ links: new Set(members.flatMap(linksOf)), members });
  }
  return groups.map(({ members }) => members);
}

export function namesOf(moves: readonly { readonly name: string }[]): string {
  return listInWords(moves.map(({ name }) => name));
}

/** Says which requests will fail. */
function* gaps(moves: readonly Move[], services: readonly ServicePlan[]): Generator<string> {
  const behind = services
    .filter(isDue)
    .flatMap(({ move }) => (move === null || moves.includes(move) ? [] : move));
  for (const group of groupsOf(moves)) {
    const down = group.filter(({ stopsFirst, needed }) => stopsFirst && needed > 0);
    if (down.length > 0 && group.length > 1)
      yield `Requests that need ${namesOf(down)} fail from the stop in Swarm until ${namesOf(group)} are healthy in orch.`;
    const networks = new Set(group.flatMap(networksOf));
    const cut = behind.filter((move) => networksOf(move).some((name) => networks.has(name)));
    if (cut.length > 0)
      yield `${namesOf(group)} will be cut off from ${namesOf(cut)}, because the networks of Swarm and orch are separate. Move them together.`;
  }
}

function* networkNotes(networks: readonly Network[]): Generator<string> {
  if (networks.length > 0)
    yield "Containers get addresses from orch's range. Change settings that name a subnet of Swarm.";
  for (const { Name, Attachable, EnableIPv6 } of networks) {
    if (Attachable)
      yield `Containers from \`docker run\` in the network ${Name} will not reach the moved services.`;
    if (EnableIPv6) yield `The network ${Name} will have no IPv6.`;
  }
}
