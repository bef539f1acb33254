import { expect, test } from "vitest";
import { mapParallel } from "./parallel.ts";

test("an item begins when another has ended, and the results keep their order", async () => {
  const ends: (() => void)[] = [];
  const all = mapParallel(
    "abc",
    2,
    (item, index) =>
      new Promise<string>((resolve) => {
        ends.push(() => resolve(`${item}${index}`));
      }),
  );
  expect(ends).toHaveLength(2);
  ends[1]?.();
  await expect.poll(() => ends.length).toBe(3);
  for (const end of ends.toReversed()) end();
  expect(await all).toEqual(["a0", "b1", "c2"]);
});

test("a failure is passed on", async () => {
  await expect(mapParallel([1], 4, () => Promise.reject(new Error("no")))).rejects.toThrow("no");
});
