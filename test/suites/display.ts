import { countsOf, describeFailure, describeLeftOut, sumOf } from "../needs/tally.ts";
import { COST_HEADER, costRow, expectedCost } from "./costs.ts";
import type { Execution, Result } from "./execution.ts";
import { forecast } from "./schedule.ts";
import type { Phase, Step } from "./step.ts";

/* What the runner prints. */

const CLEAR_LINE = process.stdout.isTTY ? "\r\u001B[K" : "";

export function say(text: string): void {
  process.stdout.write(`${CLEAR_LINE}${text}\n`);
}

/** Shows the running steps in the last line of the terminal. */
export function showRunning(running: Iterable<Execution>): void {
  if (!process.stdout.isTTY) return;
  const steps = Array.from(
    running,
    ({ step, startedAtMs }) => `${step.name}: ${((Date.now() - startedAtMs) / 1_000).toFixed(0)} s`,
  );
  process.stdout.write(CLEAR_LINE + steps.join(", ").slice(0, process.stdout.columns - 1));
}

export function sayOutput({ step, output }: Execution): void {
  say(`\n== ${step.name}: ${step.command.join(" ")}\n${output.trimEnd()}`);
}

export function titleOf({ name, reason }: Step): string {
  return reason === undefined ? name : `${name} (${reason})`;
}

export function saySteps(heading: string, steps: readonly Step[]): void {
  if (steps.length > 0) say([`\n${heading}:`, ...steps.map(titleOf)].join("\n  "));
}

export function sayForecast(phases: readonly Phase[], limitS: number): void {
  const [steps, spans] = [phases.flat(), forecast(phases, limitS)];
  const planned = steps.filter((step) => spans.has(step));
  if (planned.length > 0) say(COST_HEADER);
  for (const step of planned) say(costRow(titleOf(step), expectedCost(step)));
  saySteps(
    "There will probably be no time for",
    steps.filter((step) => !spans.has(step)),
  );
  const endS = Math.max(0, ...spans.values().map((span) => span.endS));
  say(`\nSteps to run: ${planned.length}, in about ${Math.ceil(endS / 60)} min on two cores.`);
}

export function sayCosts(results: ReadonlyMap<Step, Result>): void {
  say(`\n${COST_HEADER}`);
  for (const [{ name }, { cost, tally }] of results)
    say(costRow(`${name}: ${countsOf(tally)}`, cost));
}

/** Ends with the line `N passed, N failed`, and `, N skipped` if tests were left out. */
export function sayTotal(results: ReadonlyMap<Step, Result>): void {
  const total = sumOf(Array.from(results.values(), ({ tally }) => tally));
  say(describeLeftOut(total));
  for (const failed of total.failed) say(describeFailure(failed));
  say(countsOf(total));
}
