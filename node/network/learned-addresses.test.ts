import { expect, test } from "vitest";
import { nodeId } from "../../state/ids.ts";
import { LearnedAddresses } from "./learned-addresses.ts";

const [A, B] = [nodeId("a"), nodeId("b")];
const UNCONFIRMED_MS = 60_000;

/** Lets the time from `fromMs` to `toMs` pass. `streams`: when each was opened. */
function pass(
  learned: LearnedAddresses,
  [fromMs, toMs]: readonly [number, number],
  streams: Readonly<Record<string, number>>,
): readonly string[] {
  const open = new Map(Object.entries(streams).map(([peer, atMs]) => [nodeId(peer), atMs]));
  for (let nowMs = fromMs; nowMs < toMs; nowMs += 1_000) learned.tick(open, 1_000);
  return learned.all;
}

test("an address stays as long as the stream of a member that has reached it", () => {
  const learned = new LearnedAddresses([], UNCONFIRMED_MS);
  expect([learned.reached("x", A, 0), learned.reached("x", B, 0)]).toEqual([true, false]);
  expect(pass(learned, [0, 900_000], { a: 0 })).toEqual(["x"]);
});

test("an address goes if the member does not reach it again for its next stream", () => {
  const learned = new LearnedAddresses([], UNCONFIRMED_MS);
  learned.reached("old", A, 0);
  learned.reached("new", A, 1_000);
  expect(pass(learned, [1_000, 50_000], { a: 1_000 })).toEqual(["old", "new"]);
  expect(pass(learned, [50_000, 70_000], { a: 1_000 })).toEqual(["new"]);
});

test("a saved address stays while the node is alone, and goes if nobody confirms it", () => {
  const learned = new LearnedAddresses(["x", "y"], UNCONFIRMED_MS);
  expect(pass(learned, [0, 900_000], {})).toEqual(["x", "y"]);
  learned.reached("y", A, 900_000);
  expect(pass(learned, [900_000, 970_000], { a: 900_000 })).toEqual(["y"]);
});

test("a full list gives up only an address for which nobody vouches", () => {
  const learned = new LearnedAddresses(["saved"], UNCONFIRMED_MS);
  for (const address of ["1", "2", "3", "4", "5"]) learned.reached(address, A, 0);
  expect(learned.all).toEqual(["1", "2", "3", "4"]);
});
