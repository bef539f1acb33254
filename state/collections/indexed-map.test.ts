import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { WritableMap } from "./draft-map.ts";
import { IndexedMap, type WritableRows } from "./indexed-map.ts";

interface Row {
  readonly key: number;
  readonly tags: readonly string[];
}

const TAGS = ["a", "b", "c"];
const tagsOf = ({ tags }: Row): readonly string[] => tags;

/** Null stands for a removal. */
const changes = fc.array(
  fc.tuple(fc.nat(5), fc.option(fc.array(fc.constantFrom(...TAGS), { maxLength: 4 }), { freq: 3 })),
);
type Changes = readonly (readonly [number, readonly string[] | null])[];

function change(maps: readonly WritableMap<number, Row>[], all: Changes): void {
  for (const [key, tags] of all) {
    for (const map of maps) {
      if (tags === null) map.delete(key);
      else map.set(key, { key, tags });
    }
  }
}

function expectLikeScan(rows: WritableRows<number, Row>, plain: ReadonlyMap<number, Row>): void {
  const all = [...plain.values()];
  expect([...rows]).toEqual([...plain]);
  expect(rows.size).toBe(plain.size);
  expect(rows.terms(tagsOf).toSorted()).toEqual([...new Set(all.flatMap(tagsOf))].toSorted());
  expect(rows.inOrder(new Set([9, 5, 3, 1]))).toEqual(all.filter(({ key }) => key % 2 === 1));
  for (const wanted of [["a"], ["c", "b"]]) {
    const found = all.filter(({ tags }) => tags.some((tag) => wanted.includes(tag)));
    expect(rows.where(tagsOf, ...wanted)).toEqual(found);
    expect(wanted.some((tag) => rows.hasAny(tagsOf, tag))).toBe(found.length > 0);
  }
}

test("an index answers like a scan, whenever it was built, and so does a draft", async () => {
  const property = fc.property(changes, changes, changes, (before, after, tried) => {
    const rows = new IndexedMap<number, Row>();
    const plain = new Map<number, Row>();
    for (const part of [before, after]) {
      change([rows, plain], part);
      expectLikeScan(rows, plain);
    }
    const [draft, copy] = [rows.draft(), new Map(plain)];
    change([draft, copy], tried);
    expectLikeScan(draft, copy);
    expectLikeScan(rows, plain);
  });
  await expect(fc.assert(property, { seed: 1, numRuns: 300 })).resolves.toBeUndefined();
});

test("a reader gets all terms first, and then those of the rows that have changed", () => {
  const rows = new IndexedMap<number, Row>();
  for (const [key, tag] of TAGS.entries()) rows.set(key, { key, tags: [tag] });
  expect(rows.takeChanged(tagsOf)).toEqual(TAGS);
  rows.set(0, { key: 0, tags: ["d"] }).delete(1);
  expect(rows.takeChanged(tagsOf)).toEqual(["a", "d", "b"]);
  expect(rows.takeChanged(tagsOf)).toEqual([]);
});
