import { describe, expect, it } from "vitest";
import { clusterOf, kinds } from "../test/fixtures/raft-cluster.ts";

describe("rule 25: a quorum confirms each read", () => {
  it("a new leader refuses reads until it has committed an entry of its own term", () => {
    const cluster = clusterOf(3);
    cluster.elect(1);
    cluster.propose(1, "x");
    cluster.stabilize();
    cluster.act(3, (raft) => raft.peerLost(1));
    cluster.act(2, (raft) => raft.campaign());
    // Node 3 votes for node 2, but has not acknowledged an entry of the new term yet.
    for (let i = 0; i < 4 && cluster.raft(2).role !== "leader"; i++) {
      cluster.persist(2);
      cluster.deliver();
      cluster.persist(3);
      cluster.deliver();
    }
    expect(cluster.raft(2).role).toBe("leader");
    expect(cluster.act(2, (raft) => raft.readIndex(7))).toBe(false);
    cluster.stabilize();
    expect(cluster.act(2, (raft) => raft.readIndex(7))).toBe(true);
  });

  it("a follower refuses reads", () => {
    const cluster = clusterOf(3);
    cluster.elect(1);
    expect(cluster.raft(2).readIndex(1)).toBe(false);
  });

  it("a read waits for the replies of a quorum, and has the commit index of the call", () => {
    const cluster = clusterOf(5);
    cluster.elect(1);
    expect(cluster.act(1, (raft) => raft.readIndex(7))).toBe(true);
    expect(cluster.node(1).reads).toEqual([]);
    cluster.deliver(({ to }) => to === 2);
    cluster.deliver(kinds("heartbeat-reply"));
    expect(cluster.node(1).reads, "two of five are not a quorum").toEqual([]);
    cluster.deliver(({ to }) => to === 3);
    cluster.deliver(kinds("heartbeat-reply"));
    expect(cluster.node(1).reads, "three of five are a quorum").toMatchObject([
      { id: 7, index: 2 },
    ]);
  });

  it("a leader that reaches just a quorum confirms reads, and one that reaches fewer nodes does not", () => {
    const cluster = clusterOf(5);
    cluster.elect(1);
    cluster.act(1, (raft) => raft.readIndex(1));
    cluster.stabilize(1, 2, 3);
    expect(cluster.node(1).reads).toMatchObject([{ id: 1 }]);
    cluster.act(1, (raft) => raft.readIndex(2));
    for (let i = 0; i < 9; i++) {
      cluster.tick(1);
      cluster.stabilize(1, 2);
    }
    expect(cluster.node(1).reads).toHaveLength(1);
  });

  it("replies to earlier heartbeats do not confirm a read", () => {
    const cluster = clusterOf(3);
    cluster.elect(1);
    cluster.act(1, (raft) => raft.readIndex(1));
    cluster.deliver(kinds("heartbeat"));
    const old = cluster.drop(kinds("heartbeat-reply"));
    cluster.act(1, (raft) => raft.readIndex(2));
    for (const message of old) cluster.step(message);
    expect(cluster.node(1).reads.map(({ id }) => id)).toEqual([1]);
    cluster.stabilize();
    expect(cluster.node(1).reads.map(({ id }) => id)).toEqual([1, 2]);
  });

  it("two reads with the same id are confirmed one by one (etcd/raft #397)", () => {
    const cluster = clusterOf(3);
    cluster.elect(1);
    cluster.act(1, (raft) => raft.readIndex(5));
    cluster.deliver(kinds("heartbeat"));
    const old = cluster.drop(kinds("heartbeat-reply"));
    for (const message of old) cluster.step(message);
    expect(cluster.node(1).reads).toHaveLength(1);
    cluster.act(1, (raft) => raft.readIndex(5));
    for (const message of old) cluster.step(message);
    expect(cluster.node(1).reads, "the replies belong to the first read").toHaveLength(1);
  });

  it("reads between two Readys share a round of heartbeats", () => {
    const cluster = clusterOf(3);
    cluster.elect(1);
    cluster.act(1, (raft) => {
      for (let id = 0; id < 10; id++) raft.readIndex(id);
    });
    expect(cluster.deliver(kinds("heartbeat"))).toHaveLength(2);
    cluster.deliver();
    expect(cluster.node(1).reads).toHaveLength(10);
  });

  it.each([3, 5])("further rounds ask only the quickest quorum of %i voters", (size) => {
    const cluster = clusterOf(size);
    const ask = (id: number): number[] => {
      cluster.act(1, (raft) => raft.readIndex(id));
      return cluster.deliver(kinds("heartbeat")).map(({ to }) => to);
    };
    cluster.elect(1);
    expect(ask(1)).toHaveLength(size - 1);
    const quickest = size === 3 ? [3] : [3, 4];
    cluster.deliver(({ from }) => quickest.includes(from));
    cluster.stabilize();
    expect(ask(2)).toEqual(quickest);
    // These followers fail. The regular heartbeat reaches the others.
    cluster.drop();
    cluster.tick(1);
    cluster.stabilize(1, 2, ...(size === 3 ? [] : [5]));
    expect(cluster.node(1).reads.map(({ id }) => id)).toEqual([1, 2]);
    cluster.drop();
    expect(ask(3)).toEqual(size === 3 ? [2] : [2, 5]);
    cluster.act(1, (raft) => raft.beginRound());
    expect(cluster.deliver(kinds("heartbeat"))).toHaveLength(size - 1);
  });

  it("the next heartbeat repeats a lost round", () => {
    const cluster = clusterOf(3);
    cluster.elect(1);
    cluster.act(1, (raft) => raft.readIndex(1));
    cluster.drop();
    cluster.tick(1);
    cluster.stabilize();
    expect(cluster.node(1).reads).toHaveLength(1);
  });

  it("a deposed leader drops its reads", () => {
    const cluster = clusterOf(3);
    cluster.elect(1);
    cluster.act(1, (raft) => raft.readIndex(1));
    cluster.drop();
    cluster.succeed(2, 2, 3);
    cluster.tick(1);
    cluster.stabilize();
    expect(cluster.raft(1).role).toBe("follower");
    expect(cluster.node(1).reads).toEqual([]);
  });

  it("a read is dropped even if the leader is elected again before the next Ready", () => {
    const cluster = clusterOf(3);
    cluster.elect(1);
    const { raft } = cluster.node(1);
    const term = raft.term;
    // All of this happens between two calls of `ready` on node 1.
    expect(raft.readIndex(1)).toBe(true);
    raft.step({ kind: "heartbeat", from: 2, to: 1, term: term + 1, commit: 0, context: 0 });
    raft.campaign();
    const grant = {
      kind: "pre-vote-reply",
      to: 1,
      term: term + 2,
      rejected: false,
      commit: 0,
      commitTerm: 0,
    } as const;
    for (const kind of ["pre-vote-reply", "vote-reply"] as const) {
      for (const from of [1, 2, 3]) raft.step({ ...grant, kind, from });
    }
    expect(raft.role).toBe("leader");
    cluster.take(1);
    cluster.stabilize();
    cluster.tick(1);
    cluster.stabilize();
    expect(cluster.node(1).reads).toEqual([]);
  });

  it("a single voter confirms its reads at once", () => {
    const cluster = clusterOf(1);
    cluster.elect(1);
    cluster.act(1, (raft) => raft.readIndex(1));
    expect(cluster.node(1).reads).toMatchObject([{ id: 1, index: 2 }]);
  });

  it("in a joint configuration, majorities of the old and the new voters confirm a read", () => {
    const cluster = clusterOf(3);
    cluster.elect(1);
    cluster.change(
      1,
      { op: "remove", id: 2 },
      { op: "remove", id: 3 },
      { op: "add-voter", id: 4 },
      { op: "add-voter", id: 5 },
    );
    cluster.stabilize(1, 2, 3);
    // Nodes 4 and 5 never reply, so the cluster can't leave the joint configuration.
    expect(cluster.raft(1).membership.outgoing).toEqual([1, 2, 3]);
    cluster.act(1, (raft) => raft.readIndex(1));
    cluster.stabilize(1, 2, 3);
    expect(cluster.node(1).reads).toEqual([]);
  });
});
