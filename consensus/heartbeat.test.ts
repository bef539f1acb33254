import { describe, expect, it } from "vitest";
import { clusterOf } from "../test/fixtures/raft-cluster.ts";

function quietCluster() {
  const cluster = clusterOf(3, { quietTicks: 3 });
  cluster.elect(1);
  for (let tick = 0; tick < 6; tick++) cluster.beat(1);
  /** The followers that get a heartbeat at each tick. Only `among` receive theirs. */
  const beats = (ticks: number, ...among: number[]) =>
    Array.from({ length: ticks }, () => {
      cluster.tick(1);
      const to = cluster.network.filter(({ kind }) => kind === "heartbeat").map((m) => m.to);
      cluster.stabilize(...among);
      cluster.drop();
      return to.join("");
    });
  while (beats(1)[0] === "");
  return { cluster, beats };
}

describe("a leader whose log does not grow", () => {
  it("sends every third heartbeat, and stays the leader", () => {
    const { cluster, beats } = quietCluster();
    expect(beats(60)).toEqual(Array.from({ length: 20 }, () => ["", "", "23"]).flat());
    expect(cluster.leaders).toEqual([1]);
  });

  it("repeats a heartbeat without an answer at every tick", () => {
    const { beats } = quietCluster();
    expect(beats(6, 1, 2)).toEqual(["", "", "23", "3", "3", "23"]);
  });

  it("tells a new commit index at the next tick", () => {
    const { cluster, beats } = quietCluster();
    cluster.propose(1, "x");
    cluster.stabilize();
    expect(beats(1)).toEqual(["23"]);
    expect([cluster.commands(2), cluster.commands(3)]).toEqual([["x"], ["x"]]);
  });

  it("asks for a read at once, and again at the next tick", () => {
    const { cluster, beats } = quietCluster();
    cluster.act(1, (raft) => raft.readIndex(7));
    expect(cluster.drop().map(({ kind }) => kind)).toEqual(["heartbeat", "heartbeat"]);
    beats(1);
    expect(cluster.node(1).reads).toMatchObject([{ id: 7 }]);
  });
});
