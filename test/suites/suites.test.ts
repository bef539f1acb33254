import * as fc from "fast-check";
import { expect, test } from "vitest";
import { SOURCES } from "../fixtures/sources.ts";
import { lastRelease } from "../releases/recorded.ts";
import { allDrills, isTouched } from "./drills.ts";
import { forecast } from "./schedule.ts";
import { type SuiteName, SUITES } from "./suites.ts";

const DRILLS = allDrills();
const LIMIT_S = 60 * (SUITES.ci.minutes ?? 0);
const seeds = fc.nat(1e9);

function stepsOf(suite: SuiteName, files: readonly string[] = []) {
  return SUITES[suite].phases(() => ({ files, seed: 1 })).flat();
}

function commandsOf(suite: SuiteName) {
  return stepsOf(suite).map(({ command }) => command.join(" "));
}

function runInCi(
  files: readonly string[],
  seed: number,
  limitS = LIMIT_S,
  olderFiles: (readonly string[])[] = [],
) {
  const phases = SUITES.ci.phases(() => ({ files, olderFiles, seed }));
  return Array.from(forecast(phases, limitS).keys(), ({ name }) => name);
}

test("test:all runs every drill, and all that the other suites run, once", () => {
  const [all, names] = [commandsOf("all"), stepsOf("all").map(({ name }) => name)];
  for (const suite of ["check", "quick", "ci"] as const)
    expect(all).toEqual(expect.arrayContaining(commandsOf(suite)));
  expect(names).toEqual(expect.arrayContaining(DRILLS.map(({ name }) => `drill ${name}`)));
  expect([all, names]).toEqual([[...new Set(all)], [...new Set(names)]]);
});

test("CI runs its checks, the shop and the last upgrade even without time", () => {
  expect(runInCi([], 1, 0).toSorted()).toEqual([
    "demo",
    `drill release-${lastRelease()}`,
    "drill shop",
    "drill shop-upgrade",
    "format",
    "lint and types",
    "open the shop",
    "planted bugs",
    "simulation",
    "system tests",
    "unused code",
  ]);
});

test.for([
  ["node/features/volumes/transfer/rsync-process.ts", "data-moves"],
  ["node/features/backups/restic.ts", "offsite"],
  ["node/features/ingress/failover/keepalived.ts", "floating"],
  ["examples/postgres/compose.yaml", "postgres"],
  ["docs/start/tutorial.md", "tutorial"],
  ["docs/start/from-compose.md", "from-compose"],
  ["test/fixtures/databases/held-move.ts", "data-moves"],
] as const)("a change of %s makes CI run %s", async ([file, drill]) => {
  const property = fc.property(seeds, (seed) => {
    expect(runInCi([file], seed)).toContain(`drill ${drill}`);
  });
  await fc.assert(property, { numRuns: 5 });
});

test("a wide earlier change does not hide a small new one", () => {
  const files = ["backups/restic.ts", "volumes/handlers.ts", "ingress/failover/keepalived.ts"];
  const paths = files.map((file) => `node/features/${file}`);
  expect(runInCi(paths, 1, 0, [SOURCES])).toEqual(
    expect.arrayContaining([
      "drill offsite",
      expect.stringMatching(/^drill data-/),
      "drill floating",
    ]),
  );
});

const isRun = (name: string) =>
  runInCi([`test/drills/${name}.test.ts`], 1, 0).includes(`drill ${name}`);

test("CI runs the only drill of a change even without time", () => {
  expect(DRILLS.map(({ name }) => name).filter((name) => !isRun(name))).toEqual([]);
});

test("CI fills its time with drills, which differ by the seed", () => {
  for (const files of [[], SOURCES]) {
    const spans = forecast(
      SUITES.ci.phases(() => ({ files, seed: 1 })),
      LIMIT_S,
    );
    const endS = Math.max(...spans.values().map((span) => span.endS));
    expect(endS).toBeGreaterThan(0.9 * LIMIT_S);
    expect(endS).toBeLessThanOrEqual(LIMIT_S);
  }
  expect(runInCi([], 1)).toEqual(runInCi([], 1));
  expect(runInCi([], 1)).not.toEqual(runInCi([], 2));
});

test("test:changed runs the touched drills and no others", () => {
  const file = "node/features/backups/restic.ts";
  const touched = DRILLS.filter((drill) => isTouched(drill, file));
  expect(new Set(stepsOf("changed", [file]).map(({ name }) => name))).toEqual(
    new Set(["open the shop", ...touched.map(({ name }) => `drill ${name}`)]),
  );
  expect(stepsOf("changed", ["CHANGELOG.md", "node/features/backups/a.test.ts"])).toEqual([]);
});

test("a drill's source says whether it boots servers, and whether it runs alone", () => {
  const loads = Object.fromEntries(stepsOf("all").map(({ name, load }) => [name, load]));
  expect(loads).toMatchObject({
    "drill availability": "exclusive",
    "drill postgres": "exclusive",
    "drill shop": "exclusive",
    "drill undo": "lab",
    "drill node-add": "lab",
    "drill recover": undefined,
  });
});
