import { z } from "zod";
import type { Prng } from "../../lib/prng.ts";
import { AUTOPILOT_MS, TICK_MS } from "../../node/core/timing.ts";
import { upgradeSchema } from "../../state/schemas/nodes/upgrade.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { type Faults, HOSTS_MAX } from "./faults.ts";
import type { SimHost } from "./host.ts";
import { strand } from "./strand.ts";
import type { SimWorld } from "./world.ts";

const statusSchema = z.object({ upgrade: upgradeSchema.nullable() });

/**
 * How long nodes are cut off. In this time, all messages that were on their way to or from them are
 * lost.
 */
const APART_MS = 1_500;

/**
 * Creates situations that random faults rarely cause. Each of them tests a rule of orch that
 * matters in no other situation. Some seeds switch this on in addition to their other faults.
 */
export class RareFaults {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #storm: Faults;
  /** The rare situations in which this run has already caused a fault. */
  readonly #used: Set<string> = new Set();

  constructor(world: SimWorld, prng: Prng, storm: Faults) {
    this.#world = world;
    this.#prng = prng;
    this.#storm = storm;
  }

  begin(): void {
    const { rareEveryMs, mixedLevels } = this.#world.options;
    if (rareEveryMs === null) return;
    this.#world.queue.after(this.#prng.between(1, 2 * rareEveryMs), () => {
      if (!this.#world.faultsOn) return;
      if (mixedLevels && this.#prng.chance(500)) this.#upgrade();
      else this.#strand();
      this.begin();
    });
  }

  /** Called after every turn of a node. */
  watch(host: SimHost): void {
    const { rareEveryMs, applyMs, fetchMs, mixedLevels } = this.#world.options;
    const raft = host.node?.replica.raft;
    if (rareEveryMs === null || raft === undefined) return;
    if (host.node?.isManager === true) {
      this.#watchLearners(host);
      if (mixedLevels) this.#watchLevel(host);
      if (fetchMs > 0) this.#watchFetches(host);
    } else if (applyMs > 0 && raft.appliedIndex < raft.commitIndex) {
      this.#choose(host);
    }
  }

  #strand(): void {
    const world = this.#world;
    const leader = this.#manager();
    if (leader === undefined) return;
    const ask = (): void => world.ask(leader);
    strand(world, this.#prng, leader, ask, () => world.faultsOn);
  }

