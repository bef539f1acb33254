import { describe, expect, test } from "vitest";
import { listVolumes } from "../../node/core/views/data/volumes.ts";
import { assignmentChange } from "../../runtime/worker/assignment.ts";
import { present } from "../../lib/assert.ts";
import type { Task } from "../../state/tasks/task.ts";
import { idOf, nodeFacts, serviceSpec, type TestCluster } from "../../test/fixtures/cluster.ts";
import { bind, onNode, threeNodes } from "../../test/fixtures/host-paths.ts";

const DATA = { kind: "named", name: "data", target: "/data", readOnly: false } as const;
const db = serviceSpec("db", { volumes: [{ ...DATA, driver: null, shared: false }, bind("/db")] });

/** Lets the scheduler work without any worker, and returns the newest task of the database. */
function next(cluster: TestCluster): Task {
  cluster.now += 120_000;
  cluster.pass();
  cluster.pass();
  return cluster.task("shop", "db", 1);
}

function listsVolumes(cluster: TestCluster, name: string, volumes: readonly string[]): void {
  const facts = nodeFacts(name, { volumes });
  cluster.apply({ kind: "node-facts", node: idOf(name), facts });
}

function loseFirstTask(): TestCluster {
  const cluster = threeNodes();
  cluster.put("shop", db);
  next(cluster);
  cluster.liveness("a", "down");
  expect(next(cluster).message).toMatchObject({ code: "data-elsewhere" });
  cluster.liveness("a", "ready");
  return cluster;
}

describe("after a first task was lost before it reported a start", () => {
  test("the next one may create the volume and the folder, on the same node", () => {
    const cluster = loseFirstTask();
    const task = next(cluster);
    const node = present(cluster.state.nodes.get(idOf("a")), "a is a member");
    expect(task.node).toBe(node.id);
    expect(assignmentChange(new Map(), node, [task], cluster.state)?.upsert).toMatchObject([
      { container: { usedVolumes: [], newMounts: ["/files"] } },
    ]);
  });

  test("a rejection does not free the slot, and a start makes the volume necessary", () => {
    const cluster = loseFirstTask();
    cluster.report(next(cluster), "rejected");
    expect(next(cluster).node).toBe(idOf("a"));
    cluster.report(next(cluster), "running");
    cluster.report(next(cluster), "complete");
    expect(next(cluster).usedVolumes).toEqual(["shop_data"]);
  });

  test("the slot goes elsewhere if the task still waited for another service", () => {
    const cluster = threeNodes();
    const dependsOn = [
      { service: "setup", condition: "completed", isRequired: true, restarts: false },
    ] as const;
    cluster.put("shop", { ...db, dependsOn }, serviceSpec("setup", onNode("c")));
    expect(next(cluster)).toMatchObject({ node: idOf("a"), released: null });
    cluster.liveness("a", "down");
    expect(next(cluster).node).toBe(idOf("b"));
  });
});

function loseVolume(message: string): TestCluster {
  const cluster = threeNodes();
  cluster.put("shop", db);
  cluster.settle();
  listsVolumes(cluster, "a", []);
  cluster.report(next(cluster), "complete");
  cluster.report(next(cluster), "rejected", { message });
  return cluster;
}

describe("a volume that is gone from its node", () => {
  const GONE = "The volume shop_data of shop.db.1 is not on this node's engine";

  test("is shown as missing, and its slot waits until it is restored", () => {
    const cluster = loseVolume(GONE);
    expect(next(cluster).message).toMatchObject({ code: "data-missing", volume: "shop_data" });
    expect(listVolumes(cluster.state, null)).toMatchObject({
      body: [
        { name: "shop:/db", isMissing: false },
        { name: "shop_data", isMissing: true },
      ],
    });
    listsVolumes(cluster, "a", ["shop_data"]);
    expect(next(cluster).node).toBe(idOf("a"));
  });

  test("can be forgotten", () => {
    const cluster = loseVolume(GONE);
    next(cluster);
    cluster.apply({ kind: "volume-forget", volume: "shop_data", slot: null });
    expect(next(cluster)).toMatchObject({ state: "assigned", usedVolumes: [] });
  });

  test("is not concluded from the node's list alone", () => {
    expect(next(loseVolume("The image cannot be pulled")).state).toBe("assigned");
  });
});
