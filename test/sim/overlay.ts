import { isInRange } from "../../lib/net/ip-range.ts";
import { Prng } from "../../lib/prng.ts";
import type { Effect, NodeInput } from "../../node/core/effect.ts";
import type { NodeMessage } from "../../node/core/message.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId, TaskId } from "../../state/ids.ts";
import { Directory } from "../../state/overlay/directory.ts";
import { ownerOf } from "../../state/services/owner.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";
import type { HostWorld } from "./host-world.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";

/** The 10 s of a drain, less what a fast clock takes off. */
const SURE_DRAIN_MS = 9_000;
/** The 7.5 s of the wait for a proxy, less what a fast clock takes off. */
const SURE_POLL_MS = 6_750;
/** How long a kernel may refuse new tables. */
const BROKEN_MS = 14_000;

type Rows = Extract<Effect, { kind: "overlay" }>;

/** The overlay of one machine: a slow kernel, and the checks of decision 0042. */
export class SimOverlay {
  /** It outlives the node's process. */
  readonly #kernel: Directory = new Directory();
  readonly #world: HostWorld;
  readonly #host: SimHost;
  readonly #prng: Prng;
  #busyUntilMs = 0;
  /** The tasks whose rows the node has ever received. */
  readonly #known: Set<TaskId>;
  /** The tasks that the kernel has drained. An earlier manager may bring their old rows back. */
  readonly #drained: Set<TaskId> = new Set();
  /** When this node first saw that a task is to stop. */
  readonly #stopsAtMs: Map<TaskId, number> = new Map();
  /** When this node saw that a task which a proxy may know was replaced. */
  readonly #replacedAtMs: Map<TaskId, number> = new Map();
  /** Until when this node had a reason not to wait for another one. */
  readonly #excusedUntilMs: Map<NodeId, number> = new Map();

  constructor(world: HostWorld, host: SimHost) {
    this.#world = world;
    this.#host = host;
    // A clone has the rows that were on the disk of its original.
    const original = world.hosts.get(host.id)?.overlay ?? null;
    this.#known = new Set(original === null ? [] : original.#known);
    this.#prng = new Prng(world.options.seed ^ (world.hosts.size << 20));
  }

