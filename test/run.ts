import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { constants, setPriority, tmpdir } from "node:os";
import { join } from "node:path";

/**
 * Runs all checks and tests. `npm run check` runs the static checks, the unit tests and a short
 * simulation. `npm test` (with --all) also runs the system tests, the planted bugs and the demo. If
 * a step fails, the others still run. The last line of the output is `N passed, N failed`.
 */

interface Step {
  readonly name: string;
  readonly command: readonly [string, ...string[]];
  /**
   * Set if the step runs vitest. The summary then counts each test of the step, instead of the step
   * as a whole.
   */
  readonly isTests?: true;
  /**
   * Set if the step is CPU-bound. It runs at a lower priority, so that it does not delay parallel
   * steps.
   */
  readonly isPatient?: true;
}

const CHECKS: readonly Step[] = [
  { name: "lint and types", command: ["oxlint"] },
  { name: "format", command: ["oxfmt", "--check", "."] },
  { name: "unused code", command: ["knip"] },
  { name: "unit tests", command: ["vitest", "run", "--project", "unit"], isTests: true },
];
const SIMULATION: Step = {
  name: "simulation",
  command: ["node", "test/sim/main.ts", "--seeds", "100"],
  isPatient: true,
};
/**
 * These tests mostly wait for processes, disks and timeouts, so other steps can run beside them.
 */
const SYSTEM_TESTS: Step = {
  name: "system tests",
  command: ["vitest", "run", "--project", "system"],
  isTests: true,
};
const PLANTED_BUGS: Step = {
  name: "planted bugs",
  command: ["node", "test/sim/mutants.ts", "--quick"],
  isPatient: true,
};
const DEMO: Step = { name: "demo", command: ["node", "test/demo/main.ts"] };

interface Count {
  readonly passed: number;
  readonly failed: number;
}

interface Run {
  readonly step: Step;
  readonly startedMs: number;
  output: string;
}

const running = new Set<Run>();

function secondsSince(startedMs: number): string {
  return ((performance.now() - startedMs) / 1000).toFixed(0);
}

/** Shows the running steps in the last line of the terminal. */
function showRunning(): void {
  if (!process.stdout.isTTY) return;
  const steps = [...running].map(
    ({ step, startedMs }) => `${step.name}: ${secondsSince(startedMs)} s`,
  );
  process.stdout.write(`\r\u001B[K${steps.join(", ")}`);
}

function say(text: string): void {
  process.stdout.write(`${process.stdout.isTTY ? "\r\u001B[K" : ""}${text}\n`);
}

function sayOutput({ step, output }: Run): void {
  say(`\n== ${step.name}: ${step.command.join(" ")}\n${output.trimEnd()}`);
}

/** Runs a command to its end and collects its output. Returns whether it succeeded. */
async function runCommand(run: Run, [program = "", ...words]: readonly string[]): Promise<boolean> {
  const color = process.stdout.isTTY ? { FORCE_COLOR: "1" } : {};
  const child = spawn(program, words, {
    stdio: ["ignore", "pipe", "pipe"],
    env: { ...process.env, ...color },
  });
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding("utf8").on("data", (text: string) => (run.output += text));
  if (run.step.isPatient && child.pid !== undefined)
    setPriority(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
  try {
    await once(child, "close");
    return child.exitCode === 0;
  } catch (error) {
    run.output += String(error);
    return false;
  }
}

/** The result of a vitest run. A run that did not finish counts as one failure. */
function countsOf(file: string): Count {
  try {
    const report: unknown = JSON.parse(readFileSync(file, "utf8"));
    if (typeof report !== "object" || report === null) return { passed: 0, failed: 1 };
    const number = (name: string): number => Number(Reflect.get(report, name) ?? 0);
    return { passed: number("numPassedTests"), failed: number("numFailedTests") };
  } catch {
    return { passed: 0, failed: 1 };
  }
}

interface Result extends Count {
  readonly row: string;
}

async function runStep(step: Step, folder: string): Promise<Result> {
  const file = join(folder, `${step.name.replaceAll(" ", "-")}.json`);
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${file}`];
  const run = { step, startedMs: performance.now(), output: "" };
  running.add(run);
  if (!process.stdout.isTTY) say(`${step.name}: started`);
  const ok = await runCommand(run, [...step.command, ...(step.isTests ? reporters : [])]);
  running.delete(run);
  sayOutput(run);
  const { passed, failed } = step.isTests
    ? countsOf(file)
    : { passed: ok ? 1 : 0, failed: ok ? 0 : 1 };
  const count = { passed, failed: ok ? failed : Math.max(failed, 1) };
  const seconds = secondsSince(run.startedMs).padStart(4);
  return { ...count, row: `${seconds} s  ${step.name}: ${passed} passed, ${count.failed} failed` };
}

async function runInTurn(steps: readonly Step[], folder: string): Promise<readonly Result[]> {
  const results: Result[] = [];
  for (const step of steps) results.push(await runStep(step, folder));
  return results;
}

async function main(): Promise<void> {
  const startedMs = performance.now();
  const folder = mkdtempSync(join(tmpdir(), "orch-test-"));
  const line = setInterval(showRunning, 1_000);
  // Ctrl-C also ends the running steps. Print what they have written so far, because it may show
  // why they took so long.
  process.once("SIGINT", () => {
    for (const run of running) sayOutput(run);
    process.exit(130);
  });
  const isAll = process.argv.includes("--all");
  const first = await runInTurn(isAll ? CHECKS : [...CHECKS, SIMULATION], folder);
  const lanes = isAll ? [[SYSTEM_TESTS], [DEMO, SIMULATION, PLANTED_BUGS]] : [];
  const others = await Promise.all(lanes.map((steps) => runInTurn(steps, folder)));
  clearInterval(line);
  rmSync(folder, { recursive: true, force: true });
  const results = [...first, ...others.flat()];
  const sum = (of: keyof Count): number => results.reduce((total, each) => total + each[of], 0);
  say(`\n${results.map(({ row }) => row).join("\n")}`);
  say(`${secondsSince(startedMs)} s in all`);
  say(`${sum("passed")} passed, ${sum("failed")} failed`);
  process.exitCode = sum("failed") === 0 ? 0 : 1;
}

await main();
