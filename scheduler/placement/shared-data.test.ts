import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import { idOf, jobSpec, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { withOwnData } from "../../test/fixtures/own-data.ts";

function volume(name: string, readOnly: boolean): VolumeSpec {
  return { kind: "named", name, target: `/${name}`, readOnly, driver: null, shared: false };
}

function writer(replicas: number): ServiceSpec {
  return withOwnData(serviceSpec("db", { replicas, volumes: [volume("data", false)] }));
}

function reader(replicas: number, ...others: readonly VolumeSpec[]): ServiceSpec {
  return serviceSpec("web", { replicas, volumes: [volume("data", true), ...others] });
}

/** The nodes of the service's live tasks, by slot. */
function nodesOf(cluster: TestCluster, service: string): readonly (string | null)[] {
  return cluster
    .live("shop")
    .filter((task) => task.service === service)
    .toSorted((a, b) => a.slot - b.slot)
    .map(({ node }) => node?.slice(3) ?? null);
}

function rejectFirstSlots(cluster: TestCluster): void {
  for (const task of cluster.live("shop")) if (task.slot === 1) cluster.report(task, "rejected");
}

function settleLater(cluster: TestCluster): void {
  cluster.now += 10_000;
  cluster.settle();
}

describe("a service that reads the volume of another", () => {
  test("never makes two replicas write the same data, and runs beside its own replica", async () => {
    const replicas = fc.integer({ min: 1, max: 3 });
    const cases = [replicas, replicas, fc.boolean(), fc.boolean()] as const;
    await fc.assert(
      fc.property(...cases, (writers, readers, isReaderFirst, writesLogs) => {
        const cluster = new TestCluster();
        cluster.admit("a", "b", "c");
        const logs = writesLogs && readers <= writers ? [volume("logs", false)] : [];
        const services = [writer(writers), reader(readers, ...logs)];
        cluster.put("shop", ...(isReaderFirst ? services.toReversed() : services));
        cluster.settle();
        const homes = nodesOf(cluster, "db");
        expect(new Set(homes.filter((node) => node !== null)).size).toBe(writers);
        expect(nodesOf(cluster, "web")).toEqual(
          Array.from({ length: readers }, (_, i) => homes[i] ?? homes[0]),
        );
      }),
      { seed: 1 },
    );
  });

  test.each<[string, VolumeSpec]>([
    ["reads another volume", volume("other", true)],
    [
      "has a relative path",
      { kind: "bind", source: "/o", relative: "./o", target: "/o", readOnly: false, shared: false },
    ],
  ])("and %s ties only the slots that it has", (_, other) => {
    for (const readers of [1, 2]) {
      const cluster = new TestCluster();
      cluster.admit("a", "b", "c");
      for (const writers of [1, 3]) {
        const spec = jobSpec("shop", writer(writers), reader(readers, other));
        const origin = { origin: null, isNameGuessed: false, caller: idOf("b") };
        cluster.apply({ kind: "job-put", spec, ifVersion: null, ...origin });
        settleLater(cluster);
      }
      const homes = nodesOf(cluster, "db");
      expect(homes.filter((node) => node === homes[0])).toHaveLength(readers);
      expect(homes).not.toContain(null);
    }
  });

  test("does not begin its slot on the data of another replica", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    cluster.put("shop", writer(2));
    cluster.pass();
    rejectFirstSlots(cluster);
    cluster.work();
    const value = nodesOf(cluster, "db")[0] ?? "";
    const affinity = [{ attribute: "node.name", operator: "==", value, weight: 50 } as const];
    cluster.put("shop", writer(0), { ...reader(1), affinity });
    settleLater(cluster);
    cluster.put("shop", writer(2), { ...reader(1), affinity });
    settleLater(cluster);
    expect(new Set(nodesOf(cluster, "db"))).toEqual(new Set(["a", "b"]));
  });

  test("keeps the first replica on its node, although no task of that slot has started", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b", "c");
    cluster.put("shop", writer(1), reader(2));
    cluster.pass();
    const [home] = nodesOf(cluster, "db");
    rejectFirstSlots(cluster);
    cluster.work();
    settleLater(cluster);
    expect([...nodesOf(cluster, "db"), ...nodesOf(cluster, "web")]).toEqual([home, home, home]);
  });
});

test.each([
  ["alone", [writer(2)]],
  ["with a reader", [writer(2), reader(2)]],
])("the first replica keeps found data that it shares, %s", (_, services) => {
  const cluster = new TestCluster();
  cluster.admitWith("a", { volumes: ["shop_data"] });
  cluster.put("shop", ...services);
  cluster.pass();
  rejectFirstSlots(cluster);
  cluster.work();
  cluster.admit("b");
  settleLater(cluster);
  expect(nodesOf(cluster, "db")[0]).toBe("a");
  expect(nodesOf(cluster, "db")).not.toContain(null);
});
