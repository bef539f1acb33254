import { describe, expect, it } from "vitest";
import { present } from "../lib/assert.ts";
import { Prng } from "../lib/prng.ts";
import {
  RaftCluster,
  type TestNode,
  founded,
  text,
  voters,
} from "../test/fixtures/raft-cluster.ts";
import type { Membership } from "./membership.ts";
import type { Entry, Message, RaftId } from "./message.ts";
import { voteResult } from "./quorum.ts";
import type { SnapshotMeta } from "./snapshot.ts";

/**
 * Runs five Raft nodes with random events and checks Raft's promises after each one. Events are
 * ticks, lost, repeated and reordered messages, slow disks, restarts, membership changes, snapshots
 * and transfers.
 */

/** The state of a node at the last check. */
interface Seen {
  readonly life: number;
  /** The term in which the node was the leader at that time, or 0 if it was not the leader. */
  readonly led: number;
  readonly commit: number;
  readonly applied: number;
  readonly membership: Membership;
  readonly diskTerm: number;
  readonly diskVote: RaftId;
}

interface History {
  readonly leaders: Map<number, RaftId>;
  /** The entries that any node has applied, by index. */
  readonly applied: Map<number, string>;
  /** The terms of the entries that any node has committed, by index. */
  readonly committed: Map<number, number>;
  readonly seen: Map<RaftId, Seen>;
  restored: number;
  transferred: number;
}

/** A snapshot that is not durable yet. */
interface Pending {
  readonly id: RaftId;
  readonly life: number;
  readonly meta: SnapshotMeta;
}

interface World {
  readonly prng: Prng;
  readonly cluster: RaftCluster;
  readonly history: History;
  readonly sent: Message[];
  pending: Pending[];
}

const IDS = [1, 2, 3, 4, 5];

function show(entry: Entry): string {
  return `${entry.term} ${entry.kind} ${text(entry.data)}`;
}

function fail(what: string): never {
  throw new Error(what);
}

/** The term of an entry on the node's disk. Undefined if the disk does not have it. */
function diskTermAt({ disk: { base, entries } }: TestNode, index: number): number | undefined {
  if (index === base.index) return base.term;
  return entries[index - base.index - 1]?.term;
}

function holds(node: TestNode, index: number, term: number): boolean {
  return index < node.disk.base.index || diskTermAt(node, index) === term;
}

/** Checks that entries which a leader has just committed are on the disks of a quorum. */
function checkCommitted(cluster: RaftCluster, node: TestNode, before: Seen): void {
  const { raft } = node;
  const index = raft.commitIndex;
  const wasLeading = before.life === node.lives && before.led === raft.term;
  if (raft.role !== "leader" || !wasLeading || index <= before.commit) return;
  const term = present(raft.termAt(index), "a leader has the entries that it commits");
  if (term !== raft.term) fail(`${node.id} commits ${index}/${term} in term ${raft.term}`);
  const isDurable = [before.membership, raft.membership].some(
    (membership) => voteResult(membership, (id) => holds(cluster.node(id), index, term)) === "won",
  );
  if (!isDurable) fail(`${node.id} commits ${index}/${term}, which is not on a quorum`);
}

function checkLeader(node: TestNode, history: History): void {
  const { raft, id } = node;
  if (raft.role !== "leader") return;
  const known = history.leaders.get(raft.term);
  if (known !== undefined && known !== id) fail(`${known} and ${id} both lead term ${raft.term}`);
  if (known !== undefined) return;
  history.leaders.set(raft.term, id);
  for (const [index, entry] of history.applied) {
    if (index <= raft.base.index) continue;
    if (!entry.startsWith(`${raft.termAt(index)} `)) fail(`${id} leads without ${index}: ${entry}`);
  }
}

/** Checks that all nodes have committed the same entries. */
function checkCommits({ id, raft }: TestNode, after: number, history: History): void {
  for (let index = Math.max(after, raft.base.index) + 1; index <= raft.commitIndex; index++) {
    const term = present(raft.termAt(index), "committed entries are in the log");
    const known = history.committed.get(index) ?? term;
    if (known !== term) fail(`${id} has committed ${index}/${term}, others ${index}/${known}`);
    history.committed.set(index, term);
  }
}

