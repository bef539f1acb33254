import { isVoter } from "../../consensus/membership.ts";
import type { Prng } from "../../lib/prng.ts";
import type { SimHost } from "./host.ts";
import { attack } from "./hostile.ts";
import { loseMost } from "./mass-loss.ts";
import { expectDown, expectReady } from "./missing.ts";
import { fillDisks } from "./disk-drill.ts";
import { rage } from "./noisy-drill.ts";
import { clone, goBack } from "./old-disks.ts";
import type { Drill } from "./options.ts";
import { comeBack, loseEngine, loseLeased } from "./partition-drills.ts";
import type { Registers } from "./registers.ts";
import { strand } from "./strand.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

/** How long a fault lasts. The cluster must work during the fault, not only after it. */
const FAULT_MS = 20_000;
/**
 * How long a new election may take with the slowest disks and links, and one or two split votes.
 */
const FAILOVER_MS = 12_000;
/** How long to observe a fault during which the manager still reaches a quorum. */
const CALM_MS = 8_000;
const ASK_EVERY_MS = 250;
/**
 * How long the link between the manager and one node stays cut, while all other nodes reach both.
 * Any longer, and the manager would declare the node down.
 */
const APART_MS = 6_000;

/**
 * Injects one fault into a cluster that has converged, and checks that the cluster handles it
 * correctly. During the random faults before a drill, only safety is checked. A drill also checks
 * liveness, for example that writes succeed.
 */
export class Drills {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #registers: Registers;

  constructor(world: SimWorld, prng: Prng, registers: Registers) {
    this.#world = world;
    this.#prng = prng;
    this.#registers = registers;
  }

  /** Runs a drill and ends its fault. Does nothing if the cluster is too small for it. */
  run(drill: Drill): void {
    const world = this.#world;
    const manager = world.running().find(({ node }) => node?.isManager === true);
    if (manager === undefined) return;
    const voters = world.running().filter((host) => host !== manager && votes(host, manager));
    const [voter] = this.#prng.shuffle(voters);
    if (voter === undefined || voters.length < 2) return;
    world.say(`drill: ${drill} (${manager.id} manages, ${voter.id} votes)`);
    world.count(drill);
    this.#begin(drill, manager, voter);
    world.network.mend();
    manager.stalledUntilMs = 0;
    for (const host of world.hosts.values()) host.resume();
    world.restartAll();
  }

