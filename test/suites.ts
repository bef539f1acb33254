import { globSync } from "node:fs";
import { basename, join } from "node:path";

/* Says which checks and tests each command runs. run.ts runs them. */

export interface Step {
  readonly name: string;
  readonly command: readonly [string, ...string[]];
  /** Set if the step runs vitest. The summary then counts each of its tests. */
  readonly isTests?: true;
  /** Set if the step is CPU-bound. It gets a lower priority, so that it delays no other step. */
  readonly isPatient?: true;
  /** Set if two such steps at once overload a machine with two cores. */
  readonly isHeavy?: true;
}

/** Two lanes take the steps of a phase in order. The next phase begins when both have ended. */
export type Phase = readonly Step[];

/** Each step goes to the lane that asks first, but only the first lane takes heavy steps. */
export function lanesOf(phase: Phase): readonly Iterable<Step>[] {
  const left = new Set(phase);
  function* lane(takesHeavy: boolean): Iterable<Step> {
    for (const step of left) {
      if (step.isHeavy && !takesHeavy) continue;
      left.delete(step);
      yield step;
    }
  }
  return [lane(true), lane(false)];
}

function vitest(name: string, project: string, ...args: readonly string[]): Step {
  return { name, command: ["vitest", "run", "--project", project, ...args], isTests: true };
}

function script(name: string, ...args: readonly string[]): Step {
  return { name, command: ["node", ...args] };
}

const CHECKS: Phase = [
  vitest("unit tests", "unit"),
  { name: "lint and types", command: ["oxlint"] },
  { name: "unused code", command: ["knip"] },
  { name: "format", command: ["oxfmt", "--check", "."] },
];
const SIMULATION: Step = {
  ...script("simulation", "test/sim/main.ts", "--seeds", "100"),
  isPatient: true,
};
const FAILOVER = "test/system/failover.test.ts";
const QUICK: readonly Phase[] = [CHECKS, [vitest("failover", "system", FAILOVER), SIMULATION]];

/** The system tests mostly wait, so the other steps run beside them. */
const SYSTEM: Phase = [
  vitest("system tests", "system", "--exclude", FAILOVER),
  script("demo", "test/demo/main.ts"),
  { ...script("planted bugs", "test/sim/mutants.ts", "--quick"), isPatient: true },
];

function words(text: string): readonly string[] {
  return text.trim().split(/\s+/);
}

/** Long ones come first, so that the lanes end together. */
export const DRILLS_OF_EVERY_COMMIT: readonly string[] = words(`
  cluster-upgrade old-clients ingress shop install node-add upgrade certificates daemons haproxy-3
  restarts by-hand images going-back format-1 at-most-one firewall paths recover one-start`);

/** These boot servers, and take up to 15 minutes each. CI has time for one of them. */
const LONG_DRILLS = words(`
  any-laptop availability canary confinement data-copies data-moves floating incidents notify
  offsite postgres programs reboots tutorial yesterday`);

/** So many commits in a row run each of the other drills once. */
export const ROTATION_COMMITS: number = LONG_DRILLS.length;

/** Every file in the folder is a drill, so a new one runs without being listed. */
export function allDrills(): readonly string[] {
  const files = globSync(join(import.meta.dirname, "drills/**/*.test.ts"));
  return files.map((file) => basename(file, ".test.ts")).toSorted();
}

function rotatingDrills(): readonly string[] {
  const all = new Set([...LONG_DRILLS, ...allDrills()]);
  return [...all].filter((name) => !DRILLS_OF_EVERY_COMMIT.includes(name));
}

/** The drills that CI runs for the commit with this number. */
export function drillsOfCommit(commitNumber: number): readonly string[] {
  const turn = commitNumber % ROTATION_COMMITS;
  const share = rotatingDrills().filter((_, at) => at % ROTATION_COMMITS === turn);
  return [...share, ...DRILLS_OF_EVERY_COMMIT];
}

/** One step for each file, because vitest ignores a missing file if it finds another one. */
function drills(names: readonly string[]): Phase {
  return names.map((name) => {
    const step = vitest(`drill ${name}`, "drills", `test/drills/${name}.test.ts`);
    return LONG_DRILLS.includes(name) ? Object.assign(step, { isHeavy: true }) : step;
  });
}

const RARE: Phase = [
  script("engines", "test/engines/main.ts"),
  script("chaos", "test/chaos/main.ts", "--minutes", "2"),
  {
    ...script("new seeds", "test/sim/main.ts", "--seeds", "500", "--from", "new"),
    isPatient: true,
  },
];

export interface Suite {
  readonly phases: (commitNumber: () => number) => readonly Phase[];
  /** Whether the usual Debian packages are installed first. */
  readonly installs: boolean;
}

export const SUITES: Readonly<Record<string, Suite>> = {
  check: { phases: () => [[...CHECKS, SIMULATION]], installs: false },
  quick: { phases: () => QUICK, installs: false },
  ci: { phases: (commit) => [SYSTEM, drills(drillsOfCommit(commit()))], installs: true },
  all: {
    phases: () => [
      ...QUICK,
      SYSTEM,
      drills([...rotatingDrills(), ...DRILLS_OF_EVERY_COMMIT]),
      RARE,
    ],
    installs: true,
  },
};