/**
 * Checks that the node's stable entries are on its disk. If the node leads the latest term, also
 * checks that each follower's disk has the entries that the leader counts as durable there.
 */
function checkDurable(cluster: RaftCluster, node: TestNode, history: History): void {
  const { raft, id } = node;
  const { stableIndex } = raft;
  const stableTerm = raft.termAt(stableIndex);
  if (stableTerm !== undefined && !holds(node, stableIndex, stableTerm)) {
    fail(`${id} counts ${stableIndex}/${stableTerm} as stable, but it is not on the disk`);
  }
  if (raft.role !== "leader" || raft.term < Math.max(...history.leaders.keys())) return;
  for (const other of cluster.nodes.values()) {
    const match = raft.progressOf(other.id)?.match ?? 0;
    const term = raft.termAt(match);
    if (match > 0 && term !== undefined && !holds(other, match, term)) {
      fail(`${id} counts ${match}/${term} as durable on ${other.id}, but it is not on that disk`);
    }
  }
}

function checkNode(cluster: RaftCluster, node: TestNode, history: History): void {
  const { id, raft, applied, disk, lives } = node;
  checkLeader(node, history);
  const before = history.seen.get(id);
  for (const entry of applied.slice(before?.life === lives ? before.applied : 0)) {
    const known = history.applied.get(entry.index);
    if (known !== undefined && known !== show(entry)) {
      fail(`index ${entry.index}: ${known} and ${show(entry)} on ${id}`);
    }
    history.applied.set(entry.index, show(entry));
  }
  checkCommits(node, before?.life === lives ? before.commit : 0, history);
  checkDurable(cluster, node, history);
  const { base, appliedIndex, commitIndex, lastIndex } = raft;
  if (base.index > appliedIndex || appliedIndex > commitIndex || commitIndex > lastIndex) {
    fail(
      `${id}: base ${base.index} applied ${appliedIndex} commit ${commitIndex} last ${lastIndex}`,
    );
  }
  if ((raft.snapshot?.index ?? 0) < base.index)
    fail(`${id}: no snapshot includes the removed entries`);
  if (applied.length !== appliedIndex) fail(`${id}: its state has ${applied.length} entries`);
  const { term, vote } = disk.hardState;
  if (before !== undefined) {
    const { diskTerm, diskVote } = before;
    if (term < diskTerm) fail(`${id}: its term fell to ${term}`);
    if (term === diskTerm && diskVote !== 0 && vote !== diskVote)
      fail(`${id}: two votes in ${term}`);
    if (before.life === lives && commitIndex < before.commit) fail(`${id}: its commit index fell`);
    checkCommitted(cluster, node, before);
  }
  history.seen.set(id, {
    life: lives,
    led: raft.role === "leader" ? raft.term : 0,
    commit: commitIndex,
    applied: appliedIndex,
    membership: raft.membership,
    diskTerm: term,
    diskVote: vote,
  });
}

function check({ cluster, history }: World): void {
  for (const node of cluster.nodes.values()) checkNode(cluster, node, history);
}

/** Checks that two logs with the same entry at an index also agree in all earlier entries. */
function checkLogs({ cluster, history }: World): void {
  const nodes = [...cluster.nodes.values()];
  const known = new Map<string, string>();
  for (const { id, disk, applied } of nodes) {
    for (const entry of disk.entries) {
      const name = `${entry.index}/${entry.term}`;
      if ((known.get(name) ?? show(entry)) !== show(entry)) fail(`${name} differs on ${id}`);
      known.set(name, show(entry));
    }
    applied.forEach((entry, i) => {
      const same = history.applied.get(i + 1) === show(entry);
      if (entry.index !== i + 1 || !same) fail(`${id} has applied ${show(entry)} at ${i + 1}`);
    });
  }
  for (const { raft: a, id } of nodes) {
    for (const { raft: b, id: other } of nodes) {
      if (id >= other) continue;
      let hasMet = false;
      const from = Math.max(a.base.index, b.base.index, 1);
      for (let index = Math.min(a.lastIndex, b.lastIndex); index >= from; index--) {
        const isSame = a.termAt(index) === b.termAt(index);
        if (hasMet && !isSame) fail(`${id} and ${other} agree after ${index} and not there`);
        hasMet ||= isSame;
      }
    }
  }
}