  #begin(drill: Drill, manager: SimHost, voter: SimHost): void {
    const world = this.#world;
    const others = [...world.hosts.values()].filter((host) => host !== manager);
    const { network } = world;
    switch (drill) {
      case "the manager's disk hangs":
        manager.stalledUntilMs = world.queue.nowMs + FAULT_MS;
        this.#goesOn(drill, [...others, manager], others);
        return;
      case "the manager is deaf":
        for (const { id } of others) network.cut(id, manager.id);
        this.#goesOn(drill, others, others);
        return;
      case "the manager is mute":
        for (const { id } of others) network.cut(manager.id, id);
        this.#goesOn(drill, others, others);
        return;
      case "the manager is down":
        world.crash(manager, drill, FAULT_MS);
        this.#goesOn(drill, others, others);
        return;
      case "the manager is paused":
        manager.pause();
        this.#goesOn(drill, others, others);
        for (let i = 0; i < 10; i++) {
          this.#ask(others);
          world.until(world.queue.nowMs + ASK_EVERY_MS);
        }
        // The old manager resumes, still unaware of the new manager. It handles its users' requests
        // before messages from other nodes.
        for (let i = 0; i < 10; i++) this.#ask([manager]);
        manager.resume(true);
        world.until(world.queue.nowMs + ASK_EVERY_MS);
        return;
      case "a voter does not hear the manager":
        network.cut(manager.id, voter.id);
        this.#stays(drill, manager);
        return;
      case "a voter and the manager cannot connect":
        network.cut(manager.id, voter.id);
        network.cut(voter.id, manager.id);
        this.#stays(drill, manager);
        return;
      case "the manager transfers leadership to an unreachable voter":
        world.isolate(voter);
        manager.request({ kind: "transfer", node: voter.id }, CALM_MS, () => {});
        world.until(world.queue.nowMs + 200);
        this.#goesOn(drill, [manager], [manager, ...others]);
        return;
      case "the manager transfers leadership to a mute voter":
        // The voter campaigns in new terms, but no other node hears of them. It must be able to
        // rejoin the cluster from such a term.
        for (const { id } of world.hosts.values()) network.cut(voter.id, id);
        manager.request({ kind: "transfer", node: voter.id }, CALM_MS, () => {});
        world.until(world.queue.nowMs + 200);
        this.#goesOn(drill, [manager], [manager, ...others]);
        return;
      case "power loss":
        // All nodes restart at the same moment and their clocks tick together, so that only chance
        // decides which node campaigns first.
        for (const host of world.running()) world.crash(host, drill, 1_000);
        return;
      case "a node crashes":
        world.crash(voter, drill, FAULT_MS);
        expectDown(world, drill, voter.id);
        return;
      case "a node is cut off":
        world.isolate(voter);
        expectDown(world, drill, voter.id);
        return;
      case "the manager's node is cut off":
        world.isolate(manager);
        expectDown(world, drill, manager.id);
        return;
      case "a node and the manager cannot connect for a while":
        network.cut(manager.id, voter.id);
        network.cut(voter.id, manager.id);
        expectReady(world, drill, voter.id, APART_MS);
        return;
      case "most nodes crash":
        loseMost(world, this.#prng, manager);
        return;
      case "a node with leased tasks is cut off":
        loseLeased(world, this.#prng, "cut off");
        return;
      case "a node with leased tasks is paused":
        loseLeased(world, this.#prng, "paused");
        return;
      case "a node with leased tasks crashes":
        loseLeased(world, this.#prng, "down");
        return;
      case "the engine of a node stops":
        loseEngine(world, this.#prng);
        fillDisks(world, this.#prng);
        return;
      case "a node is cut off and comes back":
        comeBack(world, this.#prng);
        return;
      case "a job rages":
        rage(world);
        return;
      case "a member sends forbidden messages":
        attack(world, manager);
        return;
      case "the disk of a voter goes back to a copy":
      case "the disk of a voter goes back to a copy that was made while it ran":
        goBack(world, drill, { manager, voter }, () => this.#write(manager));
        return;
      case "a clone of a voter runs beside it":
        clone(world, this.#prng.chance(500), { manager, voter }, () => this.#write(manager));
        return;
      case "the manager crashes, and only one slow disk has its last entries": {
        const ask = (): void => this.#ask([manager]);
        if (strand(world, this.#prng, manager, ask, () => true))
          this.#goesOn(drill, others, others);
        return;
      }
    }
  }

  /**
   * Checks that a write through one of the nodes `asked` succeeds in time, and that one of
   * `managers` is the manager then.
   */
  #goesOn(drill: Drill, asked: readonly SimHost[], managers: readonly SimHost[]): void {
    const world = this.#world;
    const deadlineMs = world.queue.nowMs + FAILOVER_MS;
    const before = this.#registers.acknowledged;
    while (world.queue.nowMs < deadlineMs) {
      this.#ask(asked);
      world.until(world.queue.nowMs + ASK_EVERY_MS);
      const isDone = this.#registers.acknowledged > before;
      if (isDone && managers.some(({ node }) => node?.isManager === true)) return;
    }
    throw new Violation("liveness", `${drill}: no write succeeded within ${FAILOVER_MS} ms`);
  }

  /** Checks that the manager keeps its term, because it still reaches a quorum. */
  #stays(drill: Drill, manager: SimHost): void {
    const world = this.#world;
    const term = manager.node?.replica.raft.term;
    const endMs = world.queue.nowMs + CALM_MS;
    while (world.queue.nowMs < endMs) {
      // Write only in the second half. During the first half, the voter that can't hear the manager
      // still has an up-to-date log, so only Raft's rules keep it from becoming leader.
      if (endMs - world.queue.nowMs < CALM_MS / 2) this.#ask([manager]);
      world.until(world.queue.nowMs + ASK_EVERY_MS);
      const isLeading = manager.node?.isManager === true;
      if (isLeading && manager.node?.replica.raft.term === term) continue;
      throw new Violation("disruption", `${drill}: ${manager.id} no longer leads term ${term}`);
    }
  }

  /** Tries to write a new entry through the node. Returns false if none succeeds in time. */
  #write(asked: SimHost): boolean {
    const world = this.#world;
    const before = this.#registers.acknowledged;
    const deadlineMs = world.queue.nowMs + FAILOVER_MS;
    // A repeated request is acknowledged without an entry.
    const applied = (): number => asked.node?.replica.raft.appliedIndex ?? 0;
    const indexBefore = applied();
    const isDone = (): boolean => this.#registers.acknowledged > before && applied() > indexBefore;
    while (!isDone() && world.queue.nowMs < deadlineMs) {
      this.#ask([asked]);
      world.until(world.queue.nowMs + ASK_EVERY_MS);
    }
    return isDone();
  }

  #ask(hosts: readonly SimHost[]): void {
    const up = hosts.filter(({ isUp }) => isUp);
    if (up.length === 0) return;
    const { request, done } = this.#registers.next();
    this.#prng.pick(up).request(request, 5_000, done);
  }
}

function votes(host: SimHost, manager: SimHost): boolean {
  const replica = manager.node?.replica;
  const raftId = host.node?.replica.raftId;
  return replica !== undefined && raftId !== undefined && isVoter(replica.membership, raftId);
}
