import { expect, test } from "vitest";
import { jobPut, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { MAX_VERSIONS } from "../../jobs/job-history.ts";
import type { JobContent, ServiceFile, ServiceSpec } from "../../spec.ts";
import { FEATURE_LEVEL } from "../../feature-level.ts";

const file = (changes: Partial<ServiceFile> = {}): ServiceFile => ({
  kind: "config",
  external: false,
  name: "app.conf",
  version: 0,
  isFolder: false,
  target: "/app.conf",
  uid: 0,
  gid: 0,
  mode: 0o444,
  ...changes,
});
const shared = file({ external: true, name: "shared", target: "/shared" });
const content = (data: string): JobContent => ({ kind: "config", name: "app.conf", data });
const web = (...files: readonly ServiceFile[]): ServiceSpec =>
  serviceSpec("web", { files, replicas: 2 });

class Files extends TestCluster {
  constructor() {
    super();
    this.apply({
      kind: "cluster-init",
      clusterId: "c",
      joinSecret: "s",
      featureLevel: FEATURE_LEVEL,
    });
    this.admit("a", "b");
  }

  run(files: readonly ServiceFile[], ...contents: readonly JobContent[]): unknown {
    return this.apply({ ...jobPut("shop", web(...files)), contents });
  }

  set(name: string, data: string, kind: "config" | "secret" = "config"): unknown {
    return this.apply({ kind: `${kind}-put`, name, data, ifVersion: null });
  }

  /** The versions that the state has, the newest first. */
  versions(key: string): readonly number[] {
    const config = this.state.configs.get(key);
    return config === undefined
      ? []
      : [config.version, ...config.older.map(({ version }) => version).toReversed()];
  }

  /** Pushes all earlier versions out of the job's history. */
  fillHistory(): void {
    const services = this.state.jobs.get("shop")?.spec.services ?? [];
    for (let i = MAX_VERSIONS; i >= 0; i--)
      this.put("shop", ...services.map((each) => ({ ...each, progressDeadlineMs: 60_000 + i })));
  }

  pinned(): readonly number[] {
    const tasks = this.live("shop").filter(({ desired }) => desired === "running");
    return tasks.flatMap(({ spec }) => spec.files.map(({ version }) => version));
  }
}

test("a job gets the number of each version, and the same content keeps it", () => {
  const cluster = new Files();
  expect(cluster.run([file()], content("AAAA"))).toMatchObject({ changed: true, version: 1 });
  expect(cluster.run([file()], content("AAAA"))).toMatchObject({ changed: false, version: 1 });
  expect(cluster.run([file()], content("BBBB"))).toMatchObject({ changed: true, version: 2 });
  expect(cluster.state.jobs.get("shop")?.spec.services[0]?.files[0]?.version).toBe(2);
});

test("new content is an ordinary update, and the old version stays until it has left the history", () => {
  const cluster = new Files();
  cluster.run([file()], content("AAAA"));
  cluster.settle();
  cluster.run([file()], content("BBBB"));
  cluster.pass();
  expect(cluster.versions("shop/app.conf")).toEqual([2, 1]);
  cluster.settle();
  expect(cluster.pinned()).toEqual([2, 2]);
  expect(cluster.versions("shop/app.conf")).toEqual([2, 1]);
  cluster.fillHistory();
  expect(cluster.versions("shop/app.conf")).toEqual([2]);
});

test("a job keeps the version of an external config until it is submitted again", () => {
  const cluster = new Files();
  cluster.set("shared", "AAAA");
  cluster.run([shared]);
  cluster.settle();
  cluster.set("shared", "BBBB");
  cluster.set("shared", "CCCC");
  cluster.settle();
  expect(cluster.pinned()).toEqual([1, 1]);
  expect(cluster.versions("shared")).toEqual([3, 1]);
  expect(cluster.run([shared])).toMatchObject({ changed: true });
  cluster.settle();
  expect(cluster.pinned()).toEqual([3, 3]);
  cluster.fillHistory();
  expect(cluster.versions("shared")).toEqual([3]);
});

test("content that came with a job disappears with it, and its versions are never used again", () => {
  const cluster = new Files();
  cluster.run([file()], content("AAAA"));
  cluster.settle();
  cluster.apply({ kind: "job-remove", job: "shop", force: true });
  cluster.settle();
  expect(cluster.state.jobs.size).toBe(0);
  expect(cluster.versions("shop/app.conf")).toEqual([]);
  cluster.run([file()], content("BBBB"));
  expect(cluster.versions("shop/app.conf")).toEqual([2]);
});

test("a job without its configs and secrets is refused and changes nothing", () => {
  const cluster = new Files();
  const before = cluster.state.hash();
  const secret = file({ kind: "secret", external: true, name: "db" });
  expect(cluster.run([file(), secret], content("AAAA"))).toMatchObject({
    fault: { code: "not-found", hint: expect.stringContaining("orch secret set db") },
  });
  expect(cluster.run([file()])).toMatchObject({ fault: { code: "not-found" } });
  expect(cluster.run([{ ...shared, version: 7 }])).toMatchObject({ fault: { code: "not-found" } });
  expect(cluster.state.hash()).toBe(before);
});

test("a config that a job uses cannot be removed, and a secret of the same name can", () => {
  const cluster = new Files();
  cluster.set("shared", "AAAA");
  cluster.set("shared", "A".repeat(60), "secret");
  cluster.run([shared]);
  const remove = { name: "shared", ifVersion: null };
  expect(cluster.apply({ kind: "config-remove", ...remove })).toMatchObject({
    fault: { code: "conflict", details: { job: "shop" } },
  });
  expect(cluster.apply({ kind: "secret-remove", ...remove })).toMatchObject({ kind: "done" });
});

test("a restored job gets the versions that exist in its new cluster", () => {
  const cluster = new Files();
  cluster.set("shared", "AAAA");
  const spec = { name: "shop", services: [web({ ...shared, version: 9 }, file({ version: 4 }))] };
  const restore = { kind: "job-restore", spec, stopped: [], version: 3, origin: null } as const;
  expect(cluster.apply(restore)).toMatchObject({ fault: { code: "not-found" } });
  expect(cluster.apply({ ...restore, contents: [content("BBBB")] })).toMatchObject({ version: 3 });
  cluster.settle();
  expect(cluster.pinned()).toEqual([1, 1, 1, 1]);
});
