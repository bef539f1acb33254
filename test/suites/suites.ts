import { KINDS } from "../engines/kinds.ts";
import { lastRelease } from "../releases/recorded.ts";
import { type Change, type Choice, rankDrills } from "./choice.ts";
import { expectedCost } from "./costs.ts";
import { allDrills, type Drill } from "./drills.ts";
import { type Phase, script, type Step, vitest } from "./step.ts";

/* Says which checks and tests each command runs. ../run.ts runs them. */

export interface Suite {
  readonly phases: (change: () => Change) => readonly Phase[];
  /** Set if the usual Debian packages and the releases are installed first. */
  readonly installs?: true;
  /** Set if steps that have passed on this commit do not run again. */
  readonly resumes?: true;
  /** The time within which optional steps must be expected to end. */
  readonly minutes?: number;
}

function background(step: Step): Step {
  return { ...step, load: "background" };
}

function simulation(name: string, ...args: readonly string[]): Step {
  return script(name, "test/sim/main.ts", ...args);
}

/** Nothing counts the tests of a script, so with `CI` one that cannot run fails. */
function engineStep(kind: string): Step {
  return {
    name: `engine ${kind}`,
    command: ["env", "CI=true", "node", "test/engines/main.ts", kind],
  };
}

const UNIT_TESTS = background(vitest("unit tests", "unit"));
const FIRST_SEEDS = background(simulation("first seeds", "--seeds", "6", "--no-regressions"));
const QUICK: Phase = [vitest("failover", "failover"), UNIT_TESTS, FIRST_SEEDS];
const LINT: Phase = [
  { name: "lint and types", command: ["oxlint"] },
  { name: "unused code", command: ["knip"] },
  { name: "format", command: ["oxfmt", "--check", "."] },
];
const SYSTEM: Phase = [
  vitest("system tests", "system"),
  script("demo", "test/demo/main.ts"),
  background(simulation("simulation", "--seeds", "100")),
  script("planted bugs", "test/sim/mutants.ts", "--quick"),
];
const RARE: Phase = [
  ...Object.keys(KINDS).map(engineStep),
  script("chaos", "test/chaos/main.ts", "--minutes", "2"),
  simulation("new seeds", "--seeds", "500", "--from", "new"),
];

const SAVED_SHOP = "test/fixtures/shop/saved-shop.ts";
const OPEN_SHOP: Step = { ...script("open the shop", SAVED_SHOP), load: "lab" };

/** One step for each file, because vitest ignores a missing file if it finds another one. */
function drillStep({ name, files, source }: Drill): Step {
  return {
    ...vitest(`drill ${name}`, "drills", `test/drills/${name}.test.ts`),
    ...(files.has("test/fixtures/servers/test-lab.ts") && { load: "lab" }),
    ...(/^\/\/ Alone: /m.test(source) && { load: "exclusive" }),
    ...(files.has(SAVED_SHOP) && { after: OPEN_SHOP.name }),
  };
}

/** The most needed drills run even on a slow machine, as far as they take this long together. */
const NEEDED_DRILLS_S = 2_400;

function chosenSteps(choices: readonly Choice[]): Phase {
  let spentS = 0;
  return choices.map(({ drill, file }, rank) => {
    const step = { ...drillStep(drill), reason: file === null ? "untouched" : `covers ${file}` };
    spentS += expectedCost(step).totalS * (step.load === "exclusive" ? 2 : 1);
    const isNeeded = file !== null && (rank === 0 || spentS <= NEEDED_DRILLS_S);
    return isNeeded ? step : Object.assign(step, { isOptional: true } as const);
  });
}

/** Among other steps, an exclusive one would leave a core idle until all of them have ended. */
function byLoad(steps: readonly Step[]): Partial<Record<"alone" | "shared", Phase>> {
  return Object.groupBy(steps, ({ load }) => (load === "exclusive" ? "alone" : "shared"));
}

/** Long steps come first, so that the last ones end together. */
function longestFirst(steps: readonly Step[]): Phase {
  return steps.toSorted((a, b) => expectedCost(b).totalS - expectedCost(a).totalS);
}

function ciPhases(change: Change): readonly Phase[] {
  const drills = allDrills();
  const names = new Set(["shop", "shop-upgrade", `release-${lastRelease()}`]);
  const certain = drills.filter(({ name }) => names.has(name));
  const chosen = chosenSteps(rankDrills(drills, certain, change));
  const { alone = [], shared = [] } = byLoad(certain.map(drillStep));
  const required = [...SYSTEM, ...shared, ...chosen.filter(({ isOptional }) => !isOptional)];
  const optional = chosen.filter(({ isOptional }) => isOptional);
  return [[OPEN_SHOP, ...LINT], alone, [...longestFirst(required), ...optional]];
}

function changedPhases(change: Change): readonly Phase[] {
  const touched = rankDrills(allDrills(), [], change).filter(({ file }) => file !== null);
  const steps = chosenSteps(touched);
  return [steps.some(({ after }) => after === OPEN_SHOP.name) ? [OPEN_SHOP, ...steps] : steps];
}

function allPhases(): readonly Phase[] {
  const steps = longestFirst([...SYSTEM, ...allDrills().map(drillStep), ...RARE]);
  const { alone = [], shared = [] } = byLoad(steps);
  return [QUICK, [...LINT, OPEN_SHOP, ...shared], alone];
}

export type SuiteName = "check" | "quick" | "changed" | "ci" | "all";

export const SUITES: Readonly<Record<SuiteName, Suite>> = {
  check: { phases: () => [[UNIT_TESTS, ...LINT, FIRST_SEEDS]] },
  quick: { phases: () => [QUICK] },
  changed: { phases: (change) => changedPhases(change()), installs: true },
  // `npm test` takes the rest of CI's hour.
  ci: { phases: (change) => ciPhases(change()), installs: true, minutes: 56 },
  all: { phases: allPhases, installs: true, resumes: true },
};
