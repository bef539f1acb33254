import { describe, expect, it } from "vitest";
import {
  BEAT,
  THREE,
  RaftCluster,
  beat,
  between,
  clusterOf,
  founded,
  kinds,
  lone,
  normal,
} from "../test/fixtures/raft-cluster.ts";
import type { Message } from "./message.ts";

function appends(messages: readonly Message[]): Extract<Message, { kind: "append" }>[] {
  return messages.filter((m) => m.kind === "append");
}

describe("rule 17: all queues are limited", () => {
  it("the size of a message is limited, but it has at least one entry", () => {
    const cluster = clusterOf(3, { maxMessageBytes: 100 });
    cluster.elect(1);
    cluster.act(1, (raft) => {
      for (let i = 0; i < 4; i++) raft.propose(new Uint8Array(20));
      raft.propose(new Uint8Array(500));
    });
    const sent = appends(cluster.network.filter(({ to }) => to === 2));
    expect(sent.map(({ entries }) => entries.length)).toEqual([2, 2, 1]);
  });

  it("the number of unanswered appends is limited", () => {
    const cluster = clusterOf(3, { maxInflight: 4 });
    cluster.elect(1);
    for (let i = 0; i < 20; i++) cluster.propose(1, "x");
    expect(appends(cluster.network.filter(({ to }) => to === 2))).toHaveLength(4);
    cluster.stabilize();
    cluster.beat(1);
    expect(cluster.commands(2)).toHaveLength(20);
  });

  it("the size of unanswered appends is limited", () => {
    const cluster = clusterOf(3, { maxInflightBytes: 100 });
    cluster.elect(1);
    for (let i = 0; i < 20; i++) cluster.propose(1, "x".repeat(26));
    expect(appends(cluster.network.filter(({ to }) => to === 2))).toHaveLength(2);
  });

  it("without a quorum, proposals are refused after a while, and they are accepted again later", () => {
    const cluster = clusterOf(3, { maxUncommittedBytes: 1_000 });
    cluster.elect(1);
    const fill = (): number => {
      for (let taken = 0; taken < 100; taken++) {
        const outcome = cluster.propose(1, "x".repeat(76));
        if (outcome.kind === "proposed") continue;
        expect(outcome.reason).toBe("overloaded");
        return taken;
      }
      return 100;
    };
    expect(fill()).toBe(10);
    expect(fill()).toBe(0);
    cluster.stabilize();
    expect(fill()).toBe(10);
  });

  it("a proposal of any size is accepted if all earlier entries are committed", () => {
    const cluster = clusterOf(3, { maxUncommittedBytes: 10 });
    cluster.elect(1);
    expect(cluster.propose(1, "x".repeat(100)).kind).toBe("proposed");
    expect(cluster.propose(1, "").kind).toBe("refused");
  });

  it.for([900, 1_000, 50_000])("small proposals do not starve one of %i bytes", (bytes) => {
    const cluster = clusterOf(3, { maxUncommittedBytes: 1_000 });
    cluster.elect(1);
    const kindOf = (size: number) => cluster.propose(1, "x".repeat(size)).kind;
    expect([100, bytes, 0].map(kindOf)).toEqual(["proposed", "proposed", "refused"]);
  });

  it("a Ready has a limited number of entries to apply", () => {
    const cluster = clusterOf(1, { maxApply: 3 });
    cluster.elect(1);
    cluster.node(1).holdsApply = true;
    for (let i = 0; i < 8; i++) cluster.propose(1, "x");
    cluster.persist(1);
    expect(cluster.raft(1).commitIndex).toBe(10);
    expect(cluster.node(1).unapplied.length).toBeLessThanOrEqual(3);
    cluster.node(1).holdsApply = false;
    cluster.apply(1);
    expect(cluster.commands(1)).toHaveLength(8);
  });

  it("a membership change counts towards the limit but is never refused because of it", () => {
    const cluster = clusterOf(3, { maxUncommittedBytes: 100 });
    cluster.elect(1);
    expect(cluster.propose(1, "x".repeat(76)).kind).toBe("proposed");
    expect(cluster.change(1, { op: "add-learner", id: 4 }).kind).toBe("proposed");
    expect(cluster.propose(1, "").kind).toBe("refused");
    cluster.stabilize();
    expect(cluster.propose(1, "x".repeat(76)).kind).toBe("proposed");
  });

  it("uncommitted entries of an earlier leader do not count towards the limit", () => {
    const cluster = clusterOf(3, { maxUncommittedBytes: 200 });
    cluster.elect(1);
    for (let i = 0; i < 2; i++) cluster.propose(1, "x".repeat(100));
    for (const id of [1, 2, 3]) cluster.persist(id);
    cluster.deliver();
    for (const id of [1, 2, 3]) cluster.persist(id);
    cluster.drop();
    cluster.succeed(2, 2, 3);
    expect(cluster.raft(2).commitIndex).toBe(5);
    expect(cluster.propose(2, "x".repeat(200)).kind).toBe("proposed");
    expect(cluster.propose(2, "x".repeat(200)).kind).toBe("refused");
  });

  it("committing entries of an earlier leader does not raise the limit", () => {
    const cluster = clusterOf(3, { maxUncommittedBytes: 200 });
    cluster.elect(1);
    for (let i = 0; i < 2; i++) cluster.propose(1, "x".repeat(100));
    cluster.deliver();
    for (const id of [2, 3]) cluster.persist(id);
    cluster.drop();
    for (const id of [2, 3]) cluster.act(id, (raft) => raft.peerLost(1));
    cluster.act(2, (raft) => raft.campaign());
    while (cluster.raft(2).role !== "leader") {
      for (const id of [2, 3]) cluster.persist(id);
      cluster.deliver();
    }
    expect(cluster.propose(2, "x".repeat(200)).kind).toBe("proposed");
    cluster.persist(2);
    cluster.deliver(kinds("append"));
    cluster.persist(3);
    cluster.deliver(between(3, 2));
    expect(cluster.raft(2)).toMatchObject({ commitIndex: 5, lastIndex: 6 });
    expect(cluster.propose(2, "x".repeat(200)).kind).toBe("refused");
  });

  it("a leader that applies entries too slowly refuses proposals until it has caught up", () => {
    const cluster = clusterOf(1, { maxApplyLag: 5 });
    cluster.elect(1);
    cluster.node(1).holdsApply = true;
    for (let i = 0; i < 6; i++) {
      expect(cluster.propose(1, "x").kind, `proposal ${i}`).toBe("proposed");
      cluster.persist(1);
    }
    expect(cluster.raft(1).commitIndex - cluster.raft(1).appliedIndex).toBe(6);
    expect(cluster.propose(1, "x")).toEqual({ kind: "refused", reason: "overloaded" });
    cluster.node(1).holdsApply = false;
    cluster.apply(1);
    expect(cluster.propose(1, "x").kind).toBe("proposed");
  });

  it("a follower that applies entries slowly does not stop proposals", () => {
    const cluster = clusterOf(3, { maxApplyLag: 5 });
    cluster.elect(1);
    cluster.node(2).holdsApply = true;
    for (let i = 0; i < 20; i++) {
      expect(cluster.propose(1, "x").kind).toBe("proposed");
      cluster.stabilize();
    }
    cluster.beat(1);
    cluster.node(2).holdsApply = false;
    cluster.apply(2);
    expect(cluster.commands(2)).toHaveLength(20);
  });

  it("a Ready also limits the size of the entries to apply, but has at least one", () => {
    const disk = founded(THREE, [1, 1, 1, 1], { commit: 5 });
    const cluster = new RaftCluster();
    const node = cluster.add(1, disk, { maxApplyBytes: 60 });
    expect(node.applied, "all entries are applied, in several Readys").toHaveLength(5);
    node.holdsApply = true;
    const long = normal(1, 6, "x".repeat(500));
    const entries = [long, normal(1, 7), normal(1, 8), normal(1, 9)];
    const append = { kind: "append", from: 2, to: 1, term: 1, prevIndex: 5, prevTerm: 1 } as const;
    cluster.step({ ...append, entries, commit: 9 });
    const portions: number[] = [];
    while (node.unapplied.length > 0) {
      portions.push(node.unapplied.length);
      for (const entry of node.unapplied) node.raft.applied(entry);
      node.unapplied = [];
      cluster.take(1);
    }
    expect(portions).toEqual([1, 2, 1]);
  });

  it("after a restart, all committed entries are applied in several Readys", () => {
    const disk = founded(
      THREE,
      Array.from({ length: 20 }, () => 1),
      { commit: 21 },
    );
    const cluster = new RaftCluster();
    cluster.add(1, disk, { maxApply: 4 });
    expect(cluster.node(1).applied.map(({ index }) => index)).toEqual(
      Array.from({ length: 21 }, (_, i) => i + 1),
    );
  });

  it("a node may apply committed entries before they are on its own disk, and applies them again after a restart", () => {
    const cluster = lone();
    const append = { kind: "append", from: 2, to: 1, term: 1, prevIndex: 1, prevTerm: 1 } as const;
    cluster.step({ ...append, entries: [normal(1, 2, "a"), normal(1, 3, "b")], commit: 3 });
    expect(cluster.raft(1)).toMatchObject({ appliedIndex: 3, stableIndex: 1 });
    cluster.restart(1);
    expect(cluster.commands(1)).toEqual([]);
    cluster.step({ ...append, entries: [normal(1, 2, "a"), normal(1, 3, "b")], commit: 1 });
    cluster.persist(1);
    cluster.step({ ...BEAT, term: 1, commit: 3 });
    expect(cluster.commands(1)).toEqual(["a", "b"]);
  });

  it("a follower with too many unanswered appends gets new ones as it replies", () => {
    const cluster = clusterOf(3, { maxInflight: 2 });
    cluster.elect(1);
    for (const data of ["a", "b", "c"]) cluster.propose(1, data);
    const [first, second, third] = appends(cluster.drop(({ to }) => to === 2));
    expect([first?.prevIndex, second?.prevIndex, third]).toEqual([2, 3, undefined]);
    cluster.step({ kind: "append-reply", from: 2, to: 1, term: 2, index: 3, rejected: false });
    expect(appends(cluster.drop(({ to }) => to === 2))).toMatchObject([
      { prevIndex: 4, entries: [{ index: 5 }] },
    ]);
    // A late reply does not lead to another append.
    cluster.step({ kind: "append-reply", from: 2, to: 1, term: 2, index: 2, rejected: false });
    cluster.propose(1, "d");
    expect(appends(cluster.drop(({ to }) => to === 2))).toEqual([]);
  });

  it("heartbeats are sent in spite of unanswered appends, with the commit index of acknowledged entries", () => {
    const cluster = clusterOf(3, { maxInflight: 1 });
    cluster.elect(1);
    for (const data of ["a", "b"]) cluster.propose(1, data);
    cluster.drop(({ to }) => to === 3);
    cluster.stabilize(1, 2);
    expect(cluster.raft(1).commitIndex).toBe(4);
    cluster.tick(1);
    expect(cluster.network.filter(({ to }) => to === 3)).toMatchObject([
      { kind: "heartbeat", commit: 2 },
    ]);
    cluster.stabilize();
    expect(cluster.commands(3)).toEqual(["a", "b"]);
  });

  it("a read does not count as an unanswered append", () => {
    const cluster = clusterOf(3, { maxInflight: 1 });
    cluster.elect(1);
    cluster.propose(1, "a");
    cluster.drop(kinds("append"));
    cluster.act(1, (raft) => raft.readIndex(1));
    beat(cluster);
    expect(cluster.node(1).reads).toMatchObject([{ id: 1, index: 2 }]);
  });
});
