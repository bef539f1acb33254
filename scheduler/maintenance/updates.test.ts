import { describe, expect, it } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf, serviceSpec } from "../../test/fixtures/cluster.ts";
import { workOnData } from "../../test/fixtures/data-cluster.ts";
import { places, setAvailability, VOLUME } from "../../test/fixtures/maintenance.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";

const ON_A = [{ attribute: "node.name", operator: "==", value: "a" }] as const;
const BOUND: readonly (readonly [string, Partial<ServiceSpec>])[] = [
  ["data", { volumes: [VOLUME] }],
  ["a constraint", { constraints: ON_A }],
  ["a constraint and at-most-one", { constraints: ON_A, partition: "at-most-one" }],
  ["a constraint and a limit per node", { constraints: ON_A, maxPerNode: 1 }],
];

describe.each(BOUND)("a task with %s", (_, changes) => {
  it.each(["v2", "dies", "missing"])("outlasts an update to %s on a closed node", (image) => {
    for (const availability of ["cordoned", "draining"] as const) {
      const cluster = new RollingCluster({ replicas: 1, ...changes });
      setAvailability(cluster, places(cluster), availability);
      cluster.update(image);
      cluster.run(60);
      expect(cluster.live("j")).toMatchObject([{ state: "running", pause: null }]);
      expect(cluster.fewest).toBeGreaterThanOrEqual(availability === "draining" ? 1 : 0);
    }
  });
});

describe.each(["any", "on-failure", "none"] as const)(
  "a global task with restart %s",
  (condition) => {
    const restart = { ...serviceSpec("s").restart, condition };
    const constraints = [{ attribute: "node.labels.off", operator: "!=", value: "1" }] as const;

    it.each(["drain", "label"])("returns to its node after a %s", (way) => {
      const cluster = new RollingCluster({ type: "system", replicas: 1, restart, constraints });
      for (const off of ["1", null]) {
        if (way === "drain") setAvailability(cluster, "a", off === null ? "active" : "draining");
        else
          cluster.apply({
            kind: "node-labels",
            node: idOf("a"),
            labels: { off },
            datacenter: null,
          });
        cluster.run(10);
        expect(places(cluster)).toBe(off === null ? "abc" : "bc");
      }
    });
  },
);

describe.each([
  [{}, 3],
  [{ partition: "at-most-one" }, 3],
  [{ type: "system", replicas: 1 }, 2],
  // No snapshot has the volume of a global service, so only its file can ask to go back.
  [{ type: "system", replicas: 1, volumes: [VOLUME], update: { failureAction: "rollback" } }, 2],
] as const)("a drain during an update of %j", (changes, count) => {
  it.each(["v2", "dies"])("to %s empties the node, and the update ends", (image) => {
    for (const availability of ["draining", "forced"] as const) {
      const cluster = new RollingCluster(changes);
      cluster.update(image);
      cluster.run(2);
      setAvailability(cluster, "a", availability);
      cluster.run(60);
      expect(places(cluster)).toMatch(/^[bc]+$/);
      expect(cluster.images).toBe((image === "v2" ? "v2 " : "v1 ").repeat(count).trim());
    }
  });
});

describe.each(BOUND)("a slot with %s on a drained node", (_, changes) => {
  it.each(["v2", "dies", "missing"])("runs again if an update to %s had begun", (image) => {
    const cluster = new RollingCluster({ replicas: 1, ...changes });
    const home = places(cluster);
    cluster.update(image);
    // A service with data waits for the first copy of its snapshot.
    while (workOnData(cluster));
    cluster.passWithChecks();
    setAvailability(cluster, home, "draining");
    cluster.run(60);
    expect(cluster.live("j")).toMatchObject([{ state: "running", pause: null }]);
    expect(cluster.images).toBe(image === "v2" ? "v2" : "v1");
  });

  it("runs again after a restart of its task, but not after a drain by force", () => {
    const cluster = new RollingCluster({ replicas: 1, ...changes });
    const home = places(cluster);
    setAvailability(cluster, home, "draining");
    for (const { id } of cluster.live("j")) cluster.apply({ kind: "task-restart", task: id });
    cluster.run(10);
    expect(places(cluster)).toBe(home);
    for (const availability of ["forced", "draining"] as const) {
      setAvailability(cluster, home, availability);
      cluster.run(10);
      expect(places(cluster)).toBe("-");
    }
  });
});
