import { expect, test } from "vitest";
import { isUp } from "../../state/tasks/task.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf } from "../../test/fixtures/cluster.ts";
import { OVERLAY_ON } from "../../test/fixtures/overlay-facts.ts";
import { members, ReplicaScene } from "../../test/fixtures/replica-scenes.ts";

function started(workers: string, changes: Partial<ServiceSpec> = {}): ReplicaScene {
  const scene = new ReplicaScene(workers);
  expect(scene.deploy(members(changes))).toBe("succeeded");
  return scene;
}

function cause(scene: ReplicaScene): string | undefined {
  return scene.conditions().find(({ code }) => code === "data-unavailable")?.cause;
}

function owners(scene: ReplicaScene): string {
  const records = [...scene.manager.node.replica.state.volumes.values()];
  return records
    .map(({ nodeName }) => nodeName)
    .toSorted()
    .join("");
}

test("after the delay, a replica starts empty on a free node, and its old data is kept", () => {
  const scene = started("bcde");
  const lost = scene.placeOf(3);
  scene.lose(lost);
  scene.world.pass(30_000);
  expect(cause(scene)).toContain("It starts empty on another node at");
  scene.world.until("it runs", () => isUp(scene.replica(3)));
  expect(scene.replica(3).usedVolumes).toEqual([]);
  const { id } = scene.replica(3);
  scene.revive(lost);
  expect([scene.replica(3).id, scene.places.includes(lost)]).toEqual([id, false]);
  expect(owners(scene)).toBe("bcde".replace(lost, ""));
  const kept = [...scene.manager.node.replica.state.keptData.values()];
  expect(kept).toMatchObject([{ kind: "left", nodeName: lost, slot: 3 }]);
  expect(kept[0]?.dropped).toBeUndefined();
});

test("a new manager waits for the whole delay, because all machines may have been off", () => {
  const scene = started("bcde");
  const before = owners(scene);
  scene.lose(scene.placeOf(3));
  scene.kill("a");
  scene.world.pass(120_000);
  scene.revive("a");
  scene.world.pass(30_000);
  expect(owners(scene)).toBe(before);
  scene.world.until("it runs", () => isUp(scene.replica(3)));
});

test("without a free node, the replica keeps its data and returns with its machine", () => {
  const scene = started("bcd");
  const lost = scene.placeOf(3);
  scene.lose(lost);
  scene.world.pass(90_000);
  expect(cause(scene)).toContain("each other node has a replica");
  scene.revive(lost);
  expect([scene.placeOf(3), isUp(scene.replica(3))]).toEqual([lost, true]);
});

test("nothing starts empty while a second replica is missing", () => {
  const scene = started("bcdef");
  const [before, second] = [owners(scene), scene.placeOf(2)];
  scene.lose(second, scene.placeOf(3));
  scene.world.pass(120_000);
  expect([owners(scene), cause(scene)]).toEqual([before, expect.stringContaining("not healthy")]);
  scene.revive(second);
  scene.world.until("all run", () => scene.tasks.filter(isUp).length === 3);
});

test("a lost primary starts empty only when another replica has taken over", () => {
  const scene = started("bcde");
  scene.lose(scene.placeOf(1));
  scene.world.pass(90_000);
  expect(cause(scene)).toContain("no other replica is active");
  scene.primary = 2;
  scene.world.until("it runs", () => isUp(scene.replica(1)));
});

test("the last replica never starts empty", () => {
  const scene = started("bc", { replicas: 1 });
  const lost = scene.placeOf(1);
  scene.lose(lost);
  scene.world.pass(90_000);
  expect([owners(scene), cause(scene)]).toEqual([
    lost,
    expect.stringContaining("no other replica has data"),
  ]);
});

test.each(["node-remove", "node-leave"] as const)("%s needs no delay", (kind) => {
  const scene = started("bcde", { startsEmptyAfterMs: 3_600_000 });
  const gone = scene.placeOf(3);
  if (kind === "node-remove") scene.lose(gone);
  scene.write({ kind, node: idOf(gone), force: false });
  scene.world.until("it runs elsewhere", () => isUp(scene.replica(3)) && scene.placeOf(3) !== gone);
  expect(owners(scene)).toBe("bcde".replace(gone, ""));
});

test.each([
  ["the replica's own machine", "once", true, ["j_files"]],
  ["the replica's own machine", "twice", true, ["j_files"]],
  ["the replica's own machine", "early", true, ["j_files"]],
  ["another machine", "once", false, []],
])("if %s joins %s as a new node, the replica runs there", (_, how, isSame, usedVolumes) => {
  const scene = started("bcd");
  const lost = scene.placeOf(3);
  const facts = { mayVote: false, overlay: OVERLAY_ON, engineId: `engine-${isSame ? lost : "e"}` };
  scene.kill(lost);
  if (how !== "early") scene.world.pass(20_000);
  if (how === "twice") {
    scene.world.join("f", scene.a, facts);
    scene.lose("f");
  }
  scene.world.join("e", scene.a, facts);
  scene.world.pass(90_000);
  const waiting = scene.conditions().find(({ code }) => code === "data-unavailable");
  expect(waiting?.remedy?.arguments).toEqual(isSame ? ["node", "rm", lost] : undefined);
  scene.write({ kind: "node-remove", node: idOf(lost), force: false });
  scene.world.until("it runs", () => isUp(scene.replica(3)));
  expect(scene.replica(3)).toMatchObject({ node: idOf("e"), usedVolumes });
});
