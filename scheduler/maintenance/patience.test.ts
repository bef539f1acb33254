import { expect, it } from "vitest";
import { idOf, nodeFacts, serviceSpec, type TestCluster } from "../../test/fixtures/cluster.ts";
import { allOnA, places, runFor, setAvailability } from "../../test/fixtures/maintenance.ts";
import { schedule } from "../schedule.ts";

const PATIENT = serviceSpec("s", { replaceAfterMs: 30_000 });

function lostFor(seconds: number): TestCluster {
  const cluster = allOnA(PATIENT);
  cluster.liveness("a", "down");
  runFor(cluster, seconds);
  return cluster;
}

it("a slot waits for its lost node exactly as long as replace_after says", () => {
  const cluster = lostFor(29);
  expect(cluster.task("j", "s", 1).message).toMatchObject({ code: "replace-after", nodeName: "a" });
  const { wakeAtMs } = schedule(cluster.state, cluster.now, 100, cluster.passOptions);
  expect(wakeAtMs).toBe(cluster.now + 1_000);
  runFor(cluster, 2);
  expect(places(cluster)).toBe("b");
});

it("a task whose node returns in time goes on, and no other one ever starts", () => {
  const cluster = lostFor(20);
  const lost = cluster.state.tasksOfNode(idOf("a")).map(({ id }) => id);
  cluster.liveness("a", "ready", lost);
  runFor(cluster, 20);
  expect(cluster.live("j").map(({ id }) => id)).toEqual(lost);
  expect(cluster.state.tasksOfNode(idOf("b"))).toEqual([]);
});

it.each<[string, (cluster: TestCluster) => unknown]>([
  ["the node returns without the task", (cluster) => cluster.liveness("a", "ready")],
  ["the node is drained", (cluster) => setAvailability(cluster, "a", "draining")],
  [
    "the node is removed",
    (each) => each.apply({ kind: "node-remove", node: idOf("a"), force: false }),
  ],
  ["the service no longer asks for it", (cluster) => cluster.put("j", serviceSpec("s"))],
])("the wait ends when %s", (_, act) => {
  const cluster = lostFor(5);
  act(cluster);
  runFor(cluster, 2);
  expect(places(cluster)).toMatch(/^[ab]$/);
});

it("a slot waits as long for a lost engine", () => {
  const cluster = allOnA(PATIENT);
  const facts = nodeFacts("a", { drivers: ["process"] });
  cluster.apply({ kind: "node-facts", node: idOf("a"), facts });
  runFor(cluster, 30);
  expect(places(cluster)).toBe("a");
  runFor(cluster, 1);
  expect(places(cluster)).toBe("b");
});
