import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { constants, setPriority, tmpdir } from "node:os";
import { join } from "node:path";
import { has } from "./needs/need.ts";
import { installUsual } from "./needs/programs.ts";
import {
  countsOf,
  describeFailure,
  describeLeftOut,
  NO_TESTS,
  sumOf,
  type Tally,
  TALLY_FILE,
} from "./needs/tally.ts";
import { runPhase, type Step, SUITES } from "./suites.ts";

/**
 * Runs the suite of suites.ts that its argument names. If a step fails, the others still run. The
 * last line of the output is `N passed, N failed`, with `, N skipped` if tests were left out.
 */

interface Run {
  readonly step: Step;
  readonly startedMs: number;
  output: string;
}

const LAST_LINES = 15;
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
async function runCommand(run: Run, tallyFile: string): Promise<boolean> {
  const [program, ...words] = run.step.command;
  const color = process.stdout.isTTY ? { FORCE_COLOR: "1" } : {};
  // A script may run vitest several times, and as a user who cannot write the file.
  const tally = run.step.isTests ? { [TALLY_FILE]: tallyFile } : {};
  const child = spawn(program, words, {
    stdio: ["ignore", "pipe", "pipe"],
    env: { ...process.env, ...color, ...tally },
  });
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding("utf8").on("data", (text: string) => (run.output += text));
  if (run.step.isPatient && child.pid !== undefined)
    setPriority(child.pid, constants.priority.PRIORITY_LOW);
  try {
    await once(child, "close");
    return child.exitCode === 0;
  } catch (error) {
    run.output += String(error);
    return false;
  }
}

/** What the reporter of a vitest run wrote; null if the run did not get that far. */
function readTally(file: string): Tally | null {
  return existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : null;
}

interface Result extends Tally {
  readonly row: string;
}

async function runStep(step: Step, folder: string): Promise<Result> {
  const file = join(folder, encodeURIComponent(step.name));
  const run = { step, startedMs: performance.now(), output: "" };
  running.add(run);
  if (!process.stdout.isTTY) say(`${step.name}: started`);
  const ok = await runCommand(run, file);
  running.delete(run);
  sayOutput(run);
  const found = step.isTests ? readTally(file) : { ...NO_TESTS, passed: ok ? 1 : 0 };
  const counted = found ?? NO_TESTS;
  // A step can also fail outside of its tests.
  const isExplained = found !== null && (ok || found.failed.length > 0);
  const cause = run.output.trimEnd().split("\n").slice(-LAST_LINES).join("\n");
  const tally = isExplained ? counted : { ...counted, failed: [{ name: step.name, cause }] };
  const seconds = secondsSince(run.startedMs).padStart(4);
  return { ...tally, row: `${seconds} s  ${step.name}: ${countsOf(tally)}` };
}

function commitNumber(): number {
  return Number(execFileSync("git", ["rev-list", "--count", "HEAD"], { encoding: "utf8" }));
}

async function main(): Promise<void> {
  const startedMs = performance.now();
  const [name = "", ...others] = process.argv.slice(2);
  const suite = Object.hasOwn(SUITES, name) ? SUITES[name] : undefined;
  if (suite === undefined || others.length > 0) {
    say(`Name one suite: ${Object.keys(SUITES).join(", ")}. To run one file: npx vitest run FILE`);
    process.exit(2);
  }
  const phases = suite.phases(commitNumber);
  if (suite.installs) installUsual(has("namespaces"));
  const folder = mkdtempSync(join(tmpdir(), "orch-test-"));
  const line = setInterval(showRunning, 1_000);
  // Ctrl-C also ends the running steps. Print what they have written so far, because it may show
  // why they took so long.
  process.once("SIGINT", () => {
    for (const run of running) sayOutput(run);
    process.exit(130);
  });
  const results: Result[] = [];
  for (const phase of phases)
    results.push(...(await runPhase(phase, (step) => runStep(step, folder))));
  clearInterval(line);
  rmSync(folder, { recursive: true, force: true });
  const total = sumOf(results);
  say(`\n${results.map(({ row }) => row).join("\n")}`);
  say(`${secondsSince(startedMs)} s in all`);
  say(describeLeftOut(total));
  for (const failed of total.failed) say(describeFailure(failed));
  say(countsOf(total));
  process.exitCode = total.failed.length === 0 ? 0 : 1;
}

await main();