function change({ cluster, prng }: World, id: RaftId): void {
  const { membership } = cluster.raft(id);
  const ops = ["add-voter", "add-learner", "remove"] as const;
  const changes = [{ op: prng.pick(ops), id: prng.between(1, 5) }];
  if (prng.chance(400)) changes.push({ op: prng.pick(ops), id: prng.between(1, 5) });
  // Keep at least two voters, because a single voter always wins its elections and commits its
  // entries.
  const left = membership.voters.filter((voter) => changes.every((c) => c.id !== voter));
  if (left.length >= 2) cluster.change(id, ...changes);
}

function fetch({ cluster, history }: World, id: RaftId): void {
  const { wanted, unapplied } = cluster.node(id);
  if (wanted === null || unapplied.length > 0) return;
  if (cluster.fetch(id)) history.restored += 1;
}

/** Takes a snapshot of a node, or completes the write of an earlier snapshot. */
function snapshot(world: World, id: RaftId): void {
  const { cluster, prng, pending } = world;
  const [oldest] = pending;
  if (oldest !== undefined && prng.chance(500)) {
    world.pending = pending.slice(1);
    if (cluster.node(oldest.id).lives !== oldest.life) return;
    const keepAfter = Math.max(0, oldest.meta.index - prng.below(6));
    cluster.act(oldest.id, (raft) => raft.compact(oldest.meta, keepAfter));
    return;
  }
  const { raft, lives } = cluster.node(id);
  if (raft.appliedIndex <= (raft.snapshot?.index ?? 0)) return;
  pending.push({ id, life: lives, meta: cluster.image(id) });
}

function rare(world: World, someone: RaftId): void {
  const { cluster, prng, history } = world;
  // Choose leaders more often, because most of these events affect only them.
  const id = prng.pick([someone, ...cluster.leaders]);
  const node = cluster.node(id);
  const dice = prng.below(100);
  if (dice < 25) change(world, id);
  else if (dice < 40) {
    node.holdsApply = !node.holdsApply;
    if (!node.holdsApply) cluster.apply(id);
  } else if (dice < 48) cluster.restart(id);
  else if (dice < 54) {
    if (node.raft.leader !== 0) cluster.act(id, (raft) => raft.peerLost(raft.leader));
  } else if (dice < 78) snapshot(world, id);
  else if (dice < 88) fetch(world, id);
  else if (dice < 97) {
    const outcome = cluster.act(id, (raft) => raft.transferLeader(prng.between(1, 5)));
    if (outcome.kind === "begun") history.transferred += 1;
  } else cluster.act(id, (raft) => raft.abdicate());
}

/**
 * How often faults happen. Each run has its own values, so that some runs have few faults and
 * others have many.
 */
interface Weather {
  readonly ticks: number;
  readonly rare: number;
  readonly lossPerMille: number;
  readonly reorderPerMille: number;
  readonly slowDiskPerMille: number;
}

function weatherOf(prng: Prng): Weather {
  return {
    ticks: prng.pick([4, 10, 20]),
    rare: prng.pick([3, 10]),
    lossPerMille: prng.pick([0, 60, 200]),
    reorderPerMille: prng.pick([0, 200, 1_000]),
    slowDiskPerMille: prng.pick([0, 950]),
  };
}

function deliverOne({ cluster, prng, sent }: World, weather: Weather): void {
  const { network } = cluster;
  const at = prng.chance(weather.reorderPerMille) ? prng.below(Math.max(1, network.length)) : 0;
  const [message] = network.splice(at, 1);
  if (message === undefined) return;
  sent.push(message);
  if (sent.length > 50) sent.shift();
  if (!prng.chance(weather.lossPerMille)) cluster.step(message);
}

