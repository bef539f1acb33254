import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { FEATURE_LEVEL, OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";
import { hasSwarmMeaning } from "../../state/jobs/job.ts";
import { jobPut, TestCluster } from "../../test/fixtures/cluster.ts";
import { db, MOUNT } from "../../test/fixtures/data-cluster.ts";
import { noticesOf } from "./all.ts";

const AFFECTED = db({ volumes: [{ kind: "bind", source: "/srv/db", target: "/p", ...MOUNT }] });

const jobOf = ({ state }: TestCluster, name: string) => present(state.jobs.get(name), "it exists");
const isNamed = (cluster: TestCluster, name: string) =>
  noticesOf(jobOf(cluster, name), cluster.state).length > 0;

function beforeFinalizing(): TestCluster {
  const cluster = new TestCluster(OLDEST_SHARED_LEVEL);
  cluster.admitWith("a", { featureLevel: FEATURE_LEVEL });
  cluster.put("j", AFFECTED);
  cluster.settle();
  return cluster;
}

function finalize(cluster: TestCluster): void {
  expect(cluster.apply({ kind: "feature-level", level: FEATURE_LEVEL }).kind).toBe("done");
}

test.each([
  ["the same file", AFFECTED],
  ["a changed file", { ...AFFECTED, replicas: 2 }],
])("a job is named from the upgrade until %s is submitted after finalizing", (_, service) => {
  const cluster = beforeFinalizing();
  const [{ version }, tasks] = [jobOf(cluster, "j"), cluster.live("j").map(({ id }) => id)];
  expect(isNamed(cluster, "j")).toBe(true);
  finalize(cluster);
  cluster.settle();
  expect([jobOf(cluster, "j").version, cluster.live("j").map(({ id }) => id)]).toEqual([
    version,
    tasks,
  ]);
  expect(isNamed(cluster, "j")).toBe(true);
  cluster.put("j", service);
  cluster.put("later", AFFECTED);
  expect([isNamed(cluster, "j"), isNamed(cluster, "later")]).toEqual([false, false]);
});

test("only the jobs that the Docker API has created keep Swarm's meaning", () => {
  const cluster = beforeFinalizing();
  const put = (job: string, keys: object = {}) => {
    const ifIndex = cluster.state.serviceRecord(job, AFFECTED.name)?.modifiedIndex ?? 0;
    const service = { ...AFFECTED, ...keys };
    expect(cluster.apply({ kind: "service-put", job, service, ifIndex }).kind).toBe("done");
  };
  put("earlier", { spelling: "{}" });
  finalize(cluster);
  put("later");
  put("j", { replicas: 2 });
  const jobs = ["earlier", "later", "j"];
  expect(jobs.map((name) => hasSwarmMeaning(jobOf(cluster, name)))).toEqual([true, true, false]);
  expect(jobs.map((name) => isNamed(cluster, name))).toEqual([false, false, true]);
});

test("a job of the Docker API from an earlier release's backup keeps Swarm's meaning", () => {
  const cluster = new TestCluster();
  const meanings = [{ spelling: "{}" }, {}].map((keys, at) => {
    const { spec } = jobPut(`j${at}`, { ...AFFECTED, ...keys });
    cluster.apply({ kind: "job-restore", spec, stopped: [], version: 1, origin: null });
    return hasSwarmMeaning(jobOf(cluster, spec.name));
  });
  expect(meanings).toEqual([true, false]);
});
