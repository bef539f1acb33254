import { expect, test } from "vitest";
import { jobSpecView } from "../../node/core/views/jobs/job.ts";
import { jobPut, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { dataOf } from "../apply/configs/pins.ts";
import { MAX_CONFIGS_BYTES, MAX_CONFIG_BYTES } from "../config-content.ts";
import { MAX_HISTORY_BYTES, MAX_VERSIONS } from "./job-history.ts";
import type { Outcome } from "../outcome.ts";
import { SnapshotDecoder, snapshotChunks } from "../snapshot/snapshot.ts";
import type { ServiceFile, ServiceSpec } from "../spec.ts";

const web = (tag: number, changes: Partial<ServiceSpec> = {}): ServiceSpec =>
  serviceSpec("web", { image: `web:${tag}`, replicas: 2, ...changes });
const db = serviceSpec("db");
const OWN: ServiceFile = {
  kind: "config",
  external: false,
  name: "c",
  version: 0,
  isFolder: false,
  target: "/c",
  uid: 0,
  gid: 0,
  mode: 0,
};
const J = { job: "j", ifVersion: null } as const;
const CONFLICT = { fault: { code: "conflict" } };

class Shop extends TestCluster {
  constructor(...versions: readonly (readonly ServiceSpec[])[]) {
    super();
    this.admit("a", "b");
    for (const services of versions) {
      this.put("j", ...services);
      this.finish();
    }
  }

  finish(): void {
    for (let i = 0; i < 6; i++) {
      this.settle();
      this.now += 10_000;
    }
  }

  rollBack(to: number | null = null): Outcome {
    return this.apply({ ...J, kind: "job-rollback", to });
  }

  scale(replicas: Record<string, number>): Outcome {
    return this.apply({ ...J, kind: "job-scale", replicas });
  }

  restart(service: string | null = null): Outcome {
    return this.apply({ ...J, kind: "job-restart", service });
  }

  withConfig(data: string): Outcome {
    const contents = [{ kind: "config", name: "c", data }] as const;
    return this.apply({ ...jobPut("j", web(1, { files: [OWN] })), contents });
  }

  ids(service: string): readonly string[] {
    return this.live("j").flatMap((task) => (task.service === service ? task.id : []));
  }

  get service(): ServiceSpec | undefined {
    return this.state.jobs.get("j")?.spec.services[0];
  }

  get failed(): readonly number[] {
    return this.state.versionsOf("j").flatMap((each) => (each.hasFailed ? each.version : []));
  }
}

test("every version is kept with its cause, also in a snapshot, until the job is removed", () => {
  const shop = new Shop([web(1)], [web(2)]);
  shop.scale({ web: 3 });
  shop.restart("web");
  shop.rollBack(1);
  shop.apply({ kind: "job-stop", job: "j", service: null });
  shop.apply({ kind: "job-start", job: "j", service: null });
  expect(shop.state.versionsOf("j").map(({ version, cause }) => `${version} ${cause}`)).toEqual([
    "1 was submitted",
    "2 was submitted",
    "3 scales web to 3",
    "4 restarts web",
    "5 returns to version 1",
    "6 starts the job again",
  ]);
  const decoder = new SnapshotDecoder();
  for (const chunk of snapshotChunks(shop.state.freeze())) decoder.add(chunk);
  expect(decoder.finish().versionsOf("j")).toEqual(shop.state.versionsOf("j"));
  shop.apply({ kind: "job-remove", job: "j", force: true });
  shop.finish();
  expect(shop.state.versionsOf("j")).toEqual([]);
});

test("a rollback passes over restarts, and leaves the services alone that do not differ", () => {
  const shop = new Shop([web(1), db], [web(2), db]);
  const ids = shop.ids("db");
  shop.restart("web");
  shop.finish();
  shop.rollBack();
  shop.finish();
  expect(shop.live("j").map(({ spec }) => spec.image)).toEqual(["nginx:1", "web:1", "web:1"]);
  expect(shop.ids("db")).toEqual(ids);
  expect(shop.rollBack(1)).toMatchObject({ changed: false });
});

test.each(["rollback", "pause", "continue"] as const)(
  "a rollback avoids a version that failed with the action %s",
  (failureAction) => {
    const shop = new Shop([web(1)], [web(2)]);
    shop.put("j", web(3, { update: { failureAction } }));
    shop.scale({ web: 1 });
    for (let i = 0; i < 10; i++) {
      shop.pass();
      for (const task of shop.live("j"))
        if (task.spec.image === "web:3") shop.report(task, "failed", { exitCode: 1 });
      shop.work();
      shop.now += 10_000;
    }
    expect(shop.failed).toEqual([3, 4]);
    shop.put("j", web(4));
    shop.rollBack();
    expect(shop.service?.image).toBe("web:2");
    shop.rollBack(3);
    expect(shop.service?.image).toBe("web:3");
  },
);

test("an automatic rollback and a start have the commit of the code that runs, not its sender", () => {
  const shop = new Shop();
  const commits = ["a", "b", "c"].map((digit) => ({ hash: digit.repeat(40), isDirty: false }));
  const broken = web(3, { update: { failureAction: "rollback" } });
  for (const [at, services] of [[web(1)], [web(1), db], [broken, db]].entries()) {
    shop.finish();
    shop.apply({ ...jobPut("j", ...services), stamp: { commit: commits[at], sender: "ann" } });
  }
  shop.pass();
  for (const task of shop.live("j"))
    if (task.spec.image === "web:3") shop.report(task, "failed", { exitCode: 1 });
  shop.finish();
  shop.apply({ kind: "job-stop", job: "j", service: null });
  shop.apply({ kind: "job-start", job: "j", service: null, stamp: { sender: "bob" } });
  const stamps = shop.state.versionsOf("j").map(({ stamp }) => stamp);
  expect(stamps.slice(3)).toEqual([{ commit: commits[1] }, { commit: commits[1], sender: "bob" }]);
});

test("a rollback does not return to a first version that was broken", () => {
  const shop = new Shop([web(1)]);
  for (const task of shop.live("j")) shop.report(task, "failed");
  shop.put("j", web(2));
  expect(shop.rollBack()).toMatchObject(CONFLICT);
});

test("after a rollback, the old content is the job's content for every purpose", () => {
  const shop = new Shop();
  for (const data of ["AAAA", "BBBB"]) {
    shop.withConfig(data);
    shop.finish();
  }
  shop.rollBack();
  shop.finish();
  const job = shop.state.jobs.get("j");
  expect(job && jobSpecView(shop.state, job).configs).toEqual([{ name: "c", data: "AAAA" }]);
  expect(shop.withConfig("AAAA")).toMatchObject({ changed: false });
  expect(shop.put("j", web(1, { files: [OWN] }))).toMatchObject({ changed: false });
});

test("an external config stays for the history, but a user can remove it", () => {
  const shop = new Shop();
  const config = { name: "c", ifVersion: null };
  shop.apply({ kind: "config-put", ...config, data: "AAAA" });
  shop.put("j", web(1, { files: [{ ...OWN, external: true }] }));
  shop.put("j", web(2));
  shop.apply({ kind: "config-put", ...config, data: "BBBB" });
  const kept = shop.state.configs.get("c");
  expect(kept && dataOf(kept, 1)).toBe("AAAA");
  expect(shop.apply({ kind: "config-remove", ...config })).toMatchObject({ kind: "done" });
  shop.apply({ kind: "config-put", ...config, data: "CCCC" });
  expect(shop.rollBack()).toMatchObject(CONFLICT);
});

test("the oldest versions leave with their configs", () => {
  const shop = new Shop();
  for (let i = 0; i < MAX_VERSIONS + 5; i++) shop.withConfig(String(1_000 + i));
  expect(shop.state.versionsOf("j")).toHaveLength(MAX_VERSIONS);
  expect(shop.state.configs.get("j/c")?.older).toHaveLength(MAX_VERSIONS - 1);
  expect(shop.rollBack(5)).toMatchObject({ fault: { hint: expect.stringContaining("6 to 55") } });
});

test("many scalings leave the earlier releases, and their own last versions", () => {
  const shop = new Shop([web(1)], [web(2)]);
  for (let i = 0; i < 2 * MAX_VERSIONS; i++) shop.scale({ web: 3 + (i % 3) });
  const versions = shop.state.versionsOf("j");
  const last = Array.from({ length: MAX_VERSIONS - 2 }, (_, i) => MAX_VERSIONS + 5 + i);
  expect(versions.map(({ version }) => version)).toEqual([1, 2, ...last]);
  expect(shop.rollBack(3)).toMatchObject({ fault: { hint: expect.stringContaining("some of") } });
  expect(shop.rollBack(1)).toMatchObject({ kind: "done", changed: true });
});

test("a scaling stays if it is recent, or if a release has replaced it", () => {
  const shop = new Shop([web(0)]);
  shop.scale({ web: 3 });
  for (let i = 1; i < MAX_VERSIONS - 4; i++) shop.put("j", web(i));
  for (const count of [3, 4, 5, 6]) shop.scale({ web: count });
  const versions = shop.state.versionsOf("j").map(({ version }) => version);
  expect(versions).toEqual(Array.from({ length: MAX_VERSIONS }, (_, i) => 2 + i));
});

test("at level 4, which nodes of 0.4.0 share, the oldest version always leaves", () => {
  const cluster = new TestCluster(4);
  cluster.put("j", web(1));
  for (let i = 0; i < MAX_VERSIONS; i++)
    cluster.apply({ ...J, kind: "job-scale", replicas: { web: 3 + i } });
  expect(cluster.state.versionsOf("j")[0]?.version).toBe(2);
});

test("a large history is limited, and takes room neither from other histories nor from configs", () => {
  const shop = new Shop();
  shop.put("small", web(1));
  shop.put("small", web(2));
  const data = "A".repeat(Math.floor(MAX_CONFIG_BYTES / 3) * 4 - 4);
  const fitting = Math.floor(MAX_HISTORY_BYTES / MAX_CONFIG_BYTES);
  for (let i = 0; i < fitting + 3; i++) shop.withConfig(`${1_000 + i}${data}`);
  expect(shop.state.configs.get("j/c")?.older).toHaveLength(fitting);
  expect(shop.state.versionsOf("small")).toHaveLength(2);
  for (let i = fitting; i < MAX_CONFIGS_BYTES / MAX_CONFIG_BYTES; i++)
    expect(shop.apply({ kind: "config-put", name: `c${i}`, data, ifVersion: null }).kind).toBe(
      "done",
    );
}, 30_000);

test("scaling restarts nothing, and starts no stopped service", () => {
  const shop = new Shop([web(1), db]);
  shop.apply({ kind: "job-stop", job: "j", service: "db" });
  const ids = shop.ids("web");
  shop.scale({ web: 3, db: 2 });
  shop.finish();
  expect([shop.ids("web"), shop.ids("db")]).toEqual([[...ids, expect.any(String)], []]);
  expect(shop.scale({ web: 3 })).toMatchObject({ changed: false });
});

test("a restart replaces every task, and all replicas run meanwhile", () => {
  const shop = new Shop([web(1)]);
  const ids = shop.ids("web");
  shop.restart();
  for (let i = 0; i < 20; i++) {
    shop.pass();
    const up = shop
      .live("j")
      .filter((task) => task.state === "running" && task.desired === "running");
    expect(up.length).toBeGreaterThanOrEqual(2);
    shop.work();
    shop.now += 3_000;
  }
  expect(shop.ids("web").map((id) => ids.includes(id))).toEqual([false, false]);
});

test("what cannot work is refused, and changes nothing", () => {
  const named = serviceSpec("named", { options: { containerName: "one" } });
  const shop = new Shop([web(1), db, named, serviceSpec("agent", { type: "system" })]);
  shop.apply({ kind: "job-stop", job: "j", service: "db" });
  const before = shop.state.hash();
  const outcomes = [
    shop.scale({ web: 5, wbe: 1 }),
    shop.scale({ agent: 2 }),
    shop.scale({ named: 2 }),
    shop.restart("db"),
    shop.rollBack(),
    shop.apply({ kind: "task-restart", task: shop.task("j", "db", 1).id }),
    shop.apply({ ...J, kind: "job-restart", service: null, ifVersion: 7 }),
  ];
  expect(outcomes.map((each) => each.kind === "refused" && each.fault.code)).toEqual([
    "not-found",
    "conflict",
    "conflict",
    "conflict",
    "conflict",
    "conflict",
    "version-mismatch",
  ]);
  expect(shop.state.hash()).toBe(before);
});

test.each(["running", "failed", "complete"] as const)(
  "a %s task without restarts can be restarted",
  (state) => {
    const shop = new Shop([web(1, { restart: { ...db.restart, condition: "none" } })]);
    const task = shop.task("j", "web", 1);
    shop.report(task, state);
    shop.apply({ kind: "task-restart", task: task.id });
    shop.finish();
    expect(shop.task("j", "web", 1)).toMatchObject({ state: "running", previous: task.id });
    expect(shop.apply({ kind: "task-restart", task: task.id })).toMatchObject(CONFLICT);
  },
);

test("a restart that a node asks for is not blamed on a user", () => {
  const shop = new Shop([web(1)]);
  shop.apply({ kind: "task-restart", task: shop.task("j", "web", 1).id, cause: "relay-ended" });
  expect(JSON.stringify(shop.events.at(-1))).toContain("relay");
});
