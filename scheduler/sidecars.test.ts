import * as fc from "fast-check";
import { expect, test } from "vitest";
import { primariesOf } from "../state/schemas/services/sidecar.ts";
import type { Options, ServiceSpec } from "../state/spec.ts";
import { idOf, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";

const NETWORK = { networkMode: "service:vpn" };
const NODES = ["a", "b", "c", "d", "e"];
const volumes = [
  { kind: "named", name: "data", target: "/data", readOnly: false, driver: null, shared: false },
] as const;

function app(options: Options, changes: Partial<ServiceSpec> = {}): ServiceSpec {
  const needs = { condition: "started", isRequired: true, restarts: true } as const;
  const dependsOn = primariesOf(options).map((service) => ({ ...needs, service }));
  return serviceSpec("app", { options, dependsOn, ...changes });
}

function on(value: string): Partial<ServiceSpec> {
  return { constraints: [{ attribute: "node.name", operator: "==", value }] };
}

function running(...services: readonly ServiceSpec[]): TestCluster {
  const cluster = new TestCluster();
  cluster.admit(...NODES);
  cluster.put("shop", ...services);
  cluster.settle();
  return cluster;
}

function places(cluster: TestCluster): readonly string[] {
  return [...new Set(cluster.live("shop").map(({ node, state }) => `${node} ${state}`))];
}

test("a sidecar stays with all its primaries through updates and lost nodes", async () => {
  const sidecar = app({ ...NETWORK, volumesFrom: ["files"] }, { replicas: 3 });
  await fc.assert(
    fc.property(fc.array(fc.constantFrom("vpn", "files", ...NODES), { maxLength: 8 }), (steps) => {
      let services = [sidecar, serviceSpec("vpn"), serviceSpec("files")];
      const cluster = running(...services);
      for (const [i, step] of steps.entries()) {
        cluster.now += 600_000;
        services = services.map((each) =>
          each.name === step ? { ...each, image: `image:${i}` } : each,
        );
        if (NODES.includes(step)) cluster.liveness(step, "down");
        else cluster.put("shop", ...services);
        cluster.settle();
        expect(cluster.live("shop")).toHaveLength(5);
        expect(places(cluster)).toEqual([expect.stringContaining("running")]);
        if (NODES.includes(step)) cluster.liveness(step, "ready");
      }
    }),
    { numRuns: 30 },
  );
});

test("a sidecar follows a primary that moves", () => {
  const cluster = running(app(NETWORK), serviceSpec("vpn", on("a")));
  cluster.put("shop", app(NETWORK), serviceSpec("vpn", on("d")));
  cluster.settle();
  expect(places(cluster)).toEqual([`${idOf("d")} running`]);
});

test("a primary goes where the constraints and the data of its sidecar are", () => {
  expect(places(running(app(NETWORK, on("c")), serviceSpec("vpn")))).toEqual([
    `${idOf("c")} running`,
  ]);
  const cluster = running(app({}, { volumes, ...on("d") }));
  cluster.put("shop", app(NETWORK, { volumes }), serviceSpec("vpn"));
  cluster.settle();
  expect(places(cluster)).toEqual([`${idOf("d")} running`]);
});

test("a sidecar never leaves its data to follow a primary", () => {
  const vpn = serviceSpec("vpn", on("a"));
  const cluster = running(vpn, app({}, { volumes, ...on("d") }));
  cluster.put("shop", vpn, app(NETWORK, { volumes }));
  cluster.settle();
  expect(cluster.task("shop", "app", 1).message).toMatchObject({
    code: "data-elsewhere",
    exclusion: { filter: "primary" },
  });
});

test.each([
  [{ replicas: 0 }, { code: "waits-for", trouble: "it has no replicas" }],
  [on("nowhere"), { code: "waits-for", service: "vpn" }],
  [
    on("b"),
    {
      excluded: [
        { filter: "constraint", nodes: 1 },
        { filter: "primary", nodes: 4 },
      ],
    },
  ],
])("a sidecar says why it cannot join a primary with %j", (changes, message) => {
  const cluster = running(app(NETWORK, on("a")), serviceSpec("vpn", changes));
  expect(cluster.task("shop", "app", 1)).toMatchObject({ state: "pending", message });
});

test.each([
  [NETWORK, "stopped"],
  [{ volumesFrom: ["vpn"] }, "running"],
])("after a restart of its primary, a task with %j should be %s", (options, desired) => {
  const cluster = running(app(options), serviceSpec("vpn"));
  cluster.report(cluster.task("shop", "app", 1), "running", {
    attempts: 2,
    startedAtMs: cluster.now,
  });
  cluster.now += 60_000;
  cluster.report(cluster.task("shop", "vpn", 1), "running", {
    attempts: 2,
    startedAtMs: cluster.now,
  });
  cluster.pass();
  expect(cluster.task("shop", "app", 1).desired).toBe(desired);
});
