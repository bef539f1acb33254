import { present } from "../../lib/assert.ts";
import { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { openOperations } from "../../state/data/records.ts";
import type { TaskId } from "../../state/ids.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isUp } from "../../state/tasks/task.ts";
import { jobPut } from "../fixtures/cluster.ts";
import { convergence } from "./convergence.ts";
import type { SimHost } from "./host.ts";
import { replicaSet } from "./replica-sets.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const JOB = "elected";
const STEP_MS = 250;
const STORM_MS = 90_000;
const CRASH_EVERY_MS = 2_500;
const LONGEST_FAULT_MS = 30_000;

/**
 * A database elects its primary, while a user updates, drains and moves it, and machines fail. The
 * replay of the log checks each step. In the end, all replicas run, and only the primary is active.
 */
export class ReplicaDrill {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #service: ServiceSpec;
  #primary: TaskId | null = null;
  #calmAtMs = 0;
  #keys = 0;

  constructor(world: SimWorld) {
    this.#world = world;
    this.#prng = new Prng(world.options.seed ^ 0xe1ec);
    this.#service = replicaSet(this.#prng, this.#prng.chance(700));
  }

  /** Returns false if the cluster cannot have three replicas. */
  run(): boolean {
    const [world, prng, { nodes }] = [this.#world, this.#prng, this.#state];
    const isLeaving = [...nodes.values()].some(({ leaving }) => leaving);
    if (nodes.size < 3 || nodes.size > 9 || isLeaving) return false;
    for (const host of world.hosts.values()) this.#prepare(host);
    this.#settle();
    world.count("replica set");
    for (let atMs = 0; atMs < STORM_MS; atMs += STEP_MS) {
      if (prng.chance(40)) this.#write(this.#wish());
      if (prng.chance(10)) this.#primary = null;
      if (prng.chance(15)) this.#harm();
      this.#pass(STEP_MS);
    }
    this.#pass(this.#calmAtMs - world.queue.nowMs);
    this.#settle();
    return true;
  }

  /** The newest state that a running node has. */
  get #state(): ClusterState {
    const states = [...this.#world.hosts.values()].flatMap(({ node }) => node?.replica.state ?? []);
    return present(states.toSorted((a, b) => b.lastIndex - a.lastIndex)[0], "a node runs");
  }

  /** The drill of data checks what orders do to the files, so here each one just succeeds. */
  #prepare(host: SimHost): void {
    host.machine.isActive = ({ task }) => task === this.#primary;
    host.takeOrders = (orders) => {
      for (const { id: order } of orders.filter(({ kind }) => kind !== "serve" && kind !== "watch"))
        this.#world.queue.after(this.#prng.between(1, 1_500), () =>
          host.deliver({ kind: "data-report", report: { order, result: {} } }),
        );
    };
  }

  #pass(ms: number): void {
    for (let atMs = 0; atMs < ms; atMs += STEP_MS) {
      this.#world.until(this.#world.queue.nowMs + STEP_MS);
      const running = [...this.#world.hosts.values()].flatMap(({ machine }) =>
        [...machine.containers.values()].flatMap(({ spec, status }) =>
          spec.job === JOB && status.health === "healthy" ? spec.task : [],
        ),
      );
      if (!running.some((task) => task === this.#primary))
        this.#primary = this.#prng.shuffle(running)[0] ?? null;
    }
  }

  #settle(): void {
    for (let waitedMs = 0; ; waitedMs += 1_000) {
      const state = this.#state;
      for (const { name: job, removing } of state.jobs.values())
        if (job !== JOB && !removing) this.#write({ kind: "job-remove", job, force: true });
      for (const { id: node, availability } of state.nodes.values())
        if (availability) this.#write({ kind: "node-availability", node, availability: "active" });
      if (!state.jobs.has(JOB)) this.#write(jobPut(JOB, this.#service));
      const missing = this.#missing(state) ?? convergence(this.#world.hosts);
      if (missing === null) return;
      if (waitedMs > this.#world.options.livenessMs) throw new Violation("liveness", missing);
      this.#pass(1_000);
    }
  }

  #missing(state: ClusterState): string | null {
    const [open] = openOperations(state);
    if (open !== undefined) return `${open.id} is in ${open.phase}`;
    if (state.jobs.get(JOB)?.rollouts?.some((each) => each.state === "running") === true)
      return `the rollout of ${JOB} still runs`;
    const tasks = state.tasksOfJob(JOB);
    if (tasks.filter(isUp).length !== 3) return `${JOB} lacks a replica`;
    const active = tasks.flatMap(({ id, isActive }) => (isActive ? id : [])).join();
    const isRight = active === (this.#service.active ? this.#primary : "");
    return isRight ? null : `"${active}" is active, but ${this.#primary} is the primary`;
  }

  #wish(): UserCommand {
    const [prng, { nodes }] = [this.#prng, this.#state];
    const [roll, node] = [prng.below(100), prng.pick([...nodes.keys()])];
    const closed = [...nodes.values()].find(({ availability }) => availability);
    if (closed !== undefined && prng.chance(400))
      return { kind: "node-availability", node: closed.id, availability: "active" };
    if (roll < 10) return { kind: "job-restart", job: JOB, service: "db", ifVersion: null };
    if (roll < 20) return { kind: "node-availability", node, availability: "forced" };
    if (roll < 60)
      return { kind: "node-availability", node, availability: "draining", withData: true };
    return jobPut(JOB, { ...this.#service, environment: { STAMP: `${this.#keys}` } });
  }

  #harm(): void {
    const [world, prng] = [this.#world, this.#prng];
    const hosts = world.running();
    if (hosts.length < 2) return;
    const [host, how] = [prng.pick(hosts), prng.pick(["container", "crash", "power loss", "cut"])];
    const [{ engine }, awayMs] = [host, prng.between(50, LONGEST_FAULT_MS)];
    const tasks = engine?.running() ?? [];
    world.say(`${how} of ${host.id} for ${awayMs} ms`);
    if (how === "container") return crashAll(host);
    this.#calmAtMs = Math.max(this.#calmAtMs, world.queue.nowMs + awayMs);
    if (tasks.some((task) => task === this.#primary)) this.#primary = null;
    if (prng.chance(500)) this.#sicken(prng.pick(hosts), awayMs);
    if (how === "cut") {
      world.isolate(host);
      return world.queue.after(awayMs, () => world.network.heal());
    }
    world.crash(host, how, awayMs);
    if (how === "power loss") host.powerLosses += 1;
    for (const task of how === "power loss" ? tasks : []) engine?.interrupt(task, 255);
  }

  /** Lets the host's replica crash again and again, so that two are away at once. */
  #sicken(host: SimHost, forMs: number): void {
    for (let afterMs = 0; afterMs < forMs; afterMs += CRASH_EVERY_MS)
      this.#world.queue.after(afterMs, () => crashAll(host));
  }

  #write(command: UserCommand): void {
    const [host] = this.#prng.shuffle(this.#world.running());
    this.#world.say(JSON.stringify(command).slice(0, 200));
    host?.request({ kind: "write", key: `elected-${++this.#keys}`, command }, 2_000, () => {});
  }
}

function crashAll({ engine }: SimHost): void {
  for (const task of engine?.running() ?? []) engine?.crash(task, 137);
}
