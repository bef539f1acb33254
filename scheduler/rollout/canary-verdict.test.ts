import { expect, test } from "vitest";
import { Prng } from "../../lib/prng.ts";
import { verdictOn } from "./canary-verdict.ts";

function tally(errors: number, requests: number, oldErrors: number, oldRequests: number) {
  return { canary: { errors, requests }, old: { errors: oldErrors, requests: oldRequests } };
}

test.each([
  ["no request", tally(0, 0, 0, 0), "too-few"],
  ["99 good answers", tally(0, 99, 0, 900), "too-few"],
  ["100 good answers", tally(0, 100, 0, 900), "no-worse"],
  ["nothing to compare with", tally(0, 500, 0, 99), "too-few"],
  ["four errors, which may be a cold start", tally(4, 4, 0, 36), "too-few"],
  ["five errors", tally(5, 5, 0, 45), "worse"],
  ["a few errors that are not diluted yet", tally(4, 150, 0, 1_350), "too-few"],
  ["the same errors, later", tally(4, 1_000, 0, 9_000), "no-worse"],
  ["a rare page that is broken", tally(30, 10_000, 2, 90_000), "worse"],
  ["an outage that has lasted all the time", tally(500, 500, 4_500, 4_500), "too-few"],
  ["an outage that has ended", tally(510, 1_000, 4_490, 9_000), "no-worse"],
  ["more errors than a broken version", tally(2_800, 3_000, 21_600, 27_000), "worse"],
  ["a fix", tally(0, 100, 900, 900), "no-worse"],
  ["sticky visitors, and a robot without cookies", tally(50, 300, 450, 29_700), "no-worse"],
  ["huge figures", tally(4e8, 2e9, 0, 18e9), "worse"],
])("the verdict on %s", (_, counted, verdict) => {
  expect(verdictOn(counted, 10)).toBe(verdict);
});

test("a canary that fails a fifth of its requests is found within 100 of them", () => {
  for (let seed = 0; seed < 1_000; seed++) {
    const [prng, counted] = [new Prng(seed), tally(0, 0, 0, 0)];
    while (verdictOn(counted, 10) !== "worse" && counted.canary.requests <= 100) {
      const isCanary = prng.chance(100);
      const side = isCanary ? counted.canary : counted.old;
      side.requests += 1;
      side.errors += Number(isCanary && prng.chance(200));
    }
    expect(counted.canary.requests).toBeLessThanOrEqual(100);
  }
});
