import { expect, test } from "vitest";
import { SizeCache } from "./sizes.ts";

test("a slow or failing part delays no answer for long, and no part is measured twice", async () => {
  const parts = ["broken", "quick", "slow"].map(
    (id) => ({ kind: "path", id, path: "/x" }) as const,
  );
  const slow = Promise.withResolvers<number>();
  const measured: string[] = [];
  const cache = new SizeCache(async ({ id }) => {
    measured.push(id);
    if (id === "broken") throw new Error("There is no engine");
    return id === "slow" ? slow.promise : 1;
  });
  expect(await cache.sizesOf(parts)).toEqual({ quick: 1 });
  slow.resolve(2);
  expect(await cache.sizesOf(parts)).toEqual({ quick: 1, slow: 2 });
  expect(measured).toHaveLength(3);
});
