import { expect, test } from "vitest";
import { FEATURE_LEVEL, OLDEST_SHARED_LEVEL } from "../../../state/feature-level.ts";
import { isUp } from "../../../state/tasks/task.ts";
import { jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { Scene } from "../../../test/fixtures/scenes.ts";
import { LOG_BOUNDS, RAFT_BOUNDS, TICK_MS } from "../timing.ts";

/** Restarts all nodes with the newest version, and with room for only one uncommitted entry. */
function restartWithSmallLog({ world }: Scene): void {
  world.logBounds = { ...LOG_BOUNDS, raft: { ...RAFT_BOUNDS, maxUncommittedBytes: 1 } };
  for (const machine of world.machines.values()) {
    machine.facts = { ...machine.facts, featureLevel: FEATURE_LEVEL };
    machine.start();
    machine.runEngine();
  }
  world.pass(10_000);
}

test("a deployment gets its outcome although the log is full at every tick", () => {
  const scene = new Scene();
  const { world, a } = scene;
  restartWithSmallLog(scene);
  scene.write(jobPut("j", serviceSpec("web")));
  world.until("the task runs", () => scene.tasks.some(isUp));
  const { state } = a.node.replica;
  expect(state.deploymentOf("j")?.end).toBeNull();
  a.isSlow = true;
  for (let atMs = 0; atMs < 20_000; atMs += TICK_MS) {
    a.write({ kind: "config-put", name: "c", data: "", ifVersion: null }, `filler-${atMs}`);
    world.pass(TICK_MS);
    a.sync();
  }
  expect(state.deploymentOf("j")?.end).toMatchObject({ failure: null });
});

test("an upgrade is finalized although the log takes its entries only one at a time", () => {
  const scene = new Scene("bc", false, OLDEST_SHARED_LEVEL);
  const { world, a } = scene;
  restartWithSmallLog(scene);
  const id = a.request({ kind: "finalize" }, 30_000);
  world.until("an answer", () => a.replies.has(id));
  expect(a.answer(id)).toMatchObject({ body: { changed: true } });
  expect(a.node.featureLevel).toBe(FEATURE_LEVEL);
});
