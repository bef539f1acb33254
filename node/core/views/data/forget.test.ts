import { expect, test } from "vitest";
import { present } from "../../../../lib/assert.ts";
import { serviceSpec, type TestCluster } from "../../../../test/fixtures/cluster.ts";
import { database, DataScene } from "../../../../test/fixtures/data-scenes.ts";
import { threeNodes } from "../../../../test/fixtures/host-paths.ts";
import { eventView } from "../cluster.ts";
import { forgetArguments } from "./forget.ts";
import { taskView } from "../tasks/task.ts";
import { withOwnData } from "../../../../test/fixtures/own-data.ts";

const MOUNT = { kind: "named", name: "up", target: "/up", driver: null, shared: false } as const;

function shop(replicas: number, readOnly = false): TestCluster {
  const cluster = threeNodes();
  cluster.put(
    "shop",
    withOwnData(serviceSpec("web", { replicas, volumes: [{ ...MOUNT, readOnly }] })),
  );
  cluster.settle();
  return cluster;
}

/** Returns the hint if the command is refused. */
function forget(cluster: TestCluster, slot: number | null): string | null {
  const outcome = cluster.apply({ kind: "volume-forget", volume: "shop_up", slot });
  cluster.settle();
  return outcome.kind === "refused" ? outcome.fault.hint : null;
}

function lose(cluster: TestCluster, slot: number, how: string): void {
  const { id, name } = present(
    cluster.state.findNode(cluster.task("shop", "web", slot).node ?? ""),
    "it runs",
  );
  cluster.liveness(name, "down");
  if (how === "removed") cluster.apply({ kind: "node-remove", node: id, force: false });
  cluster.now += 120_000;
  cluster.settle();
}

test.each([
  [1, "down"],
  [2, "down"],
  [2, "removed"],
])("the advice frees slot %i, whose node is %s, and spares the other", (slot, how) => {
  const cluster = shop(2);
  const healthy = cluster.task("shop", "web", 3 - slot);
  lose(cluster, slot, how);
  const waiting = cluster.task("shop", "web", slot);
  const advice = forgetArguments(cluster.state, waiting) ?? [];
  const command = `\`orch ${advice.join(" ")}\``;
  expect(taskView(cluster.state, waiting).message).toContain(command);
  for (const wrong of [null, healthy.slot]) {
    expect(forget(cluster, wrong)).toContain(command);
    expect(forget(cluster, wrong)).not.toContain("orch stop");
  }
  expect(forget(cluster, Number(advice.at(-1)))).toBeNull();
  expect(cluster.task("shop", "web", slot).state).toBe("running");
  expect(cluster.task("shop", "web", healthy.slot)).toEqual(healthy);
  expect(forgetArguments(cluster.state, healthy)).toBeNull();
});

test("the advice also frees replicas that read the same data", () => {
  const cluster = shop(2, true);
  lose(cluster, 2, "down");
  const advice = forgetArguments(cluster.state, cluster.task("shop", "web", 2));
  expect(forget(cluster, Number(advice?.at(-1)))).toBeNull();
  expect(cluster.task("shop", "web", 2).state).toBe("running");
});

test("a stop is advised only for data that the user has singled out, and with the start", () => {
  expect(forget(shop(2), null)).not.toContain("orch stop");
  expect(forget(shop(1), null)).toMatch(/`orch stop shop.web`.*`orch start shop.web`/);
});

test("a message about an earlier owner does not advise giving up the present data", () => {
  const cluster = shop(1);
  lose(cluster, 1, "down");
  const waiting = cluster.task("shop", "web", 1);
  const message = { code: "data-elsewhere", volume: "shop_up", exclusion: null } as const;
  const stale = { ...waiting, message: { ...message, nodeName: "earlier" } };
  expect(forgetArguments(cluster.state, waiting)).not.toBeNull();
  expect(taskView(cluster.state, stale).message).not.toContain("forget");
});

test("no event or task advises giving up data that has a copy", () => {
  const scene = new DataScene().startOnB(database({ copies: 1 }));
  scene.lose("b");
  const { state } = scene.a.node.replica;
  const texts = [
    ...scene.a.events.map((event) => eventView(event, state).message),
    ...scene.tasks.map((task) => taskView(state, task).message),
  ].filter((text) => text.includes("j_files is on b"));
  expect(texts).toEqual([
    expect.stringContaining("`orch status`"),
    expect.stringContaining("`orch volume recover j_files`"),
  ]);
  expect(texts.join()).not.toContain("forget");
});

test("a restored cluster advises looking for a backup that it does not list", () => {
  const scene = new DataScene().startOnB(database());
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  const restoring = { cluster: "old", atMs: 1 };
  const target = { name: "far", repository: "/far", everyMs: null, keep, restoring };
  scene.write({ kind: "backup-target-put", target, sealed: "A".repeat(80) });
  scene.lose("b");
  const { remedy } = present(
    scene.conditions().find(({ code }) => code === "data-unavailable"),
    "its data is away",
  );
  expect(remedy?.arguments).toEqual(["volume", "restore", "j_files"]);
  const waiting = present(scene.tasks.at(-1), "a task waits");
  expect(taskView(scene.a.node.replica.state, waiting).message).not.toContain("forget");
});
