import { expect, test } from "vitest";
import { parseCompose } from "../../../compose/job/parse.ts";
import { workerNotices } from "../../../conditions/changed-defaults/workers.ts";
import { isEligible } from "../../../scheduler/placement/filter.ts";
import { idOf, jobPut, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { present } from "../../../lib/assert.ts";
import type { Job } from "../../jobs/job.ts";
import { withWorkerDefault } from "../../services/workers.ts";
import type { ServiceSpec } from "../../spec.ts";

function submit(cluster: TestCluster, ...services: readonly ServiceSpec[]): unknown {
  return cluster.apply(jobPut("j", ...withWorkerDefault({ name: "j", services }).services));
}

function onWorker({ state }: TestCluster): readonly string[] {
  const worker = present(state.nodes.get(idOf("w")), "the worker");
  const { services } = present(state.jobs.get("j"), "the job").spec;
  return services.filter((service) => isEligible(worker, service)).map(({ name }) => name);
}

function equal(attribute: string, value: string): Partial<ServiceSpec> {
  return { constraints: [{ attribute, operator: "==", value }] };
}

test.each<[Partial<ServiceSpec>, boolean]>([
  [{}, false],
  [{ type: "batch" }, false],
  [equal("node.platform.os", "linux"), false],
  [{ constraints: [{ attribute: "node.name", operator: "!=", value: "a" }] }, false],
  [{ workers: "allowed" }, true],
  [equal("node.role", "worker"), true],
  [equal("node.name", "w"), true],
  [{ type: "system" }, true],
])("a worker may get a service with %j: %s", (changes, expected) => {
  const cluster = new TestCluster();
  cluster.admit("a", "w");
  cluster.demote("w");
  submit(cluster, serviceSpec("web", changes));
  expect(onWorker(cluster)).toEqual(expected ? ["web"] : []);
});

test("a global service with a secret must ask, and a sidecar follows its primary", () => {
  const secret = { kind: "secret", external: true, name: "s", version: 0, target: "/s" } as const;
  const files = [{ ...secret, isFolder: false, uid: 0, gid: 0, mode: 0o400 }];
  const services = [
    serviceSpec("agent", { type: "system", files }),
    serviceSpec("vpn", { workers: "allowed" }),
    serviceSpec("app", { options: { networkMode: "service:vpn" } }),
  ];
  const rules = withWorkerDefault({ name: "j", services }).services.map(({ workers }) => workers);
  expect(rules).toEqual(["excluded", "allowed", undefined]);
});

test("a service that runs on a worker keeps that right, until its file says otherwise", () => {
  const cluster = new TestCluster(4);
  cluster.admitWith("w", { featureLevel: 5 });
  const [web, db] = [serviceSpec("web"), serviceSpec("db")];
  cluster.apply(jobPut("j", web));
  cluster.settle();
  cluster.admitWith("a", { featureLevel: 5 });
  cluster.demote("w");
  cluster.apply(jobPut("j", web, db));
  const before = present(cluster.state.jobs.get("j"), "the job");
  expect(workerNotices(before, cluster.state).map(({ service }) => service)).toEqual(["db"]);
  cluster.apply({ kind: "feature-level", level: 5 });
  expect(onWorker(cluster)).toEqual(["web"]);
  expect(cluster.state.jobs.get("j")?.serviceVersions).toEqual(before.serviceVersions);
  expect(submit(cluster, web, db)).toMatchObject({ changed: false });
  submit(cluster, { ...web, ...equal("node.role", "manager") }, db);
  submit(cluster, web, db);
  expect(onWorker(cluster)).toEqual([]);
});

test("a waiting task follows a change of the rule for workers", () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.admitWith("w", { labels: { gpu: "yes" } });
  cluster.demote("w");
  const web = serviceSpec("web", equal("node.labels.gpu", "yes"));
  const placeOf = (service: ServiceSpec): unknown => {
    submit(cluster, service);
    cluster.settle();
    return cluster.task("j", "web", 1).node;
  };
  expect([placeOf(web), placeOf({ ...web, workers: "allowed" })]).toEqual([null, idOf("w")]);
});

test("the versions from before the default get it too, so that no rollback opens a worker", () => {
  const cluster = new TestCluster(4);
  cluster.admitWith("a", { featureLevel: 5 });
  for (const image of ["db:1", "db:2"]) {
    cluster.apply(jobPut("j", serviceSpec("db", { image })));
    cluster.settle();
  }
  cluster.apply(jobPut("j", serviceSpec("db", { image: "db:3" })));
  cluster.admitWith("w", { featureLevel: 5 });
  cluster.demote("w");
  cluster.apply({ kind: "feature-level", level: 5 });
  const job = (): Job => present(cluster.state.jobs.get("j"), "the job");
  expect(job().rollouts?.map(({ from }) => from?.spec.workers)).toEqual(["excluded"]);
  cluster.apply({ kind: "job-restart", job: "j", service: null, ifVersion: null });
  cluster.apply({ kind: "job-rollback", job: "j", to: null, ifVersion: null });
  expect(job().spec.services).toMatchObject([{ image: "db:2" }]);
  expect(onWorker(cluster)).toEqual([]);
});

test("`workers: false` keeps a global service off the workers, and gives up a kept right", () => {
  const cluster = new TestCluster();
  cluster.admit("a", "w");
  cluster.demote("w");
  submit(cluster, serviceSpec("web", { workers: "kept" }));
  const file = `
    x-orch: {workers: false}
    services:
      web: {image: web}
      agent: {image: agent, deploy: {mode: global}}
      render: {image: render, x-orch: {workers: true}}`;
  const outcome = parseCompose(file, { file: "compose.yaml", defaultName: "j", environment: {} });
  submit(cluster, ...(outcome.kind === "invalid" ? [] : outcome.spec.services));
  expect(onWorker(cluster)).toEqual(["render"]);
});

test.each([
  [5, null, ["asks"]],
  [5, { kind: "docker-api" } as const, ["web", "asks"]],
  [4, null, ["web", "asks"]],
])("at level %i, a job of an old backup from %j may use workers for %j", (level, origin, names) => {
  const cluster = new TestCluster(level);
  cluster.admit("a", "w");
  cluster.demote("w");
  const services = [serviceSpec("web"), serviceSpec("asks", equal("node.name", "w"))];
  const job = { spec: { name: "j", services }, version: 7, origin };
  cluster.apply({ kind: "job-restore", ...job, stopped: ["web", "asks"] });
  expect(onWorker(cluster)).toEqual(names);
  const again = cluster.apply({ kind: "job-restore", ...job, stopped: [] });
  expect(again).toMatchObject({ kind: "done" });
});
