import { expect, test } from "vitest";
import { Ranking, RANKS } from "./rank.ts";

const { failing, drained, serving } = RANKS;

test.for([
  ["one that has never served fails at once", "-+", [failing, serving]],
  ["single failed probes move nothing", "+-+-+", [serving, serving, serving, serving, serving]],
  ["two in a row do", "+---+", [serving, serving, failing, failing, serving]],
] as const)("the rank of a proxy: %s", ([, probes, ranks]) => {
  const ranking = new Ranking();
  expect(Array.from(probes, (probe) => ranking.after(probe === "+", true))).toEqual(ranks);
});

test("a drain lowers the rank at once", () => {
  const ranking = new Ranking();
  expect([ranking.after(true, true), ranking.after(false, false)]).toEqual([serving, drained]);
});
