import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Manifest } from "../../../contract/artifacts.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { serviceSpec } from "../../../test/fixtures/cluster.ts";
import { imageViews } from "./image-list.ts";
import { heldOf, plan, UNUSED_MS } from "./plan.ts";
import { Ages, stampOf } from "./times.ts";
import type { Want } from "./wants.ts";

const NODES = ["a", "b", "c", "d", "e", "f"].map((name) => nodeId(name));
const [A, B, C, D] = [nodeId("a"), nodeId("b"), nodeId("c"), nodeId("d")];
const MANIFEST: Manifest = {
  kind: "image",
  name: "app",
  key: "k",
  architecture: "x64",
  createdMs: null,
  blobs: [],
  origin: "engine",
  addedAtMs: 0,
};

const CALM = { unwilling: [], failures: () => 0, mayTry: () => true, ageMsOf: () => 0 };

function want(changes: Partial<Want> = {}): Map<string, Want> {
  const plain = { key: "k", name: "app", service: serviceSpec("s"), isPulled: false };
  return new Map([
    ["k", { ...plain, isNeeded: true, jobs: new Set(), nodes: new Map(), ...changes }],
  ]);
}

test("a needed image ends on three holders, and no order leaves it with fewer", async () => {
  const some = fc.subarray(NODES);
  await fc.assert(
    fc.property(some, some, some, some, (holders, before, engines, broken) => {
      const having = new Set(before);
      const wants = want({ nodes: new Map([["x64", new Set(engines)]]) });
      const mayTry = (node: NodeId) => !broken.includes(node);
      const next = () => {
        const held = heldOf([...having].map((node) => [node, [MANIFEST]]));
        return plan({ ...CALM, wants, held, holders, mayTry, ageMsOf: () => 2 * UNUSED_MS });
      };
      const copies = () => holders.filter((node) => having.has(node)).length;
      for (let round = 0; round < 3; round++)
        for (const { kind, node } of next()) {
          if (kind === "drop") having.delete(node);
          else having.add(node);
          expect(kind === "drop" ? copies() >= 3 : mayTry(node)).toBe(true);
        }
      expect(next()).toEqual([]);
      const hasSource = before.length > 0 || engines.some(mayTry);
      const able = holders.filter((node) => mayTry(node) || before.includes(node));
      expect(copies()).toBe(hasSource ? Math.min(3, able.length) : 0);
    }),
    { seed: 1, numRuns: 500 },
  );
});

test.each([
  ["a fresh push", new Map(), true, UNUSED_MS - 1, []],
  ["an old push", new Map(), true, UNUSED_MS, ["drop"]],
  ["a copy of a removed job's image", new Map(), false, 0, ["drop"]],
  ["a build of an older version", want({ isNeeded: false }), true, UNUSED_MS, []],
  [
    "a pulled image of an older version",
    want({ isNeeded: false, isPulled: true }),
    false,
    0,
    ["drop"],
  ],
])("what becomes of %s", (_, wants, isPushed, ageMs, kinds) => {
  const held = heldOf([[A, [{ ...MANIFEST, origin: isPushed ? "push" : "engine" }]]]);
  const orders = plan({ ...CALM, wants, held, holders: [A, B], ageMsOf: () => ageMs });
  expect(orders.map(({ kind }) => kind)).toEqual(kinds);
});

test("each architecture that runs is copied from its own engine", () => {
  const nodes = new Map([
    ["x64", new Set([A])],
    ["arm64", new Set([D, C])],
  ]);
  const held = heldOf([A, B, C].map((node) => [node, [MANIFEST]]));
  const situation = { ...CALM, wants: want({ nodes }), held, holders: [A, B, C] };
  expect(plan(situation)).toMatchObject([{ kind: "export", node: C }]);
});

test.each([
  [true, 2, 1],
  [true, 3, 0],
  [false, 3, 1],
])("an image (pulled: %s) at which %i nodes have failed gets %i orders", (isPulled, n, orders) => {
  const wants = want({ isPulled, nodes: new Map([["x64", new Set(NODES)]]) });
  expect(plan({ ...CALM, wants, held: [], holders: [A], failures: () => n })).toHaveLength(orders);
});

test.each([
  [[C], [A], { kind: "take", node: A }],
  [[C, A], [A, B], { kind: "take", node: B }],
  [[C, A, B], [A, B], { kind: "drop", node: C }],
])("a node without a budget keeps an image only until the holders have it", (on, holders, next) => {
  const held = heldOf(on.map((node) => [node, [MANIFEST]]));
  expect(plan({ ...CALM, wants: want(), held, holders, unwilling: [C] })).toMatchObject([next]);
});

test.each([
  [[A, B], "d is full"],
  [[A, B, C], ""],
])("a failure is shown only while an image has too few holders", (nodes, message) => {
  const views = imageViews([{ manifest: MANIFEST, nodes }], want(), String, () => "d is full");
  expect(views).toMatchObject([{ message }]);
});

test("an unused push stays for a week after it was first seen, whatever date it has", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 4e12 }), (dateMs) => {
      const ages = new Ages();
      const orders = (addedAtMs: number, nowMs: number) => {
        const held = heldOf([[A, [{ ...MANIFEST, origin: "push", addedAtMs }]]]);
        const ageMsOf = ages.measure(held, 2e12 + nowMs);
        return plan({ ...CALM, wants: new Map(), held, holders: [A], ageMsOf }).length;
      };
      expect([0, UNUSED_MS - 1, UNUSED_MS].map((ms) => orders(dateMs, ms))).toEqual([0, 0, 1]);
      expect(orders(dateMs + 1, UNUSED_MS)).toBe(0);
    }),
  );
});

test("a push is the latest of its name, even after one from a machine whose date is ahead", () => {
  const held = [{ ...MANIFEST, addedAtMs: 900 }];
  expect(stampOf("app:latest", held, 100)).toBe(901);
  expect(stampOf("app", held, 1_000)).toBe(1_000);
  expect(stampOf("other", held, 100)).toBe(100);
});
