import { ERRORS } from "../../lib/errors.ts";
import { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { isAvoided, isDegraded } from "../../state/nodes/degradation.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { isUp } from "../../state/tasks/task.ts";
import type { SimHost } from "./host.ts";
import { jobPut, liveOf, managerBut, waitFor } from "./partition-drills.ts";
import { PATHS, type Sickness, type Sicknesses, SICKNESSES } from "./sickness.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const JOB = "visited";
/** The evidence of earlier faults has faded by then, and all links have a baseline. */
const SETTLE_MS = 45_000;
/** The manual states these times. */
const NAMED_MS = 60_000;
const MOVED_MS = 120_000;
const CALM_MS = 60_000;
/** The time for evidence to fade, and for an election or a new task. */
const SLACK_MS = 40_000;
const HARMLESS_MS = 50_000;

const COURSES = [
  "short",
  "short",
  "short",
  "lasting",
  "relapsing",
  "all",
  "halves",
  "none",
] as const;
/** Their nodes may also be declared down, which moves tasks and restarts the calm time. */
const HARSH: readonly Sickness[] = [
  "20 % loss",
  "a link that comes and goes",
  "a starved processor",
];

/**
 * Makes a minority of the nodes sick, or all, or none, while healthy nodes are distant, busy or
 * restarted. Only the sick ones may be degraded, and they must be.
 */
export class SickDrill {
  readonly #world: SimWorld;
  readonly #sicknesses: Sicknesses;
  readonly #prng: Prng;
  #sick: readonly SimHost[] = [];

  constructor(world: SimWorld, sicknesses: Sicknesses) {
    this.#world = world;
    this.#sicknesses = sicknesses;
    this.#prng = new Prng(world.options.seed ^ 0x51c5);
  }

  run(): void {
    const [world, prng] = [this.#world, this.#prng];
    const hosts = prng.shuffle(world.running());
    if (hosts.length < 3 || managerBut(world, null) === undefined) return;
    world.until(world.queue.nowMs + SETTLE_MS);
    if (!waitFor(world, null, 600_000, ({ nodes }) => !nodes.values().some(isDegraded)))
      throw new Violation("liveness", "a healthy node stays degraded");
    const [course, sickness] = [prng.pick(COURSES), prng.pick(SICKNESSES)];
    world.count(`sickness: ${course}`);
    if (course === "none") return this.#disturb(hosts);
    if (course === "halves") return this.#split(hosts);
    if (course === "all") return this.#overload(hosts);
    this.#submit(hosts.length);
    const manager = managerBut(world, null);
    const first = manager && prng.chance(400) ? [manager] : [];
    const count = hosts.length >= 5 && prng.chance(300) ? 2 : 1;
    this.#sick = [...new Set([...first, ...hosts])].slice(0, count);
    const relapses = Math.max(...this.#records().map((it) => (it.degradation?.relapses ?? -1) + 1));
    this.#sicken(sickness);
    if (course === "lasting") this.#last(sickness);
    // Only a node's first recovery is short enough for a run.
    if (relapses > 0) return this.#set(null);
    this.#cure(CALM_MS);
    if (course !== "relapsing") return;
    this.#sicken(sickness);
    this.#cure(2 * CALM_MS);
  }

  /** Waits for a condition, and checks the rules that always hold. Returns whether it came. */
  #watch(withinMs: number, holds: (state: ClusterState) => boolean = () => false): boolean {
    return waitFor(this.#world, null, withinMs, (state) => {
      const nodes = [...state.nodes.values()];
      const blamed = nodes.find(
        (it) => isDegraded(it) && !this.#sick.some(({ id }) => id === it.id),
      );
      if (blamed !== undefined)
        throw new Violation("wrong blame", `${blamed.id}: ${JSON.stringify(blamed.degradation)}`);
      if (2 * nodes.filter(isAvoided).length >= nodes.length)
        throw new Violation("wrong blame", "half of the nodes are treated");
      return holds(state);
    });
  }

  #records(): readonly NodeRecord[] {
    const nodes = managerBut(this.#world, null)?.node?.replica.state.nodes;
    return this.#sick.flatMap(({ id }) => nodes?.get(id) ?? []);
  }

  #set(sickness: Sickness | null): void {
    for (const host of this.#sick) this.#sicknesses.set(host, sickness);
  }

  #submit(replicas: number): void {
    const put = jobPut(JOB, "at-least-one", false);
    const services = put.spec.services.map((each) => Object.assign({}, each, { replicas }));
    const command: UserCommand = { ...put, spec: { ...put.spec, services } };
    const request = { kind: "write", key: JOB, command } as const;
    let isDue = false;
    // A manager with a small limit refuses a write while another is uncommitted.
    const send = (): void => {
      isDue = false;
      managerBut(this.#world, null)?.request(request, 5_000, (answer) => {
        isDue = answer.kind !== "ok" && ERRORS[answer.fault.code].retryable;
      });
    };
    send();
    this.#watch(SLACK_MS, (state) => {
      if (isDue) send();
      return liveOf(state, JOB).filter(isUp).length === replicas;
    });
  }

  #sicken(sickness: Sickness): void {
    this.#set(sickness);
    const isTreated = (): boolean =>
      this.#records().every(isAvoided) && !this.#sick.some(({ node }) => node?.isManager);
    if (!this.#watch(NAMED_MS, isTreated))
      throw new Violation("liveness", `a node with ${sickness} is not treated, or still leads`);
  }

  #last(sickness: Sickness): void {
    const stays = (state: ClusterState): boolean =>
      liveOf(state, JOB).some((task) => this.#sick.some(({ id }) => id === task.node));
    const hasRecovered = (state: ClusterState): boolean => {
      const running = state.tasksOfJob(JOB).filter(isUp).length;
      if (!HARSH.includes(sickness) && running < state.nodes.size)
        throw new Violation("the cure is worse", `only ${running} tasks of ${JOB} run`);
      return !this.#records().every(isAvoided);
    };
    if (this.#watch(MOVED_MS + SLACK_MS, hasRecovered))
      throw new Violation("flapping", `a node has returned, but still has ${sickness}`);
    if (!this.#watch(SLACK_MS, (state) => !stays(state)))
      throw new Violation("liveness", `tasks stay on a node with ${sickness}`);
  }

  #cure(calmMs: number): void {
    this.#set(null);
    // A node may have looked well for the last seconds of its sickness.
    if (this.#watch(0.75 * calmMs, () => !this.#records().every(isDegraded)))
      throw new Violation("flapping", `a node has returned before its ${calmMs} ms of calm`);
    if (!this.#watch(calmMs + SLACK_MS, () => !this.#records().some(isDegraded)))
      throw new Violation("liveness", "a cured node stays degraded");
  }

  /** Healthy nodes compute for a long time, pause once, and restart. */
  #disturb([busy, paused, restarted]: readonly SimHost[]): void {
    const [world, prng] = [this.#world, this.#prng];
    if (paused) this.#sicknesses.stall(paused, prng.between(1_000, 20_000), false);
    for (let ms = 0; ms < HARMLESS_MS; ms += 1_000) {
      if (busy) this.#sicknesses.stall(busy, prng.between(50, 900), true);
      if (restarted && ms % 20_000 === 5_000) world.crash(restarted, "beside a busy node");
      this.#watch(1_000);
    }
  }

  /** The path between two parts of the cluster is bad, which is no node's fault. */
  #split(hosts: readonly SimHost[]): void {
    const { network } = this.#world;
    // Three nodes have one bad link. In a larger cluster, not all nodes observe each other.
    const count = hosts.length === 3 || hosts.length > 9 ? 1 : 2;
    const near = hosts.slice(0, count);
    const far = count === 1 ? hosts.slice(1, 2) : hosts.slice(count);
    const path = this.#prng.pick([PATHS["5 % loss"], PATHS["300 ms of delay"]]);
    for (const a of near) for (const b of far) network.impairPair(a.place, b.place, path);
    this.#watch(HARMLESS_MS);
    for (const a of near) for (const b of far) network.impairPair(a.place, b.place, null);
  }

  #overload(hosts: readonly SimHost[]): void {
    const sickness = this.#prng.pick(["stolen time", "a stalling disk", "5 % loss"] as const);
    for (const host of hosts) this.#sicknesses.set(host, sickness);
    this.#watch(NAMED_MS);
    let answer = "";
    const read = { kind: "read", query: { kind: "conditions" }, stale: false } as const;
    managerBut(this.#world, null)?.request(read, 5_000, (it) => (answer = JSON.stringify(it)));
    this.#watch(5_000, () => answer !== "");
    for (const host of hosts) this.#sicknesses.set(host, null);
    if (sickness !== "5 % loss" && !answer.includes('"cluster-overloaded"'))
      throw new Violation("liveness", `all nodes have ${sickness}, but nothing says so`);
  }
}
