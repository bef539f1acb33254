import { present } from "../../lib/assert.ts";
import type { NodeId } from "../../state/ids.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import type { SimHost } from "../../test/sim/host.ts";
import { quantile } from "../consensus/numbers.ts";
import type { Account, Longest } from "./meter.ts";
import type { ScaleWorld } from "./world.ts";

/**
 * The situations that bench/scale.ts measures: many nodes join (`form`), tasks start (`deploy`),
 * nothing happens (`quiet`), and nodes fail (`lose`, `restart`).
 */

/**
 * How many nodes the cluster has before all others join. A larger cluster would not have more log
 * holders.
 */
const FOUNDERS = 9;
const TASKS_PER_NODE = 2;
const FORM_MS = 600_000;
const CALM_MS = 2_000;
const MEASURE_MS = 4_000;
const LOSS_MS = 60_000;
const SECOND_MS = 1_000;

export interface Joins {
  readonly count: number;
  /** When all nodes had joined, in virtual time. */
  readonly endMs: number;
  /** How long it took until each node knew all members and the manager. */
  readonly ms: number;
  readonly memberMessages: number;
  readonly memberBytes: number;
  readonly dials: number;
  /** The CPU time of the manager's node, for the core and for encoding messages. */
  readonly managerMs: number;
  /** The part of `managerMs` in the busiest second. */
  readonly busiestMs: number;
  /** The median CPU time of the core on the other nodes. */
  readonly otherMs: number;
  readonly longest: Longest;
  readonly longestOther: Longest;
}

/** What the nodes of one kind send, receive and compute in a second. */
export interface Rates {
  readonly nodes: number;
  readonly median: Account;
  readonly most: Account;
  readonly connections: readonly number[];
}

export interface TrafficRates {
  readonly members: Rates;
  readonly holders: Rates;
  readonly manager: Rates;
  readonly longest: Longest;
  readonly longestOther: Longest;
}

export interface SceneLoss {
  readonly fallen: number;
  readonly downMs: readonly number[];
  readonly replacedMs: readonly number[];
  /** How many healthy nodes were declared down. */
  readonly falseDowns: number;
  /** The number of suspicions and indirect probes, including the replies to such probes. */
  readonly alarms: number;
  readonly memberBytes: number;
  readonly longest: Longest;
  readonly longestOther: Longest;
}

/** Starts a small cluster that all other nodes then join at once. */
export async function form(world: ScaleWorld, nodes: number): Promise<Joins> {
  world.found();
  await world.until("it manages", FORM_MS, () => world.manager() !== null);
  const founders = Math.min(FOUNDERS, nodes - 1);
  world.join(founders - 1, world.holders());
  await world.until("the founders are there", FORM_MS, () => areAllThere(world));
  await world.until("as many voters as are wanted", FORM_MS, () => areVotersChosen(world));
  await world.pass(CALM_MS);
  const contacts = [...world.hosts.values()];
  world.meter.reset();
  world.dials = 0;
  const count = nodes - founders;
  world.join(count, contacts);
  const manager = present(world.manager(), "it manages");
  const spentMs = (): number => {
    const { cpuMs, encodeMs } = world.meter.of(manager.id);
    return cpuMs + encodeMs;
  };
  const marks: { readonly atMs: number; readonly spentMs: number }[] = [];
  const ms = await world.until("all have joined", FORM_MS, () => {
    marks.push({ atMs: world.queue.nowMs, spentMs: spentMs() });
    return areAllThere(world);
  });
  const busiest = marks.map((mark) => {
    const earlier = marks.find(({ atMs }) => atMs >= mark.atMs - SECOND_MS) ?? mark;
    return mark.spentMs - earlier.spentMs;
  });
  const { messages, bytes } = withMembers(world);
  const others = [...world.hosts.keys()]
    .filter((id) => id !== manager.id)
    .map((id) => world.meter.of(id).cpuMs);
  return {
    count,
    endMs: world.queue.nowMs,
    ms,
    memberMessages: messages,
    memberBytes: bytes,
    dials: world.dials,
    managerMs: spentMs(),
    busiestMs: Math.max(...busiest),
    otherMs: quantile(others, 0.5),
    longest: world.meter.longest("manager"),
    longestOther: world.meter.longest("others"),
  };
}

