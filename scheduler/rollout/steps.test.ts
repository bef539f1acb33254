import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isSuccessor, type Task } from "../../state/tasks/task.ts";
import { TaskTable } from "../../state/tables/task-table.ts";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";
import { schedule } from "../schedule.ts";

type Changes = Partial<ServiceSpec>;

const STOP_FIRST = { update: { order: "stop-first" } } as const;
const FULL = { reservations: { cpuMilli: 3_000, memoryMib: 0, diskMib: 0 } };
const BIND = { kind: "bind", source: "/srv", target: "/d", readOnly: false, shared: true } as const;
const ROLLED_BACK = { kind: "rollback", state: "done" };

function nodeOf(cluster: RollingCluster, slot: number): string {
  return cluster.task("j", "web", slot).node?.slice(3) ?? "";
}

function move(cluster: RollingCluster, { id }: Task, isOn = true): void {
  const reason = isOn ? ({ code: "failing", nodeName: "a" } as const) : null;
  cluster.apply({ kind: "plan", actions: [{ kind: "move", task: id, reason }] });
}

describe("an update", () => {
  test.each<[string, Changes, number, number]>([
    ["the defaults", {}, 3, 4],
    ["a global service", { type: "system" }, 3, 4],
    ["parallelism 2", { update: { parallelism: 2 } }, 3, 5],
    ["parallelism 0", { update: { parallelism: 0 } }, 3, 6],
    ["stop-first", STOP_FIRST, 2, 3],
    ["stop-first in pairs", { update: { order: "stop-first", parallelism: 2 } }, 1, 3],
    ["a host port", { ports: [{ container: 80, host: 80, protocol: "tcp" }] }, 2, 3],
    ["the host's network", { options: { networkMode: "host" } }, 2, 3],
    ["a writable mount", { volumes: [BIND] }, 2, 3],
    ["a read-only mount", { volumes: [{ ...BIND, readOnly: true }] }, 3, 4],
    ["a mount and start-first", { volumes: [BIND], update: { order: "start-first" } }, 3, 4],
    ["at-most-one", { partition: "at-most-one", update: { order: "start-first" } }, 2, 3],
    ["full nodes", FULL, 2, 3],
  ])("with %s stays within its counts of tasks", (_, base, fewest, most) => {
    const cluster = new RollingCluster(base);
    cluster.update("v2");
    cluster.run(16);
    expect(cluster).toMatchObject({ images: "v2 v2 v2", fewest, most, rollout: { state: "done" } });
  });

  test("stops first if the image has a volume that the service does not name", () => {
    const cluster = new RollingCluster();
    for (const task of cluster.live("j")) cluster.report(task, "running", { hasVolumes: true });
    cluster.update("v2");
    cluster.run(16);
    expect(cluster).toMatchObject({ images: "v2 v2 v2", most: 3 });
  });

  test.each<[string, Changes, number]>([
    ["v2", {}, 15],
    ["v2", { update: { monitorMs: 1_000, delayMs: 10_000 } }, 23],
    ["checked", { update: { monitorMs: 60_000 } }, 5],
  ])("to %s with %j takes %i s", (image, base, seconds) => {
    const cluster = new RollingCluster(base);
    cluster.update(image);
    cluster.run(seconds);
    expect(cluster.images).toContain("v1");
    cluster.run(1);
    expect(cluster.images).not.toContain("v1");
  });

  test("does not stop a task while another one is down, even if its plan is late", () => {
    const cluster = new RollingCluster(STOP_FIRST);
    cluster.update("v2");
    cluster.pass();
    cluster.work();
    const { actions } = schedule(cluster.state, cluster.now, 10, cluster.passOptions);
    expect(actions).toMatchObject([{ kind: "retire" }]);
    cluster.report(cluster.task("j", "web", 3), "running", { healthy: false });
    expect(cluster.apply({ kind: "plan", actions })).toMatchObject({ changed: false });
  });

  test("replaces a version that is broken itself at once, and never returns to it", () => {
    const cluster = new RollingCluster();
    for (const task of cluster.live("j")) cluster.report(task, "running", { healthy: false });
    cluster.update("dies");
    cluster.run(10);
    expect(cluster).toMatchObject({ images: "dies dies dies", rollout: { state: "paused" } });
    cluster.update("v3");
    cluster.run(1);
    expect(cluster.images).toBe("v3 v3 v3");
  });
});