  #isNews(key: string): boolean {
    const { size } = this.#used;
    return this.#used.add(key).size > size;
  }

  #manager(): SimHost | undefined {
    return this.#world
      .running()
      .find(({ node, isPaused }) => !isPaused && node?.isManager === true);
  }

  #part(host: SimHost, others: readonly SimHost[]): void {
    for (const { id } of others) {
      this.#world.network.cut(host.id, id);
      this.#world.network.cut(id, host.id);
    }
  }

  #join(host: SimHost, others: readonly SimHost[]): void {
    for (const { id } of others) this.#world.network.join(host.id, id);
  }

  /**
   * Transfers leadership to a node that has the whole log but has not applied a committed
   * membership change.
   */
  #choose(host: SimHost): void {
    const raft = host.node?.replica.raft;
    const open = raft?.entriesFrom(raft.appliedIndex + 1) ?? [];
    const change = open.find(
      ({ kind, index }) => kind === "conf" && index <= (raft?.commitIndex ?? 0),
    );
    if (change === undefined || !this.#isNews(`change/${change.index}/${host.id}`)) return;
    this.#world.count("slow successor");
    this.#manager()?.request({ kind: "transfer", node: host.id }, 5_000, () => {});
  }

  /**
   * While a node fetches a snapshot, transfers leadership to a node that still has the missing log
   * entries. The new leader may send these entries before the snapshot has arrived.
   */
  #watchFetches(manager: SimHost): void {
    const world = this.#world;
    const { term, base } = manager.node?.replica.raft ?? { term: 0, base: { index: 0 } };
    const fetching = world.running().find(({ node }) => {
      const { raftId = 0, raft } = node?.replica ?? {};
      const isAsked = manager.node?.replica.raft.progressOf(raftId)?.state === "snapshot";
      return isAsked && raft !== undefined && raft.lastIndex < base.index;
    });
    const next = (fetching?.node?.replica.raft.lastIndex ?? -1) + 1;
    if (next === 0 || fetching === undefined) return;
    const longer = world
      .running()
      .find(
        ({ node }) =>
          node !== null && node !== fetching.node && node.replica.raft.base.index < next,
      );
    if (longer === undefined || !this.#isNews(`fetch/${fetching.id}/${term}`)) return;
    world.count("longer log");
    // Wait a random time, so that the snapshot may be offered, fetched or read by then.
    this.#soon(AUTOPILOT_MS, () => {
      manager.request({ kind: "transfer", node: longer.id }, 5_000, () => {});
    });
  }

  /** Upgrades all nodes to the highest feature level, one after the other. */
  #upgrade(): void {
    const world = this.#world;
    const old = world.running().filter(({ facts }) => facts.featureLevel < FEATURE_LEVEL);
    old.forEach((host, i) => {
      world.queue.after(i * 300, () => {
        if (!world.faultsOn || !host.isUp || host.facts.featureLevel >= FEATURE_LEVEL) return;
        host.facts = { ...host.facts, featureLevel: FEATURE_LEVEL };
        host.deliver({ kind: "restarting" });
        world.queue.after(TICK_MS, () => host.isUp && world.crash(host, "upgrade", 200));
      });
    });
  }

  /**
   * Finalizes an upgrade when all members have it. Just before, a node that does not support the
   * new level may ask to join, which nearly always prevents that.
   */
  #watchLevel(manager: SimHost): void {
    const world = this.#world;
    const replica = manager.node?.replica;
    if (replica === undefined || world.hosts.size >= HOSTS_MAX) return;
    const { featureLevel, nodes } = replica.state;
    for (const id of nodes.keys())
      if ((world.hosts.get(id)?.facts.featureLevel ?? 0) <= featureLevel) return;
    if (!this.#isNews(`status/${Math.floor(world.queue.nowMs / AUTOPILOT_MS)}`)) return;
    manager.request({ kind: "read", query: { kind: "cluster" }, stale: false }, 5_000, (answer) => {
      const upgrade = answer?.kind === "ok" ? statusSchema.parse(answer.body).upgrade : null;
      if (upgrade === null || upgrade.outdated.length + upgrade.unheard.length > 0) return;
      if (!this.#isNews(`level/${featureLevel}/${replica.raft.term}`)) return;
      this.#soon(TICK_MS, () => this.#finalize(manager, featureLevel));
    });
  }

  #finalize(manager: SimHost, oldLevel: number): void {
    const world = this.#world;
    if (world.options.completesUpgrade) {
      world.count("finalize");
      return manager.request({ kind: "finalize" }, 5_000, () => {});
    }
    // Stall all disks, so that the level is proposed before the admission is applied.
    for (const host of world.hosts.values()) {
      host.stalledUntilMs = world.queue.nowMs + AUTOPILOT_MS + 2 * TICK_MS;
    }
    world.count("level before a join");
    world.grow(oldLevel);
    this.#soon(AUTOPILOT_MS, () => manager.request({ kind: "finalize" }, 5_000, () => {}));
  }

  /**
   * Loses the disks of the learners just when the cluster's only voter is about to make them
   * voters. The voter is not told of the loss and must notice it.
   */
  #watchLearners(manager: SimHost): void {
    const { voters = [], learners = [] } = manager.node?.replica.membership ?? {};
    if (voters.length !== 1 || learners.length < 2) return;
    if (!this.#isNews(`learners/${learners.join()}`) || this.#prng.chance(500)) return;
    this.#soon(AUTOPILOT_MS, () => this.#loseLearners(manager));
  }

  #loseLearners(manager: SimHost): void {
    const world = this.#world;
    const { life } = manager;
    const { learners = [] } = manager.node?.replica.membership ?? {};
    const lost = world.running().filter(({ node }) => learners.includes(node?.replica.raftId ?? 0));
    this.#part(manager, lost);
    // Wait until the manager has handled all replies that had already arrived. After that, it hears
    // nothing from the learners.
    world.queue.after(2 * TICK_MS, () => {
      if (!world.faultsOn) return;
      const isManager =
        manager.life === life && !manager.isPaused && manager.node?.isManager === true;
      for (const host of lost) {
        const isApart = world.network.isCut(host.id, manager.id);
        if (isManager && isApart && this.#storm.mayWipe(host)) world.wipe(host);
      }
      world.queue.after(APART_MS, () => {
        if (world.faultsOn) this.#join(manager, lost);
      });
    });
  }

  #soon(mostMs: number, act: () => void): void {
    this.#world.queue.after(this.#prng.below(mostMs), () => {
      if (this.#world.faultsOn) act();
    });
  }
}
