import { expect, test } from "vitest";
import { nodeId } from "../../state/ids.ts";
import { LearnedAddresses } from "./learned-addresses.ts";

const [A, B] = [nodeId("a"), nodeId("b")];
const LIMITS = { upgradeMs: 5_000, unconfirmedMs: 60_000 };

/** Lets the time from `fromMs` to `toMs` pass. `streams`: when each was opened. */
function pass(
  learned: LearnedAddresses,
  [fromMs, toMs]: readonly [number, number],
  streams: Readonly<Record<string, number>>,
): readonly string[] {
  const open = new Map(Object.entries(streams).map(([peer, atMs]) => [nodeId(peer), atMs]));
  for (let nowMs = fromMs; nowMs < toMs; nowMs += 1_000) learned.tick(open, 1_000, nowMs);
  return learned.all;
}

test("an address stays as long as the stream of a member that has reached it", () => {
  const learned = new LearnedAddresses([], LIMITS);
  expect([learned.reached("x", A, 0), learned.reached("x", B, 0)]).toEqual([true, false]);
  pass(learned, [0, 1_000], {});
  expect(pass(learned, [1_000, 900_000], { a: 1_000 })).toEqual(["x"]);
});

test("an address goes if the member does not reach it again for its next stream", () => {
  const learned = new LearnedAddresses([], LIMITS);
  learned.reached("old", A, 0);
  learned.reached("new", A, 100_000);
  expect(pass(learned, [100_000, 150_000], { a: 100_000 })).toEqual(["old", "new"]);
  expect(pass(learned, [150_000, 170_000], { a: 100_000 })).toEqual(["new"]);
});

test("a saved address stays while the node is alone, and goes if nobody confirms it", () => {
  const learned = new LearnedAddresses(["x", "y"], LIMITS);
  expect(pass(learned, [0, 900_000], {})).toEqual(["x", "y"]);
  learned.reached("y", A, 900_000);
  expect(pass(learned, [900_000, 970_000], { a: 900_000 })).toEqual(["y"]);
});

test("a full list gives up only an address for which nobody vouches", () => {
  const learned = new LearnedAddresses(["saved"], LIMITS);
  for (const address of ["1", "2", "3", "4", "5"]) learned.reached(address, A, 0);
  expect(learned.all).toEqual(["1", "2", "3", "4"]);
});
