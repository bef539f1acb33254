import { logHolderIds } from "../../consensus/membership.ts";
import { Prng } from "../../lib/prng.ts";
import type { NodeMessage } from "../../node/core/message.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import { isWorker } from "../../state/nodes/role.ts";
import { attackAsWorkers } from "./hostile.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const EVERY_MS = 2_000;
const ASK_MS = 2_000;
const LOOK_MS = 500;
/** The longest time that a fault of a single node lasts. */
const STORM_MS = 7_500;

/** An operator who demotes and promotes nodes, and the checks of what workers get. */
export class Workers {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  #keys = 0;
  /** Until then, a demotion may still wait at a paused node. */
  #quietAtMs = 0;

  constructor(world: SimWorld) {
    this.#world = world;
    this.#prng = new Prng(world.options.seed ^ 0x3012);
  }

  /** Changes roles at random while faults are on. */
  begin(): void {
    const world = this.#world;
    if (!world.options.hasWorkers) return;
    world.queue.after(this.#prng.between(1, 2 * EVERY_MS), () => {
      if (!world.faultsOn) return;
      const node = this.#prng.pick([...world.hosts.keys()]);
      this.#setRole(node, this.#state()?.nodes.get(node)?.role === undefined ? "worker" : "member");
      this.begin();
    });
  }

  /** Promotes all workers again, because the other drills count on every node as a voter. */
  promoteAll(): void {
    if (!this.#world.options.hasWorkers) return;
    this.#until("all workers are promoted", (state) => {
      const confined = [...state.nodes.values()].filter(({ role }) => role !== undefined);
      for (const { id } of confined) this.#setRole(id, "member");
      return confined.length === 0 && this.#world.queue.nowMs >= this.#quietAtMs;
    });
  }

  /** Demotes all nodes but two, which then attack. Returns false if there can be no worker. */
  drill(): boolean {
    const world = this.#world;
    const members = [...(this.#state()?.nodes.keys() ?? [])];
    if (!world.options.hasWorkers || members.length < 3) return false;
    world.until(world.queue.nowMs + STORM_MS);
    const ids = this.#prng.shuffle(members).slice(2);
    const hosts = ids.flatMap((id) => world.hosts.get(id) ?? []);
    this.#until("demoted nodes erase their state", (state) => {
      for (const id of ids)
        if (state.nodes.get(id)?.role === undefined) this.#setRole(id, "worker");
      return hosts.every((host) => host.node?.isWorker === true && isBlank(host));
    });
    world.until(world.queue.nowMs + STORM_MS);
    attackAsWorkers(world, hosts);
    this.promoteAll();
    return true;
  }

  /** Checks that a node which knows that the receiver is a worker sends it nothing secret. */
  sending(from: SimHost, to: NodeId, message: NodeMessage): void {
    if (!this.#world.options.hasWorkers || from.node?.isManager !== true) return;
    const { state, membership } = from.node.replica;
    const record = state.nodes.get(to);
    if (record === undefined || !isWorker(record)) return;
    if (message.kind === "raft" || logHolderIds(membership).includes(record.raftId))
      throw new Violation("confined", `${from.id} treats the worker ${to} as a log holder`);
    if (JSON.stringify(message).includes(JSON.stringify(state.joinSecret)))
      throw new Violation("confined", `the worker ${to} gets the join secret in ${message.kind}`);
  }

  #manager(): SimHost | undefined {
    return this.#world.running().find(({ node }) => node?.isManager === true);
  }

  #state(): ClusterState | undefined {
    return this.#manager()?.node?.replica.state;
  }

  #setRole(node: NodeId, role: "member" | "worker"): void {
    if (this.#state() === undefined) return;
    const world = this.#world;
    world.say(`${node} is to be a ${role}`);
    world.count(role === "worker" ? "demotion" : "promotion");
    if (role === "worker") this.#quietAtMs = world.queue.nowMs + STORM_MS + ASK_MS;
    const command = { kind: "node-role", node, role, force: true } as const;
    this.#manager()?.request(
      { kind: "write", key: `role-${++this.#keys}`, command },
      ASK_MS,
      () => {},
    );
  }

  #until(what: string, isDone: (state: ClusterState) => boolean): void {
    const world = this.#world;
    const deadlineMs = world.queue.nowMs + world.options.livenessMs;
    while (world.queue.nowMs < deadlineMs) {
      const state = this.#state();
      if (state !== undefined && isDone(state)) return;
      world.until(world.queue.nowMs + LOOK_MS);
    }
    throw new Violation("liveness", `not in time: ${what}`);
  }
}

function isBlank({ disk }: SimHost): boolean {
  return disk.durable.entries.length === 0 && disk.readState().nodes.size === 0;
}
