import { expect, test } from "vitest";
import { fault } from "../../../lib/errors.ts";
import { jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { db, MOUNT, named } from "../../../test/fixtures/data-cluster.ts";
import { DiskCluster } from "../../../test/fixtures/disk-cluster.ts";
import { NEVER } from "../../../test/fixtures/scenes.ts";
import type { DataResult } from "../../data/records.ts";
import { openRollout } from "../../jobs/rollout.ts";
import type { ServiceSpec } from "../../spec.ts";

type Changes = Partial<ServiceSpec>;
const v = (image: string, changes: Changes = {}) => db({ image, ...changes });
const web = (image: string) => serviceSpec("web", { image, volumes: [named("up")] });
const SERVER = { options: { expose: ["80/tcp"] } };

function rolloutOf({ state }: DiskCluster, service = "db") {
  const job = state.jobs.get("j");
  return job && openRollout(job, service);
}

function hasGoneBack({ trace }: DiskCluster): boolean {
  return trace.includes("start db v1");
}

test.each<[string, DataResult, Changes, boolean]>([
  ["has refused its data", {}, {}, true],
  ["has rewritten a file", { rewritten: "ibdata1" }, {}, false],
  ["has rewritten a file as a server", { rewritten: "gitea.db" }, SERVER, false],
  ["has taken uploads", { added: "cat.jpg" }, SERVER, true],
  ["has added a file without clients", { added: "marker" }, {}, false],
  ["asks for its rollback", { rewritten: "a" }, { update: { failureAction: "rollback" } }, true],
  [
    "has no snapshot",
    { rewritten: "a" },
    { protection: [{ target: null, snapshot: false }] },
    false,
  ],
])("a failed image that %s goes back: %j %j %s", (_what, writes, changes, goesBack) => {
  const cluster = new DiskCluster(v("v1", changes));
  cluster.writes.set("bad", writes);
  cluster.deploy(v("bad", changes));
  expect(hasGoneBack(cluster)).toBe(goesBack);
  expect(rolloutOf(cluster)?.state).toBe(goesBack ? undefined : "paused");
  expect(cluster.data()).toBe("v1 bad");
});

const REPLICAS = { replicas: 3, ...SERVER };

test.each<[string, DataResult, string]>([
  ["has taken uploads", { added: "cat.jpg" }, "v1 v1 v1"],
  ["has rewritten a file", { rewritten: "gitea.db" }, "v1 v1"],
])("replicas that share a volume go back unless it is converted: %s", (_what, writes, images) => {
  const cluster = new DiskCluster(v("v1", REPLICAS));
  cluster.writes.set("bad", writes);
  expect(cluster.deploy(v("bad", REPLICAS)).run().images).toBe(images);
  expect(hasGoneBack(cluster)).toBe(writes.rewritten === undefined);
});

test.each([1, 3])("replica %i gets no earlier image on data that another has converted", (slot) => {
  const cluster = new DiskCluster(v("v1", REPLICAS)).deploy(v("spoils", REPLICAS));
  cluster.apply({ kind: "task-stop", task: cluster.task("j", "db", slot).id });
  expect(hasGoneBack(cluster.run())).toBe(false);
  expect(cluster.task("j", "db", slot).spec.image).toBe("spoils");
});

const path = (source: string, shared = false) =>
  ({ kind: "bind", source, target: "/d", ...MOUNT, shared }) as const;

test.each<[string, Changes, string | undefined]>([
  ["a shared path", { volumes: [path("/nfs/db", true)] }, "paused"],
  ["a global service's path", { type: "system", volumes: [path("/srv/db")] }, "paused"],
  ["a global service's logs", { type: "system", volumes: [path("/var/log")] }, undefined],
  ["replicas on shared storage", { replicas: 2, volumes: [path("/nfs/up", true)] }, undefined],
])("no snapshot has %s: %j leaves the update %s", (_what, changes, state) => {
  const cluster = new DiskCluster(v("v1", changes)).deploy(v("bad", changes));
  expect(rolloutOf(cluster.run())?.state).toBe(state);
});

test("a conversion is not interrupted, and the user can return to the snapshot", () => {
  const cluster = new DiskCluster(v("v1")).deploy(v("spoils"));
  expect(cluster.trace.slice(-2)).toEqual(["start db spoils", "compare a"]);
  expect(rolloutOf(cluster)?.conversion).toBe("the new image has written tables in j_db");
  cluster.restore(cluster.snapshots[0]?.id ?? 0);
  expect([cluster.run().images, cluster.data()]).toEqual(["v1", "v1"]);
});

test("an image that writes its new format only when it stops does not go back", () => {
  const cluster = new DiskCluster(v("v1"));
  const { writes, trace } = cluster;
  writes.get = () => (trace.includes("stop db bad") ? { rewritten: "dump.rdb" } : {});
  cluster.deploy(v("bad"));
  expect(trace.slice(-4)).toEqual(["compare a", "stop db bad", "compare a", "start db bad"]);
  expect(rolloutOf(cluster)?.state).toBe("paused");
});

test.each([
  ["fails", fault("data-unwritable", "The disk is broken", "")],
  ["never ends", null],
])("an update pauses if its comparison %s", (_what, answer) => {
  const cluster = new DiskCluster(v("v1"));
  cluster.answers.set("compare", answer);
  cluster.deploy(v("bad")).skip(60_000).run();
  expect(rolloutOf(cluster)?.conversion).toContain("could not be compared");
  expect([hasGoneBack(cluster), cluster.state.jobs.get("j")?.comparison]).toEqual([
    false,
    undefined,
  ]);
});

test.each([{}, { failureAction: "pause" }, { failureAction: "continue" }] as const)(
  "the earlier image does not take the slot of a task that has ended: %j",
  (update) => {
    const cluster = new DiskCluster(v("v1", { update })).deploy(v("spoils", { update }));
    cluster.apply({ kind: "task-stop", task: cluster.task("j", "db", 1).id });
    expect(hasGoneBack(cluster.run())).toBe(false);
    expect(cluster.trace.filter((line) => line === "start db spoils")).toHaveLength(2);
  },
);

test.each(["spoils", "bad"])("a further failure of %s does not forget the conversion", (image) => {
  const cluster = new DiskCluster(v("v1")).deploy(v("spoils")).deploy(v(image));
  expect([hasGoneBack(cluster), rolloutOf(cluster)?.state]).toEqual([false, "paused"]);
});

test("a failed step does not take a service back that an earlier release has converted", () => {
  const dependsOn = [
    { service: "step", condition: "completed", isRequired: true, restarts: false },
  ] as const;
  const cluster = new DiskCluster(v("v1")).deploy(v("spoils"));
  cluster.deploy(v("v3", { dependsOn }), serviceSpec("step", { image: "bad", ...NEVER }));
  expect([hasGoneBack(cluster), rolloutOf(cluster)?.state]).toEqual([false, "paused"]);
});

test("a database that works stays new while another service goes back", () => {
  const cluster = new DiskCluster(v("v1"), web("w1"));
  cluster.writes.set("v2", { rewritten: "tables" });
  expect(cluster.deploy(v("v2"), web("bad")).run().images).toBe("v2 w1");
  expect(hasGoneBack(cluster)).toBe(false);
});

test("a failure without another image goes back at once", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.put("j", v("v1", { environment: { A: "1" } }));
  const task = cluster.run(1).task("j", "db", 1);
  cluster.report(task, "failed", { startedAtMs: cluster.now, exitCode: 1 });
  expect([cluster.run().images, cluster.trace.includes("compare a")]).toEqual(["v1", false]);
});

test("a job of the Docker API goes back as in Swarm", () => {
  const cluster = new DiskCluster(v("v1"));
  cluster.apply({ ...jobPut("j", v("spoils")), origin: { kind: "docker-api" } });
  expect(hasGoneBack(cluster.run())).toBe(true);
});
