import { describe, expect, test } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

const ONCE = {
  image: "v1",
  replicas: 1,
  restart: { ...serviceSpec("web").restart, condition: "none" },
} as const;

function put(cluster: RollingCluster, changes: Partial<ServiceSpec>, seconds: number): void {
  const service = serviceSpec("web", { ...ONCE, ...changes });
  const ifIndex = cluster.state.serviceRecord("j", "web")?.modifiedIndex ?? 0;
  cluster.apply({ kind: "service-put", job: "j", service, ifIndex });
  cluster.run(seconds);
}

describe.each(["complete", "failed"] as const)("a service whose task ends as %s", (end) => {
  function finish(cluster: RollingCluster): void {
    for (const task of cluster.live("j")) cluster.report(task, end);
    cluster.run(10);
    expect(cluster.ids).toEqual([]);
  }

  test.each([
    ["service", 1],
    ["system", 3],
  ] as const)("runs once for each forced update, even if the last run lasts: %s", (type, most) => {
    const cluster = new RollingCluster({ ...ONCE, type });
    for (const forceUpdate of [1, 2]) {
      put(cluster, { type, forceUpdate }, 1);
      expect(cluster.live("j").filter(({ spec }) => spec.forceUpdate === forceUpdate)).toHaveLength(
        most,
      );
      finish(cluster);
    }
    expect(cluster.most).toBe(most);
  });

  test("runs again when it is scaled to 0 and back", () => {
    const cluster = new RollingCluster(ONCE);
    finish(cluster);
    for (const replicas of [0, 1]) put(cluster, { replicas }, 1);
    expect(cluster.images).toBe("v1");
    finish(cluster);
  });
});

test.each<Partial<ServiceSpec>>([
  { replicas: 2 },
  { update: { order: "start-first" } },
  { restart: { ...ONCE.restart, condition: "on-failure" } },
])("a forced update of a server with %j leaves no gap", (base) => {
  const cluster = new RollingCluster({ ...ONCE, ...base });
  put(cluster, { ...base, forceUpdate: 1 }, 12);
  expect(cluster).toMatchObject({ fewest: base.replicas ?? 1, rollout: { state: "done" } });
});
