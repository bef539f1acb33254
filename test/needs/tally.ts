import { writeFileSync } from "node:fs";
import type { Reporter, TestCase, TestModule, TestSuite } from "vitest/node";

/** Counts the results of vitest, and lists the tests that were left out. */

interface LeftOut {
  readonly file: string;
  /** The message of `MissingNeed`. */
  readonly reason: string;
}

export interface Tally {
  readonly passed: number;
  /** The names of the tests that failed, or that were skipped without a missing need. */
  readonly failed: readonly string[];
  /** One entry for each test. A file that could not even be loaded counts as one test. */
  readonly leftOut: readonly LeftOut[];
}

export const NO_TESTS: Tally = { passed: 0, failed: [], leftOut: [] };
/** If this variable names a file, the reporter writes its tally there and prints nothing. */
export const TALLY_FILE = "ORCH_TEST_TALLY";

export function sumOf(tallies: readonly Tally[]): Tally {
  return {
    passed: tallies.reduce((sum, { passed }) => sum + passed, 0),
    failed: tallies.flatMap(({ failed }) => failed),
    leftOut: tallies.flatMap(({ leftOut }) => leftOut),
  };
}

/** `N passed, N failed`, and `, N skipped` if tests were left out. */
export function countsOf({ passed, failed, leftOut }: Tally): string {
  const skipped = leftOut.length === 0 ? "" : `, ${leftOut.length} skipped`;
  return `${passed} passed, ${failed.length} failed${skipped}`;
}

/** A paragraph for each reason, with its files. Empty if nothing was left out. */
export function describeLeftOut({ leftOut }: Tally): string {
  const paragraphs = [...Map.groupBy(leftOut, ({ reason }) => reason)].map(([reason, tests]) => {
    const files = [...Map.groupBy(tests, ({ file }) => file)].map(
      ([file, { length }]) => `  ${file}: ${length} skipped\n`,
    );
    return `\nLeft out: ${reason}\n${files.toSorted().join("")}`;
  });
  return paragraphs.join("");
}

function tallyOf(task: TestModule | TestSuite | TestCase, inherited?: string): Tally {
  const file = (task.type === "module" ? task : task.module).relativeModuleId;
  const name = task.type === "module" ? file : `${file} > ${task.fullName}`;
  const reason = inherited ?? task.meta().missingNeed;
  if (task.type !== "test") {
    // An error in a hook or while the file was loaded.
    if (task.errors().length > 0) return { ...NO_TESTS, failed: [name] };
    const children = [...task.children].map((child) => tallyOf(child, reason));
    if (children.length > 0 || reason === undefined) return sumOf(children);
  }
  if (reason !== undefined) return { ...NO_TESTS, leftOut: [{ file, reason }] };
  const state = task.type === "test" ? task.result().state : "failed";
  if (state === "passed") return { ...NO_TESTS, passed: 1 };
  return { ...NO_TESTS, failed: [state === "failed" ? name : `${name} (did not run)`] };
}

export const tallyReporter: Reporter = {
  onTestRunEnd(modules) {
    const tally = sumOf(modules.map((module) => tallyOf(module)));
    const file = process.env[TALLY_FILE];
    if (file === undefined) process.stdout.write(describeLeftOut(tally));
    else writeFileSync(file, JSON.stringify(tally));
  },
};
