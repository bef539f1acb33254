import * as fc from "fast-check";
import { expect, test } from "vitest";
import { TASKS_PER_SUBNET } from "../../state/overlay/addresses.ts";
import { attributeOf } from "../../state/services/constraint.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Decision } from "../../state/tasks/reason.ts";
import { idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { OVERLAY_ON } from "../../test/fixtures/overlay-facts.ts";
import { inZone, reserving, ZONE, zoned } from "../../test/fixtures/placement.ts";
import type { NodeLoad } from "../busy-nodes.ts";
import { PassCache } from "../pass-cache.ts";
import { BEST, NodeChoice, SPARE } from "./choice.ts";
import { rulesOf } from "./filter.ts";
import type { NodeDraft } from "./node-draft.ts";
import { NodePool } from "./node-pool.ts";
import { Replicas } from "./replicas.ts";
import { Scan } from "./scan.ts";
import { termsOf } from "./score.ts";

const letter = fc.constantFrom("a", "b", "B", "c");
const NODE = fc.record({
  labels: fc.dictionary(fc.constantFrom("zone", "rack"), letter, { minKeys: 1 }),
  resources: fc.record({
    cpuMilli: fc.constantFrom(1000, 4000),
    memoryMib: fc.constantFrom(1024, 1031),
    diskMib: fc.constantFrom(0, 3000, 2 ** 33),
  }),
  addresses: fc.constantFrom(["/ip4/10.1.0.1/tcp/7400"], ["/ip4/10.2.0.1/tcp/7400"]),
  drivers: fc.constantFrom(["docker"], ["docker", "process"]),
  diskPressure: fc.constantFrom(null, null, null, { disk: "engine", lacks: "bytes" }),
});
const SIZE = fc.record({
  cpuMilli: fc.constantFrom(0, 1, 500, 1000),
  memoryMib: fc.constantFrom(0, 100, 101, 512),
  diskMib: fc.constantFrom(0, 0, 1500),
});
const TRAIT = fc.constantFrom<Partial<ServiceSpec>[]>(
  { constraints: [{ ...inZone("a"), operator: "!=" }] },
  { constraints: [{ ...inZone("a,b"), operator: "in" }] },
  { constraints: [{ attribute: "node.ip", operator: "==", value: "10.1.0.0/16" }] },
  { image: null, command: ["true"] },
  { maxPerNode: 1 },
  { spread: [ZONE] },
  { spread: [ZONE, "node.labels.rack"] },
  { affinity: [{ ...inZone("b"), weight: -3 }] },
  { affinity: [{ ...inZone("c"), weight: 2 }] },
  { ports: [{ container: 80, host: 80, protocol: "tcp" }] },
  { ports: [{ container: 80, host: null, protocol: "tcp" }] },
  { volumes: [{ kind: "bind", source: "/a", target: "/a", readOnly: false, shared: false }] },
  { strategy: "pack" },
  { priority: 80 },
  // So many replicas get a ranking at once. The others begin with scans.
  { replicas: 20 },
);
const SERVICE = fc
  .tuple(SIZE, fc.array(TRAIT, { maxLength: 3 }))
  .map(([reservations, traits]): ServiceSpec =>
    Object.assign(serviceSpec("s", { reservations }), ...traits),
  );
const LOAD = fc.record<NodeLoad>({
  lacks: fc.constantFrom(null, "cpu", "memory"),
  points: fc.constantFrom(0, 40, 400),
});
/** What changes before a pass, and which services then take turns. */
const PASS = fc.record({
  job: fc.tuple(fc.nat(2), SERVICE),
  loads: fc.array(fc.tuple(fc.nat(11), LOAD), { maxLength: 4 }),
  down: fc.nat(30),
  turns: fc.array(fc.nat(5), { maxLength: 25, size: "max" }),
});

/** As for a real task, a node without free memory is the last resort. */
function rate({ load }: NodeDraft): number {
  return load.lacks === "memory" ? SPARE : BEST;
}

function valueOf({ record }: NodeDraft, key: string): string | undefined {
  return attributeOf(record, key)?.toLowerCase();
}

/** Decides by each rule and term of each node. `placed`: the node of each replica. */
function decide(
  { drafts }: NodePool,
  service: ServiceSpec,
  placed: readonly NodeDraft[],
): Decision | undefined {
  const { spread = [] } = service;
  const alike = (draft: NodeDraft, keys: readonly string[]): number =>
    placed.filter((each) => keys.every((key) => valueOf(each, key) === valueOf(draft, key))).length;
  const { all } = rulesOf(service);
  const terms = termsOf(service);
  const signs = [...spread.map(() => 1), ...terms.map(({ sign }) => sign)];
  const failed = drafts.map((draft) =>
    all.find((rule) => !rule.passes(draft, alike(draft, ["node.id"]))),
  );
  const figuresOf = (draft: NodeDraft): number[] => [
    ...spread.map((_, i) => alike(draft, spread.slice(0, i + 1))),
    ...terms.map(({ measure }) => measure(draft, alike(draft, ["node.id"]))),
  ];
  const compare = (a: readonly number[], b: readonly number[]): number =>
    signs.map((sign, i) => sign * ((a[i] ?? 0) - (b[i] ?? 0))).find(Boolean) ?? 0;
  const order = drafts
    .filter(({ index }) => failed[index] === undefined)
    .map((draft) => ({ draft, figures: figuresOf(draft) }))
    .toSorted((a, b) => compare(a.figures, b.figures));
  if (order.length === 0) return undefined;
  const avoided = Math.max(
    0,
    order.findIndex(({ draft }) => rate(draft) === BEST),
  );
  order.unshift(...order.splice(avoided, 1));
  return {
    nodes: drafts.length,
    fitting: order.length,
    excluded: all
      .map((rule) => [rule.name, failed.filter((each) => each === rule).length] as const)
      .filter(([, nodes]) => nodes > 0),
    terms: [...spread, ...terms.map(({ name }) => name)],
    best: order.slice(0, 3).map(({ draft, figures }) => [draft.name, figures]),
    ...(avoided > 0 && { avoided }),
  };
}

test("scans and shared rankings decide as a look at each rule and term of each node", async () => {
  const property = fc.property(
    fc.array(NODE, { maxLength: 12, size: "max" }),
    fc.array(SERVICE, { minLength: 3, maxLength: 3 }),
    fc.array(PASS, { minLength: 1, maxLength: 4 }),
    (nodes, classes, passes) => {
      const cluster = new TestCluster();
      for (const [i, facts] of nodes.entries()) cluster.admitWith(`n${i}`, facts);
      const cache = new PassCache();
      for (const { job, loads, down, turns } of passes) {
        cluster.put(`j${job[0]}`, job[1]);
        cluster.work();
        cluster.pass();
        cluster.pass();
        if (down < nodes.length) cluster.liveness(`n${down}`, "down");
        cache.unsettled(cluster.state, null, cluster.now);
        const pool = cache.pool(
          cluster.state,
          new Map(loads.map(([i, load]) => [idOf(`n${i}`), load])),
        );
        const users = [...classes, ...classes].map((service) => {
          const placed: NodeDraft[] = [];
          return { service, placed, choice: new NodeChoice(pool, service, []) };
        });
        for (const { service, placed, choice } of turns.flatMap((turn) => users[turn] ?? [])) {
          const expected = decide(pool, service, placed);
          const place = choice.takeBest(rate);
          expect(place?.decision).toEqual(expected);
          placed.push(...pool.drafts.filter(({ record }) => record.id === place?.node));
        }
      }
    },
  );
  await fc.assert(property, { numRuns: 100, seed: 1 });
});

test("a scan passes over a node without a free address, and one that a task has claimed", () => {
  const cluster = zoned();
  for (const name of ["a", "b", "c", "d", "e"]) cluster.admitWith(name, { overlay: OVERLAY_ON });
  cluster.put("low", serviceSpec("s", { ...reserving(3000), replicas: 5, priority: 10 }));
  cluster.settle();
  const constraints = [{ attribute: "node.name", operator: "==", value: "e" } as const];
  cluster.put("high", serviceSpec("s", { ...reserving(2000), constraints, priority: 80 }));
  cluster.pass();
  cluster.pass();
  const pool = new NodePool(cluster.state, new Map());
  const overlay = { address: "10.0.0.9", ports: [] };
  const filler = serviceSpec("s", { ...reserving(0), overlay });
  for (let i = 0; i < TASKS_PER_SUBNET; i++) pool.draftOf(idOf("d"))?.take(filler, []);
  const scan = pool.scanOrRanking(serviceSpec("s", { overlay }), new Replicas([]));
  expect(scan instanceof Scan && scan.decision().excluded).toEqual([
    ["addresses", 1],
    ["claimed", 1],
  ]);
});

test("a class gets a ranking only when it has many tasks to place", () => {
  const pool = new NodePool(zoned("a", "b").state, new Map());
  const isScanned = (changes: Partial<ServiceSpec>): boolean =>
    pool.scanOrRanking(serviceSpec("s", changes), new Replicas([])) instanceof Scan;
  const hundred = Array.from({ length: 100 }, (_, i) => i + 1);
  expect(hundred.filter((cpuMilli) => isScanned(reserving(cpuMilli)))).toHaveLength(100);
  expect(hundred.filter(() => isScanned(reserving(500)))).toHaveLength(4);
  expect(isScanned({ ...reserving(600), replicas: 100 })).toBe(false);
});
