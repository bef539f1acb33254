import { constants } from "node:os";
import { releaseFolder } from "./fixtures/releases.ts";
import { CACHE } from "./needs/cache.ts";
import { changedFiles, CHECKOUT, commitBefore } from "./needs/checkout.ts";
import { has } from "./needs/need.ts";
import { installUsual } from "./needs/programs.ts";
import { RELEASES } from "./releases/recorded.ts";
import type { Change } from "./suites/choice.ts";
import { recordCosts } from "./suites/costs.ts";
import * as display from "./suites/display.ts";
import { Execution, type Result } from "./suites/execution.ts";
import { Journal } from "./suites/journal.ts";
import { readOptions } from "./suites/options.ts";
import { Schedule } from "./suites/schedule.ts";
import type { Phase, Step } from "./suites/step.ts";
import { SUITES } from "./suites/suites.ts";

/* Runs the suite of suites/suites.ts that its argument names. If a step fails, the others go on. */

/** Without a base, the change is a day of commits. Its newest part is most likely unchecked. */
const CHANGE_HOURS = [0.25, 4, 24];
/** After so much overtime all steps fail, so that CI's own limit does not cut off the summary. */
const OVERTIME_S = 25 * 60;

const [name, options] = readOptions();
const suite = SUITES[name];
const limitS = 60 * (options.minutes ?? suite.minutes ?? Infinity);
const timeoutS = Math.max(limitS, 60 * (suite.minutes ?? Infinity)) + OVERTIME_S;
const journal = new Journal(CHECKOUT, CACHE);
const running = new Set<Execution>();
const results = new Map<Step, Result>();

function readChange(): Change {
  const { seed, base } = options;
  const bases: (string | null)[] =
    base === undefined ? ["HEAD", ...CHANGE_HOURS.map((hours) => commitBefore(hours))] : [base];
  const [files = [], ...olderFiles] = bases.map((commit) => changedFiles(commit));
  const { size } = new Set([files, ...olderFiles].flat());
  const flags = `${base === undefined ? "" : `--base ${base.slice(0, 12)} `}--seed ${seed}`;
  display.say(`Changed files: ${size}. The same choice: npm run test:${name} -- ${flags}`);
  if (bases.includes(null))
    display.say("The history is shorter than a day, so all files count. Try --base HEAD.");
  return { files, olderFiles, seed };
}

function failedSteps(): readonly string[] {
  return [...results].flatMap(([step, { tally }]) => (tally.failed.length > 0 ? step.name : []));
}

function watchRunning(): void {
  display.showRunning(running);
  for (const each of running) {
    const { after = "" } = each.step;
    if (failedSteps().includes(after)) each.abort(`It needs "${after}", which has failed.`);
    else if (process.uptime() > timeoutS) each.abort(`The suite has run for ${timeoutS} s.`);
  }
}

async function runPhase(phase: Phase): Promise<void> {
  const schedule = new Schedule(phase);
  for (;;) {
    for (const step of schedule.start(limitS - process.uptime())) {
      if (!process.stdout.isTTY) display.say(`${display.titleOf(step)}: started`);
      running.add(new Execution(step));
    }
    if (running.size === 0) return;
    const ended = await Promise.race(Array.from(running, (each) => each.result.then(() => each)));
    const result = await ended.result;
    running.delete(ended);
    schedule.end(ended.step);
    results.set(ended.step, result);
    display.sayOutput(ended);
    display.sayCosts(new Map([[ended.step, result]]));
    try {
      journal.record(ended.step, result);
    } catch (error) {
      display.say(`Cannot remember the result of "${ended.step.name}": ${String(error)}`);
    }
  }
}

/** Otherwise the first test that needs a release would install it, within its own time limit. */
async function installNeeds(): Promise<void> {
  installUsual(has("namespaces"));
  // A test that lacks its release says why.
  await Promise.allSettled(RELEASES.map(({ commit }) => releaseFolder(commit)));
}

async function runSuite(phases: readonly Phase[]): Promise<void> {
  if (suite.installs) await installNeeds();
  const line = setInterval(watchRunning, 1_000);
  // The output of the running steps may show why they took so long.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
    process.once(signal, () => {
      for (const each of running) {
        each.abort(`The suite got ${signal}.`);
        display.sayOutput(each);
      }
      process.exit(128 + constants.signals[signal]);
    });
  for (const phase of phases) await runPhase(phase);
  clearInterval(line);
  display.sayCosts(results);
  display.say(`${process.uptime().toFixed(0)} s in this run`);
  const skipped = phases.flat().filter((step) => !results.has(step));
  display.saySteps("There was no time for", skipped);
  const open = phases.flat().filter((step) => journal.passed(step) === null);
  if (suite.resumes) display.saySteps("Not yet passed on this commit", open);
  display.sayTotal(results);
  process.exitCode = failedSteps().length > 0 ? 1 : 0;
}

/** Takes over the results of steps that have passed, and returns the other steps. */
function resume(phases: readonly Phase[]): readonly Phase[] {
  const steps = phases.flat();
  for (const step of steps) {
    if (options.fresh && !options.list) journal.forget(step);
    const result = options.fresh ? null : journal.passed(step);
    if (result !== null) results.set(step, result);
  }
  display.say(`${results.size} of ${steps.length} steps have passed on ${journal.state ?? "it"}.`);
  return phases.map((phase) => phase.filter((step) => !results.has(step)));
}

if (options.recordCosts) {
  recordCosts(SUITES.all.phases(readChange).flat(), (step) => journal.passed(step)?.cost);
} else {
  const phases = suite.resumes ? resume(suite.phases(readChange)) : suite.phases(readChange);
  if (options.list) display.sayForecast(phases, limitS);
  else await runSuite(phases);
}
