import { expect, test } from "vitest";
import { PlanFetcher } from "./plan-fetcher.ts";
import type { Supply } from "./plan-source.ts";

const FRESH: Supply = { plan: null, pairs: new Map() };
const OLD: Supply = { plan: null, pairs: new Map([["old", { key: "", chain: "" }]]) };

/** `version`: of the HAProxy that runs when the node starts. */
function fetcherWith(version: string | null) {
  const world = { hasManager: false, supplied: [] as Supply[] };
  const report = { version, problem: null, refused: [] };
  const fetcher = new PlanFetcher(
    {
      fresh: () => (world.hasManager ? Promise.resolve(FRESH) : Promise.reject(new Error("none"))),
      any: () => Promise.resolve(OLD),
    },
    {
      report: () => Promise.resolve(report),
      supply: (supply) => {
        world.supplied.push(supply);
        return Promise.resolve(report);
      },
    },
  );
  return { world, fetcher };
}

test.for([
  [null, [OLD, FRESH]],
  ["3.0", [FRESH]],
] as const)("an old plan only starts a proxy (HAProxy: %s)", async ([version, supplied]) => {
  const { world, fetcher } = fetcherWith(version);
  for (const hasManager of [false, false, true, false]) {
    world.hasManager = hasManager;
    expect(await fetcher.renew().then(Boolean, () => false)).toBe(hasManager);
  }
  fetcher.start()();
  expect(world.supplied).toEqual(supplied);
});