describe("a failed update", () => {
  const NOWHERE = {
    constraints: [{ attribute: "node.name", operator: "==", value: "z" }],
  } as const;

  test.each<[string, Changes, string]>([
    ["dies", {}, "ended"],
    ["checked-dies", {}, "ended"],
    ["missing", {}, "rejected"],
    ["sick", { progressDeadlineMs: 10_000 }, "deadline"],
    ["v2", { ...NOWHERE, ...STOP_FIRST }, "no-room"],
    [
      "v2",
      { reservations: { ...FULL.reservations, cpuMilli: 4_000 }, update: { order: "start-first" } },
      "no-room",
    ],
  ])("to %s with %j touches no running task", (image, changes, cause) => {
    const cluster = new RollingCluster();
    const { ids } = cluster;
    cluster.update(image, changes);
    cluster.run(17);
    expect(cluster).toMatchObject({
      ids,
      fewest: 3,
      rollout: { ...ROLLED_BACK, failure: { cause } },
    });
    expect(cluster.state.jobs.get("j")).toMatchObject({
      version: 3,
      spec: { services: [{ image: "v1" }] },
    });
  });

  test.each<[string, Changes]>([
    ["dies", STOP_FIRST],
    ["refused", STOP_FIRST],
    ["late", {}],
  ])("to %s with %j restarts only the first replica", (image, base) => {
    const cluster = new RollingCluster(base);
    const { ids } = cluster;
    cluster.update(image);
    cluster.run(20);
    expect(cluster).toMatchObject({ images: "v1 v1 v1", fewest: 2, rollout: ROLLED_BACK });
    expect(cluster.ids.slice(0, 2)).toEqual(ids.slice(1));
  });

  test.each<[Changes, number, string]>([
    [STOP_FIRST, 20, "rollback"],
    [STOP_FIRST, 1, "update"],
    [{}, 20, "update"],
  ])("with %j, whose first task is rejected after %i s, goes on as %s", (base, seconds, kind) => {
    const cluster = new RollingCluster(base);
    cluster.update("pulling");
    cluster.passWithChecks();
    cluster.run(seconds);
    for (const task of cluster.live("j"))
      if (task.trial !== undefined) cluster.report(task, "rejected");
    cluster.run(1);
    expect(cluster.rollout?.kind).toBe(kind);
  });

  test.each([STOP_FIRST, {}])("with %j tries a missing image on only three nodes", (base) => {
    const cluster = new RollingCluster(base);
    cluster.admit("d", "e", "f");
    cluster.update("pulling");
    for (let tries = 0; tries < 3; tries++) {
      cluster.run(1);
      for (const task of cluster.live("j"))
        if (task.trial !== undefined) cluster.report(task, "rejected");
    }
    cluster.run(1);
    expect(cluster.images).toBe("v1 v1 v1");
  });

  test("during another update returns to the last version that was complete", () => {
    const cluster = new RollingCluster();
    cluster.update("v2");
    cluster.run(7);
    cluster.update("dies");
    cluster.run(30);
    expect(cluster).toMatchObject({ images: "v1 v1 v1", fewest: 3, rollout: ROLLED_BACK });
  });

  test("can pause, gives a lost slot its old version, and resumes when it is submitted again", () => {
    const cluster = new RollingCluster({ update: { failureAction: "pause" } });
    cluster.update("v2");
    cluster.run(7);
    cluster.report(present(cluster.live("j").find(isSuccessor), "slot 2 has its turn"), "failed");
    cluster.run(1);
    cluster.liveness(nodeOf(cluster, 3), "down");
    cluster.run(30);
    expect(cluster).toMatchObject({ images: "v2 v1 v1", rollout: { state: "paused" } });
    const first = cluster.task("j", "web", 1).id;
    cluster.update("v2");
    cluster.run(11);
    expect(cluster.images).toBe("v2 v2 v2");
    expect(cluster.ids).toContain(first);
  });

  test.each<[Changes["update"], string, object]>([
    [{ maxFailureRatio: 0.4 }, "v1 v1 v1", { ...ROLLED_BACK, failure: { slot: 2 } }],
    [{ failureAction: "continue" }, "v1 v1 v1", { state: "paused", failedSlots: [1, 2, 3] }],
    [{ failureAction: "continue", order: "stop-first" }, "dies dies dies", { state: "done" }],
  ])("goes on with %j", (update, images, rollout) => {
    const cluster = new RollingCluster(update && { update });
    cluster.update("dies");
    cluster.run(20);
    expect(cluster).toMatchObject({ images, rollout });
  });

  test("takes back the services that wait for it, and no others", () => {
    const cluster = new RollingCluster();
    const dependsOn = [
      { service: "web", condition: "started", isRequired: true, restarts: true },
    ] as const;
    const others = (image: string): ServiceSpec[] => [
      serviceSpec("front", { image, dependsOn }),
      serviceSpec("other", { image: `other-${image}` }),
    ];
    cluster.update("v1", {}, ...others("v1"));
    cluster.run(10);
    const { id } = cluster.task("j", "front", 1);
    cluster.update("dies", {}, ...others("v2"));
    cluster.run(20);
    expect(cluster.state.tasksOfSlot("j", "front", 1)).toMatchObject([{ id, desired: "running" }]);
    expect(cluster.task("j", "other", 1).spec.image).toBe("other-v2");
  });
});

