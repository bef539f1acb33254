import { expect, test } from "vitest";
import { jobPut, serviceSpec, type TestCluster } from "../../../test/fixtures/cluster.ts";
import { clusterOf } from "../../../test/fixtures/node-names.ts";
import { OVERLAY_ON } from "../../../test/fixtures/overlay-facts.ts";
import type { Job } from "../../jobs/job.ts";
import type { ServiceSpec } from "../../spec.ts";

function service(name: string, tag: number, dependsOn?: string): ServiceSpec {
  const needed = { condition: "started", isRequired: true, restarts: true } as const;
  return serviceSpec(name, {
    image: `app:${tag}`,
    dependsOn: dependsOn === undefined ? [] : [{ ...needed, service: dependsOn }],
  });
}

function on(name: string, host: number): ServiceSpec {
  return serviceSpec(name, { ports: [{ container: 80, host, protocol: "tcp" }] });
}

function deployed(): { readonly cluster: TestCluster; readonly job: () => Job | undefined } {
  const cluster = clusterOf();
  cluster.apply(jobPut("j", service("db", 1), service("web", 1, "db"), service("old", 1)));
  return { cluster, job: () => cluster.state.jobs.get("j") };
}

const CHANGED = jobPut("j", service("db", 2), service("web", 2, "db"), service("new", 2));

test("services that are not chosen are not changed, restarted, started, added or removed", () => {
  const { cluster, job } = deployed();
  cluster.apply({ kind: "job-stop", job: "j", service: "old" });
  cluster.apply({ ...CHANGED, only: ["db"] });
  expect(job()?.spec.services.map(({ image }) => image)).toEqual(["app:2", "app:1", "app:1"]);
  expect(job()).toMatchObject({ stopped: ["old"], serviceVersions: { db: 2, web: 1, old: 1 } });
  expect(cluster.apply({ ...CHANGED, only: ["db"] })).toMatchObject({ changed: false });
});

test("two deploys of different services do not undo each other", () => {
  const { cluster, job } = deployed();
  cluster.apply({ ...CHANGED, only: ["db"] });
  cluster.apply({ ...jobPut("j", service("db", 1), service("web", 3)), only: ["web"] });
  expect(job()?.spec.services.map(({ image }) => image)).toEqual(["app:2", "app:3", "app:1"]);
});

test("a service whose dependency the job lacks is refused", () => {
  const { cluster, job } = deployed();
  const put = jobPut("j", service("cache", 1), service("web", 2, "cache"));
  expect(cluster.apply({ ...put, only: ["web"] })).toMatchObject({ kind: "refused" });
  expect(job()?.version).toBe(1);
});

test("a chosen service cannot take the port of a service that stays", () => {
  const cluster = clusterOf();
  cluster.admitWith("worker", { overlay: OVERLAY_ON });
  cluster.apply(jobPut("j", on("api", 80), on("web", 81)));
  const swapped = jobPut("j", on("api", 81), on("web", 80));
  expect(cluster.apply({ ...swapped, only: ["web"] })).toMatchObject({ kind: "refused" });
  expect(cluster.apply({ ...swapped, only: ["api", "web"] })).toMatchObject({ kind: "done" });
});

test("a changed config is deployed to all services that use it, or to none", () => {
  const cluster = clusterOf();
  const conf = { kind: "config", name: "conf" } as const;
  const mount = { isFolder: false, target: "/c", uid: 0, gid: 0, mode: 0 };
  const files = [{ ...conf, ...mount, external: false, version: 0 }];
  const put = jobPut("j", serviceSpec("db", { files }), serviceSpec("web", { files }));
  const run = (data: string, ...only: string[]) =>
    cluster.apply({ ...put, contents: [{ ...conf, data }], only }).kind;
  expect(run("YQ", "db", "web")).toBe("done");
  const changed = cluster.apply({ ...put, contents: [{ ...conf, data: "Yg" }], only: ["web"] });
  expect(JSON.stringify(changed)).toMatch(/Cannot change the config .*because db uses.*--profile/);
  expect([run("YQ", "web"), run("Yg", "web"), run("Yg", "db", "web")]).toEqual([
    "done",
    "refused",
    "done",
  ]);
});

test("a service brings its steps of pre_start, and loses those that the file has dropped", () => {
  const { cluster, job } = deployed();
  const run = (tag: number, ...steps: string[]) => {
    const services = steps.map((name, i) => service(name, tag, steps[i - 1]));
    const put = jobPut("j", service("db", tag), service("db.pre-start-1", tag), ...services);
    expect(cluster.apply({ ...put, only: ["web"] })).toMatchObject({ kind: "done" });
    return job()
      ?.spec.services.map(({ name, image }) => `${name} ${image}`)
      .join();
  };
  expect(run(2, "web.pre-start-1", "web.pre-start-2", "web")).toBe(
    "db app:1,web.pre-start-1 app:2,web.pre-start-2 app:2,web app:2,old app:1",
  );
  expect(run(3, "web.pre-start-1", "web")).toBe(
    "db app:1,web.pre-start-1 app:3,web app:3,old app:1",
  );
  expect(Object.keys(job()?.serviceVersions ?? {})).not.toContain("web.pre-start-2");
});

test.each(["none", "on-failure"] as const)(
  "work that has failed with restart %s does not run again when another service is deployed",
  (condition) => {
    const cluster = clusterOf();
    cluster.admit("worker");
    const restart = { ...service("bill", 1).restart, condition, maxAttempts: 1 };
    const bill = serviceSpec("bill", { type: "batch", restart });
    const run = (tag: number, only?: string[]) => {
      cluster.apply({ ...jobPut("j", bill, service("web", tag)), ...(only && { only }) });
      cluster.settle();
      return cluster.live("j").filter((task) => task.service === "bill");
    };
    run(1);
    while (run(1).length > 0) {
      cluster.report(cluster.task("j", "bill", 1), "failed", { exitCode: 1 });
      cluster.now += 600_000;
    }
    expect([run(2, ["web"]), run(3, ["web"])]).toEqual([[], []]);
    expect(run(4)).toHaveLength(1);
  },
);
