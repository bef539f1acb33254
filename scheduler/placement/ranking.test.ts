import * as fc from "fast-check";
import { expect, test } from "vitest";
import { attributeOf } from "../../state/services/constraint.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { inZone, reserving, ZONE } from "../../test/fixtures/placement.ts";
import { BEST, NodeChoice } from "./choice.ts";
import { fits } from "./filter.ts";
import type { NodeDraft } from "./node-draft.ts";
import { NodePool } from "./node-pool.ts";
import { termsOf } from "./score.ts";

const letter = fc.constantFrom("a", "b", "c");
const NODE = fc.record({
  labels: fc.dictionary(fc.constantFrom("zone", "rack"), letter, { minKeys: 1 }),
  resources: fc.constantFrom(1000, 4000).map((cpu) => reserving(cpu).reservations),
});
const SERVICE = fc
  .subarray<Partial<ServiceSpec>>([
    reserving(700),
    { constraints: [{ ...inZone("a"), operator: "!=" }] },
    { maxPerNode: 2 },
    { spread: [ZONE] },
    { spread: [ZONE, "node.labels.rack"] },
    { affinity: [{ ...inZone("b"), weight: -3 }] },
  ])
  .map((parts): ServiceSpec => Object.assign(serviceSpec("s", reserving(0)), ...parts));

/** Orders the nodes that fit by a look at each of them. `placed`: the node of each replica. */
function scan(pool: NodePool, service: ServiceSpec, placed: readonly NodeDraft[]): string[] {
  const alike = ({ record }: NodeDraft, keys: readonly string[]): number =>
    placed.filter((each) =>
      keys.every((key) => attributeOf(each.record, key) === attributeOf(record, key)),
    ).length;
  const costsOf = (draft: NodeDraft): number[] => [
    ...(service.spread ?? []).map((_, i, all) => alike(draft, all.slice(0, i + 1))),
    ...termsOf(service).map(
      ({ sign, measure }) => sign * measure(draft, alike(draft, ["node.id"])),
    ),
  ];
  return pool.drafts
    .filter((draft) => fits(draft, service, alike(draft, ["node.id"])))
    .map((draft) => ({ name: draft.record.name, costs: costsOf(draft) }))
    .toSorted((a, b) => a.costs.map((cost, i) => cost - (b.costs[i] ?? 0)).find(Boolean) ?? 0)
    .map(({ name }) => name);
}

test("rankings that services share always agree with a look at every node", () => {
  const property = fc.property(
    fc.array(NODE, { maxLength: 20, size: "max" }),
    fc.array(SERVICE, { minLength: 2, maxLength: 2 }),
    fc.array(fc.nat(3), { maxLength: 50, size: "max" }),
    (nodes, classes, turns) => {
      const cluster = new TestCluster();
      for (const [i, facts] of nodes.entries()) cluster.admitWith(`n${i}`, facts);
      const pool = new NodePool(cluster.state, new Map());
      const users = [...classes, ...classes].map((service) => {
        const placed: NodeDraft[] = [];
        return { service, placed, choice: new NodeChoice(pool, service, []) };
      });
      for (const { service, placed, choice } of turns.flatMap((turn) => users[turn] ?? [])) {
        const expected = scan(pool, service, placed);
        const place = choice.takeBest(() => BEST);
        const made =
          typeof place?.decision === "object" ? place.decision : { fitting: 0, best: [] };
        const names = made.best.map(([name]) => name);
        expect([made.fitting, names]).toEqual([expected.length, expected.slice(0, 3)]);
        placed.push(...pool.drafts.filter(({ record }) => record.id === place?.node));
      }
    },
  );
  fc.assert(property, { numRuns: 300 });
});
