import { expect, test } from "vitest";
import { present } from "../../../../lib/assert.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { idOf, jobPut, serviceSpec, type TestCluster } from "../../../../test/fixtures/cluster.ts";
import { bind, threeNodes } from "../../../../test/fixtures/host-paths.ts";
import { setAvailability } from "../../../../test/fixtures/maintenance.ts";
import { drainView } from "../nodes/maintenance.ts";

const ANONYMOUS = { kind: "anonymous", target: "/cache", readOnly: false } as const;
const NODE = idOf("a");

function running(
  changes: Partial<ServiceSpec>,
  hasVolumes: boolean,
  ...others: ServiceSpec[]
): TestCluster {
  const cluster = threeNodes();
  const paths = [{ path: "/srv/site", kind: "content", nodes: [NODE] }] as const;
  cluster.apply({ ...jobPut("shop", serviceSpec("cache", changes), ...others), paths });
  cluster.settle();
  if (hasVolumes) cluster.report(cluster.task("shop", "cache", 1), "running", { hasVolumes });
  return cluster;
}

function left({ state }: TestCluster): ReturnType<typeof drainView>["leftBehind"] {
  return drainView(state, present(state.nodes.get(NODE), "a is a member")).leftBehind;
}

test.each([
  [[ANONYMOUS], true, ["its anonymous volume at /cache"]],
  [[], true, ["the anonymous volume that its image declares"]],
  [[bind("/srv/site:ro")], false, []],
  [[], false, []],
  [[ANONYMOUS, bind("/srv/db")], true, []],
])("a drain says what a task with the volumes %j leaves behind", (volumes, hasVolumes, data) => {
  expect(left(running({ volumes }, hasVolumes))?.flatMap((each) => each.data) ?? []).toEqual(data);
});

test("a task whose files no other node has stays in a drain, and the drain says why", () => {
  const cluster = running({ volumes: [bind("/srv/site:ro")] }, false);
  setAvailability(cluster, "a", "draining");
  cluster.settle();
  expect(drainView(cluster.state, present(cluster.state.nodes.get(NODE), "a")).tasks).toMatchObject(
    [{ step: "stays", message: expect.stringContaining("/srv/site") }],
  );
  setAvailability(cluster, "a", "forced");
  cluster.settle();
  expect(cluster.task("shop", "cache", 1).node).toBe(idOf("b"));
});

test("a sidecar stays with a primary that stays with its files", () => {
  const side = serviceSpec("side", { options: { networkMode: "service:cache" } });
  const cluster = running({ volumes: [bind("/srv/site:ro")] }, false, side);
  setAvailability(cluster, "a", "draining");
  cluster.settle();
  const { tasks } = drainView(cluster.state, present(cluster.state.nodes.get(NODE), "a"));
  expect(tasks.map(({ step }) => step)).toEqual(["stays", "stays"]);
});

test("a task leaves its files if its constraints no longer hold", () => {
  const constraints = [{ attribute: "node.labels.old", operator: "!=", value: "yes" }] as const;
  const cluster = running({ constraints, volumes: [bind("/srv/site:ro")] }, false);
  cluster.apply({ kind: "node-labels", node: NODE, labels: { old: "yes" }, datacenter: null });
  expect(left(cluster)).toMatchObject([{ data: ["the files in /srv/site"], isMisplaced: true }]);
  cluster.settle();
  expect(cluster.task("shop", "cache", 1).node).toBe(idOf("b"));
});

test("a move after a change of labels has an event, and is listed even when it is over", () => {
  const constraints = [{ attribute: "node.labels.old", operator: "!=", value: "yes" }] as const;
  const cluster = running({ constraints }, true);
  expect(left(cluster)).toMatchObject([{ isMisplaced: false }]);
  cluster.apply({ kind: "node-labels", node: NODE, labels: { old: "yes" }, datacenter: null });
  cluster.settle();
  expect(cluster.task("shop", "cache", 1).node).toBe(idOf("b"));
  expect(left(cluster)).toMatchObject([{ slot: "shop.cache.1", isMisplaced: true }]);
  expect(cluster.events.map(({ message }) => message)).toContain(
    "moves without the anonymous volume that its image declares",
  );
});