function withMembers(world: ScaleWorld): { readonly messages: number; readonly bytes: number } {
  return world.meter.byKind.get("session-update with members") ?? { messages: 0, bytes: 0 };
}

/** Whether every node knows all members and the manager. */
export function areAllThere(world: ScaleWorld): boolean {
  const { size } = world.hosts;
  for (const { node } of world.hosts.values()) {
    if (node === null || node.memberList.members.length !== size || node.manager === null)
      return false;
  }
  return true;
}

function areVotersChosen(world: ScaleWorld): boolean {
  const { node } = present(world.manager(), "somebody manages");
  const { voters, outgoing, learners } = present(node, "it runs").replica.membership;
  const { size } = world.hosts;
  const wanted = size < 3 ? 1 : size < 7 ? 3 : 5;
  const standbys = Math.min(2, size - wanted);
  return outgoing.length === 0 && voters.length === wanted && learners.length === standbys;
}

/** Measures a cluster in which nothing happens except that tasks run. */
export async function quiet(world: ScaleWorld): Promise<TrafficRates> {
  await world.pass(CALM_MS);
  world.meter.reset();
  await world.pass(MEASURE_MS);
  const [manager, ...holders] = world.holders().map(({ id }) => id);
  const holding = new Set([present(manager, "somebody manages"), ...holders]);
  const connections = world.connections();
  const rates = (of: readonly NodeId[]): Rates => {
    const accounts = of.map((id) => world.meter.of(id));
    return {
      nodes: of.length,
      median: perSecond(accounts, (values) => quantile(values, 0.5)),
      most: perSecond(accounts, (values) => Math.max(...values)),
      connections: of.map((id) => connections.get(id) ?? 0),
    };
  };
  return {
    members: rates([...world.hosts.keys()].filter((id) => !holding.has(id))),
    holders: rates(holders),
    manager: rates(manager === undefined ? [] : [manager]),
    longest: world.meter.longest("manager"),
    longestOther: world.meter.longest("others"),
  };
}

function perSecond(
  accounts: readonly Account[],
  one: (values: readonly number[]) => number,
): Account {
  const of = (pick: (account: Account) => number): number =>
    one(accounts.map((account) => (pick(account) * 1000) / MEASURE_MS));
  return {
    sent: of(({ sent }) => sent),
    sentBytes: of(({ sentBytes }) => sentBytes),
    received: of(({ received }) => received),
    receivedBytes: of(({ receivedBytes }) => receivedBytes),
    cpuMs: of(({ cpuMs }) => cpuMs),
    encodeMs: of(({ encodeMs }) => encodeMs),
  };
}

/** Runs a service on all nodes, or updates it to another image in two turns. */
export async function deploy(world: ScaleWorld, image: string): Promise<void> {
  const replicas = TASKS_PER_NODE * world.hosts.size;
  const update = { parallelism: replicas / 2, monitorMs: SECOND_MS };
  const manager = present(world.manager(), "somebody manages");
  world.write(manager, jobPut("load", serviceSpec("web", { image, replicas, update })), () => {});
  const isNew = ({ state, spec }: Task): boolean => state === "running" && spec.image === image;
  await world.until("each task runs once", FORM_MS, () => {
    return world.state.tasksOfJob("load").filter(isNew).length === replicas && runsOnce(world);
  });
}

/** Whether the engines run one container for each slot, and those that the manager knows of. */
function runsOnce({ hosts, state }: ScaleWorld): boolean {
  const running = [...hosts.values()].flatMap(({ engine }) => engine?.running() ?? []);
  const tasks = running.map((id) => state.tasks.get(id));
  const slots = new Set(tasks.flatMap((task) => (task?.state === "running" ? task.slot : [])));
  return running.length === slots.size && slots.size === TASKS_PER_NODE * hosts.size;
}

