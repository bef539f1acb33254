import * as fc from "fast-check";
import { expect, test } from "vitest";
import { mergeByTime } from "./merge.ts";

async function* batchesOf(times: readonly number[]): AsyncGenerator<{ timeMs: number }[]> {
  yield [];
  for (let at = 0; at < times.length; at += 3)
    yield times.slice(at, at + 3).map((timeMs) => ({ timeMs }));
}

test("the merge has every item once, in the order of the times", async () => {
  const sorted = fc.array(fc.nat(30)).map((times) => times.toSorted((a, b) => a - b));
  await fc.assert(
    fc.property(fc.array(sorted), fc.boolean(), async (lists, isLazy) => {
      const sources = lists.map((times) =>
        Object.assign(batchesOf(times), { firstMs: isLazy ? (times[0] ?? 7) : 0 }),
      );
      const merged = (await Array.fromAsync(mergeByTime(sources))).flat();
      expect(merged.map(({ timeMs }) => timeMs)).toEqual(lists.flat().toSorted((a, b) => a - b));
    }),
  );
});

test("a source is opened only when its time has come", async () => {
  let isOpened = false;
  const late = {
    firstMs: 9,
    [Symbol.asyncIterator]: () => ((isOpened = true), batchesOf([9])),
  };
  const merge = mergeByTime([late, batchesOf([1, 2, 3, 4])]);
  expect((await merge.next()).value).toHaveLength(3);
  expect(isOpened).toBe(false);
  expect((await Array.fromAsync(merge)).flat()).toEqual([{ timeMs: 4 }, { timeMs: 9 }]);
});