describe("a move", () => {
  test.each<[Changes, number]>([
    [{}, 3],
    [STOP_FIRST, 2],
  ])("with %j takes one task after the other to another node", (base, fewest) => {
    const cluster = new RollingCluster(base);
    const before = cluster.live("j");
    for (const task of before) move(cluster, task);
    cluster.run(16);
    expect(before.filter(({ slot, node }) => cluster.task("j", "web", slot).node === node)).toEqual(
      [],
    );
    expect(cluster).toMatchObject({ fewest, most: fewest + 1 });
  });

  test.each([FULL, {}])("keeps the task if no node fits, or if it is called off", (base) => {
    const cluster = new RollingCluster(base);
    const { ids } = cluster;
    for (const isOn of [true, false]) {
      move(cluster, cluster.task("j", "web", 1), isOn);
      cluster.run(4);
    }
    expect(cluster.ids).toEqual(ids);
  });
});

const config = fc.record(
  {
    parallelism: fc.nat(3),
    delayMs: fc.constantFrom(0, 2_000),
    monitorMs: fc.constantFrom(0, 2_000),
    order: fc.constantFrom("start-first", "stop-first"),
    failureAction: fc.constantFrom("pause", "continue", "rollback"),
    maxFailureRatio: fc.constantFrom(0, 0.5),
  },
  { requiredKeys: [] },
);
const event = fc.record({
  kind: fc.constantFrom("update", "update", "down", "up", "move", "sick", "fail", "stop"),
  image: fc.constantFrom("v1", "v2", "checked", "dies", "late", "missing", "sick", "pulling"),
  changes: fc.record({ replicas: fc.nat(5), update: config, rollback: config }),
  node: fc.constantFrom("a", "b"),
  pick: fc.nat(5),
  /** The health that all tasks report before the event, and after its first plan was made. */
  health: fc.constantFrom<readonly boolean[]>([], [], [], [false], [true], [false, true]),
  seconds: fc.nat(7),
});

function reportHealth(cluster: RollingCluster, healthy: boolean | undefined): void {
  if (healthy === undefined) return;
  for (const task of cluster.live("j"))
    if (task.isCheck !== true) cluster.report(task, "running", { healthy });
}

test("any events keep the promises of updates", async () => {
  const property = fc.property(fc.array(event, { minLength: 4, maxLength: 12 }), (events) => {
    const cluster = new RollingCluster({ progressDeadlineMs: 9_000 });
    for (const { kind, image, changes, node, pick, health, seconds } of events) {
      reportHealth(cluster, health[0]);
      const task = cluster.live("j")[pick];
      const late = schedule(cluster.state, cluster.now, 100, cluster.passOptions).actions;
      if (kind === "update") cluster.update(image, changes);
      else if (kind === "down") cluster.liveness(node, "down");
      else if (kind === "up") cluster.liveness(node, "ready", [...cluster.state.tasks.keys()]);
      else if (task === undefined) continue;
      else if (kind === "move") move(cluster, task);
      else if (kind === "stop") cluster.apply({ kind: "task-stop", task: task.id });
      else cluster.report(task, kind === "fail" ? "failed" : "running", { healthy: false });
      cluster.apply({ kind: "plan", actions: late });
      const { actions } = schedule(cluster.state, cluster.now, 100, cluster.passOptions);
      reportHealth(cluster, health[1]);
      if (health.length > 1) cluster.apply({ kind: "plan", actions });
      cluster.run(seconds);
      // A snapshot has only the tasks, so the order within each slot must follow from them.
      const table = new TaskTable();
      for (const each of cluster.state.tasks.values()) table.put(each);
      expect(table.ofSlot("j", "web", 1)).toEqual(cluster.state.tasksOfSlot("j", "web", 1));
    }
    cluster.update("good", { update: { monitorMs: 0 } });
    cluster.run(20);
    expect(cluster.images).toBe("good good good");
    expect(cluster.rollout?.state ?? "done").toBe("done");
  });
  await fc.assert(property, { numRuns: 200 });
});