function act(world: World, weather: Weather, serial: number): void {
  const { cluster, prng, sent } = world;
  const slow = 1 + (Math.floor(serial / 150) % 10);
  const id = prng.pick(IDS);
  const dice = prng.below(100);
  if (dice < weather.ticks) cluster.tick(id, prng.between(1, 3));
  else if (dice < weather.ticks + weather.rare) rare(world, id);
  else if (dice < 40) {
    // One node at a time has a slow disk, whose writes rarely complete.
    if (id !== slow || !prng.chance(weather.slowDiskPerMille))
      cluster.persist(id, prng.between(1, 3));
  } else if (dice < 47) cluster.propose(prng.pick([id, ...cluster.leaders]), `${serial}`);
  else if (dice < 48) {
    if (sent.length > 0) cluster.step(prng.pick(sent));
  } else deliverOne(world, weather);
}

/** Ends all faults, and checks that there is one leader and that all members have the same log. */
function heal(world: World): void {
  const { cluster } = world;
  for (const id of IDS) {
    cluster.node(id).holdsApply = false;
    cluster.apply(id);
  }
  cluster.stabilize();
  for (let round = 0; round < 400; round++) {
    for (const id of IDS) {
      cluster.tick(id);
      cluster.stabilize();
      fetch(world, id);
      cluster.stabilize();
      check(world);
    }
  }
  checkLogs(world);
  expect(cluster.leaders).toHaveLength(1);
  const leader = cluster.raft(present(cluster.leaders[0], "there is a leader"));
  expect(leader.membership.outgoing).toEqual([]);
  for (const id of [...leader.membership.voters, ...leader.membership.learners]) {
    expect(cluster.raft(id).appliedIndex, `node ${id}`).toBe(leader.lastIndex);
    expect(cluster.raft(id).membership, `node ${id}`).toEqual(leader.membership);
  }
  expect(leader.transferee).toBe(0);
}

function run(seed: number): World {
  const prng = new Prng(seed);
  const cluster = new RaftCluster();
  const bounds = {
    electionTicks: 5,
    quietTicks: 2,
    maxInflight: prng.between(1, 8),
    maxMessageBytes: prng.pick([30, 200]),
  };
  for (const id of IDS) cluster.add(id, founded(voters(1, 2, 3)), bounds);
  const history: History = {
    leaders: new Map(),
    applied: new Map(),
    committed: new Map(),
    seen: new Map(),
    restored: 0,
    transferred: 0,
  };
  const world: World = { prng, cluster, history, sent: [], pending: [] };
  const weather = weatherOf(prng);
  for (let at = 0; at < 4_000; at++) {
    act(world, weather, at);
    check(world);
    if (at % 100 === 0) checkLogs(world);
  }
  heal(world);
  return world;
}

describe("random events", () => {
  it("Raft's promises hold after every event, and the nodes agree in the end", () => {
    const total = { leaders: 0, applied: 0, restored: 0, transferred: 0 };
    const from = Number(process.env["FROM"] ?? 1);
    const count = Number(process.env["SEEDS"] ?? 60);
    for (let seed = from; seed < from + count; seed++) {
      try {
        const { history } = run(seed);
        total.leaders += history.leaders.size;
        total.applied += history.applied.size;
        total.restored += history.restored;
        total.transferred += history.transferred;
      } catch (error) {
        throw new Error(`Seed ${seed} failed`, { cause: error });
      }
    }
    // Check that enough has happened. With too many faults, the cluster would make no progress, and
    // the checks above would prove nothing.
    expect(total.leaders).toBeGreaterThan(count);
    expect(total.applied).toBeGreaterThan(count * 10);
    expect(total.restored).toBeGreaterThan(count / 4);
    expect(total.transferred).toBeGreaterThan(count);
  }, 600_000);
});