  /** Call this after each turn of the node. */
  handled(state: ClusterState, inputs: readonly NodeInput[], effects: readonly Effect[]): void {
    const { nowMs } = this.#world.queue;
    const events = effects.flatMap((effect) => (effect.kind === "events" ? effect.events : []));
    for (const { type, node, task } of events) {
      if (type === "node" && node !== null)
        this.#excusedUntilMs.set(node, Math.max(nowMs, this.#excusedUntilMs.get(node) ?? 0));
      const stopped = task === null ? undefined : state.tasks.get(task);
      if (stopped?.desired !== "stopped" || this.#stopsAtMs.has(stopped.id)) continue;
      this.#stopsAtMs.set(stopped.id, nowMs);
      if (isJustReplaced(state, stopped)) this.#replacedAtMs.set(stopped.id, nowMs);
    }
    for (const [task, atMs] of this.#replacedAtMs)
      if (nowMs - atMs >= SURE_POLL_MS || !servesProxy(state, task))
        this.#replacedAtMs.delete(task);
    const lost = inputs.flatMap((input) => (input.kind === "peer-lost" ? input.peer : []));
    for (const peer of lost) this.#excusedUntilMs.set(peer, Infinity);
    for (const effect of effects) {
      if (effect.kind === "overlay") this.#receive(effect);
      if (effect.kind === "send" && !lost.includes(effect.to))
        this.#sends(state, effect.to, effect.message);
      if (effect.kind !== "engine" || effect.step.kind !== "create") continue;
      const { task, address } = effect.step.spec;
      if (address !== undefined && !this.#known.has(task))
        throw new Violation("row before start", `${this.#host.id} creates ${task} without its row`);
    }
  }

  #receive(rows: Rows): void {
    const { queue, faultsOn } = this.#world;
    const { life } = this.#host;
    for (const { task } of rows.change.endpoints.upsert) this.#known.add(task);
    const mostMs = faultsOn ? (this.#prng.chance(20) ? BROKEN_MS : 400) : 20;
    const delayMs = this.#prng.between(1, mostMs);
    this.#busyUntilMs = Math.max(this.#busyUntilMs + 1, queue.nowMs + delayMs);
    queue.after(this.#busyUntilMs - queue.nowMs, () => {
      if (this.#host.life === life) this.#apply(rows);
    });
  }

  #apply({ change, full, revision }: Rows): void {
    for (const { after } of this.#kernel.apply(change, full).endpoints)
      if (after?.state === "draining") this.#drained.add(after.task);
    const { peers, services, endpoints } = this.#kernel;
    const all = [
      ...[...peers.values()].map(({ subnet }) => subnet),
      ...[...services.values(), ...endpoints.values()].map(({ address }) => address),
    ];
    if (new Set(all).size < all.length)
      throw new Violation("unique addresses", `${this.#host.id} has ${all.join(", ")}`);
    for (const { task, node, address } of change.endpoints.upsert) {
      if (!isInRange(address, peers.get(node)?.subnet ?? ""))
        throw new Violation("unique addresses", `${task} is outside the subnet of ${node}`);
    }
    this.#host.deliver({ kind: "overlay-applied", revision });
  }

  #sends(state: ClusterState, to: NodeId, message: NodeMessage): void {
    if (message.kind === "session-beat-reply" && this.#excusedUntilMs.get(to) === Infinity)
      this.#excusedUntilMs.set(to, this.#world.queue.nowMs);
    if (message.kind !== "session-update") return;
    for (const { desired, container } of message.tasks?.upsert ?? []) {
      if (desired === "stopped" && this.#replacedAtMs.has(container.task))
        throw new Violation(
          "poll before stop",
          `${container.task} stops before a proxy has polled`,
        );
      if (desired === "stopped" && state.tasks.get(container.task)?.state === "running")
        this.#checkDrained(state, container.task);
    }
  }

  /** Looks only at tasks with published ports, because every node may send them connections. */
  #checkDrained(state: ClusterState, task: TaskId): void {
    const sinceMs = this.#stopsAtMs.get(task) ?? 0;
    if (this.#world.queue.nowMs - sinceMs >= SURE_DRAIN_MS) return;
    for (const { id, overlay } of this.#world.hosts.values()) {
      if (overlay === null || state.nodes.get(id)?.liveness !== "ready") continue;
      if ((this.#excusedUntilMs.get(id) ?? 0) >= sinceMs || overlay.#drained.has(task)) continue;
      const row = overlay.#kernel.endpoints.get(task);
      if (row?.state === "serving" && row.ports.length > 0)
        throw new Violation(
          "drain before stop",
          `${task} is told to stop, but ${id} still uses it`,
        );
    }
  }

  /** Says how the kernel differs from the state of a healed cluster. Null if it does not. */
  difference(state: ClusterState): string | null {
    const { id } = this.#host;
    const { peers, endpoints } = this.#kernel;
    const up = [...peers.values()].filter(({ isDown }) => !isDown);
    if (up.length !== state.nodes.size || peers.size !== up.length) return `${id} has old peers`;
    const live = [...state.tasks.values()].filter(
      (task) => task.address !== null && !isTerminal(task.state),
    );
    const jobs = new Set(
      live.filter(({ node }) => node === id).map(({ job, spec }) => ownerOf(job, spec)),
    );
    const needed = live.filter(
      ({ job, spec, ports }) =>
        jobs.has(ownerOf(job, spec)) || ports.length > 0 || spec.routes !== undefined,
    );
    const wrong = needed.find((task) => {
      const row = endpoints.get(task.id);
      if ((row?.role === "active") !== (task.isActive === true)) return true;
      return row?.address !== task.address || (isSteady(task) && row.state !== "serving");
    });
    if (wrong !== undefined) return `${id} lacks the present row of ${wrong.id}`;
    return endpoints.size > needed.length ? `${id} has rows that it does not need` : null;
  }
}

/** Whether the last change of the task was the promotion of its successor. */
function isJustReplaced(state: ClusterState, { job, service, slot, modifiedIndex }: Task): boolean {
  const current = state.tasksOfSlot(job, service, slot).at(-1);
  return current?.desired === "running" && current.currentIndex === modifiedIndex;
}

/** Whether the task would answer a proxy that still has its address. */
function servesProxy(state: ClusterState, id: TaskId): boolean {
  const task = state.tasks.get(id);
  if (task?.state !== "running" || task.healthy === false || task.address === null) return false;
  const job = state.jobs.get(task.job);
  const service = job?.spec.services.find(({ name }) => name === task.service);
  return service?.labels?.["traefik.enable"] === "true" && !job?.stopped.includes(task.service);
}

function isSteady({ state, desired, pause, spec, trial }: Task): boolean {
  // A trial does not end while its rollout is paused.
  if (trial !== undefined) return false;
  if (spec.health !== null || spec.command?.[0] === "exit") return false;
  return state === "running" && desired === "running" && pause === null;
}
