import { expect, it } from "vitest";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { allOnA, places, runFor, VOLUME } from "../../test/fixtures/maintenance.ts";

it("a task on a dead node is not shown as running, and the next pass replaces it", () => {
  const cluster = allOnA(serviceSpec("s"));
  cluster.liveness("a", "down");
  expect(cluster.task("j", "s", 1).state).toBe("lost");
  cluster.pass();
  expect(places(cluster)).toBe("b");
});

it("a task whose volume is on a dead node says so, and waits until a user gives up the data", () => {
  const cluster = allOnA(serviceSpec("s", { volumes: [VOLUME], replaceAfterMs: 1_000 }));
  cluster.liveness("a", "down");
  cluster.now += 86_400_000;
  runFor(cluster, 3);
  const { message } = cluster.task("j", "s", 1);
  expect(message).toMatchObject({ code: "data-elsewhere", volume: "j_files", nodeName: "a" });
  cluster.apply({ kind: "volume-forget", volume: "j_files", slot: null });
  cluster.pass();
  expect(places(cluster)).toBe("b");
});
