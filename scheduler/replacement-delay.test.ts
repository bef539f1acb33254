import { describe, expect, it } from "vitest";
import { replacementDelayMs, LEASE_MS } from "../state/nodes/lease.ts";
import { idOf, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { schedule } from "./schedule.ts";

const GRACE_MS = 10_000;
const DELAY_MS = replacementDelayMs(GRACE_MS);

/**
 * Creates a cluster in which the only task of an at-most-one service was on a node that has just
 * gone down.
 */
function lost(): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("j", serviceSpec("s", { partition: "at-most-one", stopGraceMs: GRACE_MS }));
  cluster.settle();
  cluster.admit("b");
  cluster.liveness("a", "down");
  cluster.lostSinceMs = cluster.now;
  return cluster;
}

describe("the slot of a lost at-most-one task", () => {
  it("gets a new task when the lease, the stop grace and a margin are over", () => {
    expect(DELAY_MS).toBeGreaterThan(1.1 * (LEASE_MS + GRACE_MS) + 2_000);
    const cluster = lost();
    const { id } = cluster.task("j", "s", 1);
    cluster.pass();
    const waiting = cluster.task("j", "s", 1);
    expect(waiting).toMatchObject({ state: "pending" });
    const untilMs = cluster.now + DELAY_MS;
    const reason = { code: "replacement-delay", untilMs, task: id, nodeName: "a" };
    expect(waiting.message).toEqual(reason);
    cluster.now += DELAY_MS - 1;
    const { actions, wakeAtMs } = schedule(cluster.state, cluster.now, 10, cluster.passOptions);
    expect({ steps: actions, wakeAtMs }).toEqual({ steps: [], wakeAtMs: cluster.now + 1 });
    cluster.now += 1;
    cluster.settle();
    expect(cluster.task("j", "s", 1)).toMatchObject({ state: "running", id: waiting.id });
  });

  it("also waits if the node was removed, or is back without the task", () => {
    for (const back of [false, true]) {
      const cluster = lost();
      if (back) cluster.liveness("a", "ready");
      else
        cluster.apply({
          kind: "node-remove",
          node: cluster.task("j", "s", 1).node ?? never(),
          force: true,
        });
      cluster.settle();
      expect(cluster.task("j", "s", 1).state, `${back}`).toBe("pending");
      cluster.now += DELAY_MS;
      cluster.settle();
      expect(cluster.task("j", "s", 1).state).toBe("running");
    }
  });

  it("waits for every lost task, however often the job was updated since", () => {
    const cluster = lost();
    for (let i = 2; i < 8; i++) {
      const image = `nginx:${i}`;
      cluster.put(
        "j",
        serviceSpec("s", { partition: "at-most-one", stopGraceMs: GRACE_MS, image }),
      );
      cluster.settle();
    }
    cluster.liveness("a", "ready");
    cluster.settle();
    expect(cluster.live("j").filter(({ node }) => node !== null)).toEqual([]);
    cluster.now += DELAY_MS;
    cluster.settle();
    expect(cluster.live("j").map(({ state }) => state)).toEqual(["running"]);
  });

  it("does not wait if the service has become at-least-one", () => {
    const cluster = lost();
    cluster.put("j", serviceSpec("s", { stopGraceMs: GRACE_MS }));
    cluster.settle();
    expect(cluster.task("j", "s", 1).state).toBe("running");
  });

  it.each(["at-least-one", "at-most-one"] as const)(
    "does not wait for an %s task of an earlier outage",
    (partition) => {
      const cluster = new TestCluster();
      cluster.admit("a");
      cluster.put("j", serviceSpec("s", { partition }));
      cluster.settle();
      cluster.liveness("a", "down");
      cluster.liveness("a", "ready", []);
      cluster.now += DELAY_MS;
      cluster.put("j", serviceSpec("s", { partition: "at-most-one" }));
      cluster.settle();
      expect(cluster.task("j", "s", 1)).toMatchObject({ state: "running", node: idOf("a") });
      cluster.admit("b");
      cluster.liveness("a", "down");
      cluster.lostSinceMs = cluster.now;
      cluster.now += DELAY_MS;
      cluster.settle();
      expect(cluster.task("j", "s", 1)).toMatchObject({ state: "running", node: idOf("b") });
    },
  );

  it("waits until the node is back if the lost task has no lease that would end it", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    cluster.put("j", serviceSpec("s"));
    cluster.settle();
    const { id } = cluster.task("j", "s", 1);
    cluster.admit("b");
    cluster.liveness("a", "down");
    cluster.put("j", serviceSpec("s", { partition: "at-most-one" }));
    cluster.now += 10 * DELAY_MS;
    cluster.settle();
    const reason = { code: "replacement-delay", untilMs: null, task: id, nodeName: "a" };
    expect(cluster.task("j", "s", 1).message).toEqual(reason);
    // The node is back and still runs the task, which must be stopped first.
    cluster.liveness("a", "ready", [id]);
    cluster.pass();
    expect(cluster.live("j")).toMatchObject([{ id, state: "running", desired: "stopped" }]);
    expect(cluster.pass()).toBe(0);
    cluster.settle();
    const [now] = cluster.live("j");
    expect(now).toMatchObject({
      state: "running",
      desired: "running",
      spec: { partition: "at-most-one" },
    });
    expect(cluster.state.tasks.get(id)?.state).toBe("stopped");
  });

  it("does not wait for a lost task without a lease if its node is back and no longer runs it", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    cluster.put("j", serviceSpec("s"));
    cluster.settle();
    const { node } = cluster.task("j", "s", 1);
    const name = cluster.state.nodes.get(node ?? never())?.name ?? "";
    cluster.liveness(name, "down");
    cluster.put("j", serviceSpec("s", { partition: "at-most-one" }));
    cluster.settle();
    cluster.liveness(name, "ready");
    cluster.settle();
    expect(cluster.task("j", "s", 1).state).toBe("running");
  });
});

function never(): never {
  throw new Error("it was placed");
}
