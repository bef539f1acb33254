import { expect, test } from "vitest";
import { whyView } from "../../node/core/views/tasks/why.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { MOUNT, named } from "../../test/fixtures/data-cluster.ts";

type Changes = Partial<ServiceSpec>;

const withData = (name: string, changes: Changes = {}): ServiceSpec =>
  serviceSpec(name, { volumes: [named(name)], ...changes });
const onC = { attribute: "node.name", operator: "==", value: "c" } as const;
const cpu = (cpuMilli: number): Changes => ({
  reservations: { cpuMilli, memoryMib: 1, diskMib: 0 },
});

function cluster(volumesOfC: readonly string[] = []): TestCluster {
  const result = new TestCluster();
  for (const name of "abc") result.admitWith(name, { volumes: name === "c" ? volumesOfC : [] });
  return result;
}

/** Returns the nodes of the tasks, in the order of the services. */
function run(on: TestCluster, ...services: readonly ServiceSpec[]): string {
  on.put("j", ...services);
  on.settle();
  return services
    .flatMap(({ name }) => on.live("j").filter(({ service }) => service === name))
    .map(({ node }) => node?.slice(3) ?? "-")
    .join("");
}

test.each<[string, Changes, string]>([
  ["a named volume", {}, "aa"],
  ["a path", { volumes: [{ kind: "bind", source: "/srv/x", target: "/x", ...MOUNT }] }, "aa"],
  [
    "an anonymous volume",
    { volumes: [{ kind: "anonymous", target: "/x", readOnly: false }] },
    "aa",
  ],
  ["a constraint", { constraints: [onC] }, "cc"],
  ["no data", { volumes: [] }, "ab"],
  ["replicas", { replicas: 3 }, "abbb"],
  ["one replica per node", { replicas: 3, maxPerNode: 1 }, "abca"],
])("a database and a service with %s, placed in one pass", (_, changes, nodes) => {
  const services = [withData("db"), withData("web", changes)];
  expect(run(cluster(), ...services)).toBe(nodes);
  expect(new Set(run(cluster(), ...services.toReversed()))).toEqual(new Set(nodes));
});

function pair(db: Changes, web: Changes): string {
  return run(cluster(), withData("db", db), withData("web", web));
}

test("room, ports and an affinity come first", () => {
  const ports = [{ host: 80, container: 80, protocol: "tcp" }] as const;
  expect(pair(cpu(3_000), cpu(3_000))).toBe("ab");
  expect(pair({ ports }, { ports })).toBe("ab");
  expect(pair({}, { affinity: [{ ...onC, weight: 50 }] })).toBe("ac");
});

test("a service joins only if those that share its data fit too", () => {
  const cron = serviceSpec("cron", { volumes: [named("web")], ...cpu(1_500) });
  expect(run(cluster(), withData("db", cpu(1_500)), withData("web", cpu(1_500)), cron)).toBe("abb");
});

test("members of a database cluster that are written as several services stay apart", () => {
  const members = ["db1", "db2", "db3"].map((name) =>
    serviceSpec(name, { volumes: [{ ...named(name), target: "/data" }] }),
  );
  expect(run(cluster(), ...members)).toBe("abc");
});

test("the first service goes where the volume of a later one was found", () => {
  expect(run(cluster(["j_web"]), withData("db"), withData("web"))).toBe("cc");
});

test("a job that is spread stays so, a new service joins it, and `orch why` says so", () => {
  const old = cluster();
  expect(run(old, withData("db", cpu(3_000)), withData("web", cpu(3_000)))).toBe("ab");
  expect(run(old, withData("db"), withData("web"), withData("new"))).toBe("aba");
  expect(whyView(old.state, old.task("j", "new", 1)).message).toBe(
    "j.new.1 was placed on a, because the single services of a job that have data prefer one node",
  );
});

test.each([
  ["cpu", "aa"],
  ["memory", "ab"],
] as const)("a node that lacks %s for the moment gives %s", (lacks, nodes) => {
  const on = cluster();
  run(on, withData("db"));
  on.busyNodes = new Map([[idOf("a"), { lacks, points: 200 }]]);
  expect(run(on, withData("db"), withData("web"))).toBe(nodes);
});