/** Kills all nodes and starts them again. Their containers keep running meanwhile. */
export async function restart(world: ScaleWorld): Promise<void> {
  for (const host of world.hosts.values()) world.kill(host, "silent");
  for (const host of world.hosts.values()) world.start(host);
  await world.until("all are back", LOSS_MS, () => areAllThere(world) && isWhole(world));
}

/**
 * Picks nodes that do not hold the log. It picks a node again only when too few others are left.
 */
export class Victims {
  readonly #world: ScaleWorld;
  #queue: SimHost[] = [];

  constructor(world: ScaleWorld) {
    this.#world = world;
  }

  take(count: number): SimHost[] {
    const holding = new Set(this.#world.holders());
    const { nodes } = this.#world.state;
    const fit = (): SimHost[] =>
      this.#queue.filter((host) => nodes.get(host.id)?.liveness === "ready" && !holding.has(host));
    if (fit().length < count)
      this.#queue = this.#world.prng.shuffle([...this.#world.hosts.values()]);
    const taken = new Set(fit().slice(0, count));
    this.#queue = this.#queue.filter((host) => !taken.has(host));
    return [...taken];
  }
}

/**
 * Makes these nodes fail at once. Measures until they are declared down and their tasks are placed
 * elsewhere, but at least for `alarmMs`, so that false alarms are noticed. Then starts the nodes
 * again.
 */
export async function lose(
  world: ScaleWorld,
  fallen: readonly SimHost[],
  how: "reset" | "silent",
  alarmMs: number,
): Promise<SceneLoss> {
  const ids = new Set(fallen.map(({ id }) => id));
  const slots = new Set<string>();
  for (const { id } of fallen) {
    for (const task of world.state.tasksOfNode(id)) {
      // A task that is being stopped has its successor already.
      if (!isTerminal(task.state) && task.desired === "running")
        slots.add(`${task.job}.${task.service}.${task.slot}`);
    }
  }
  world.meter.reset();
  const atMs = world.queue.nowMs;
  const downMs = new Map<NodeId, number>();
  const placedMs = new Map<string, number>();
  let falseDowns = 0;
  let seen = world.applied.length;
  const look = (): void => {
    for (const { event, atMs: appliedMs } of world.applied.slice(seen)) {
      const { type, node, slot, to } = event;
      if (type === "node" && to === "down" && node !== null) {
        if (ids.has(node)) downMs.set(node, appliedMs - atMs);
        else falseDowns += 1;
      }
      const isPlaced = type === "task" && to === "assigned" && node !== null && !ids.has(node);
      if (isPlaced && slot !== null && slots.has(slot) && !placedMs.has(slot))
        placedMs.set(slot, appliedMs - atMs);
    }
    seen = world.applied.length;
  };
  for (const host of fallen) world.kill(host, how);
  await world.until("all are down and replaced", LOSS_MS, () => {
    look();
    return downMs.size === ids.size && placedMs.size === slots.size;
  });
  await world.pass(Math.max(0, alarmMs - (world.queue.nowMs - atMs)));
  look();
  const kinds = ["alerts", "probe-indirect", "probe-indirect-reply"];
  const counts = kinds.map((kind) => world.meter.byKind.get(kind)?.messages ?? 0);
  const loss = {
    fallen: fallen.length,
    downMs: [...downMs.values()],
    replacedMs: [...placedMs.values()],
    falseDowns,
    alarms: counts.reduce((sum, count) => sum + count, 0),
    memberBytes: withMembers(world).bytes,
    longest: world.meter.longest("manager"),
    longestOther: world.meter.longest("others"),
  };
  for (const host of fallen) world.start(host);
  await world.until("all are back", LOSS_MS, () => areAllThere(world) && isWhole(world));
  return loss;
}

function isWhole(world: ScaleWorld): boolean {
  if (world.manager() === null) return false;
  const nodes = [...world.state.nodes.values()];
  return nodes.every(({ liveness }) => liveness === "ready") && runsOnce(world);
}
