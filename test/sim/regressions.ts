import { readFileSync } from "node:fs";
import { present } from "../../lib/assert.ts";
import { CALM } from "./calm.ts";
import type { Edit } from "./mutant.ts";
import { MUTANTS } from "./mutant-list.ts";
import type { SimOptions } from "./options.ts";

interface Entry {
  /** The bug that the simulator found. */
  readonly found: string;
  /** The edits that bring the bug back, or the name of a planted bug that does. */
  readonly bug?: readonly Edit[] | string;
  /** A run that finds the bug. It lists only what differs from `CALM`. */
  readonly options?: SimOptions;
  /** A file of tests that finds the bug, if no short run does. */
  readonly test?: string;
  /** Why nothing needs to find the bug any more. Such an entry has nothing else. */
  readonly obsolete?: string;
}

export interface Regression extends Pick<Entry, "found" | "test" | "obsolete"> {
  readonly edits: readonly Edit[];
  readonly options: SimOptions | null;
}

const ENTRIES: readonly Entry[] = ["cluster", "workloads"].flatMap((theme) =>
  JSON.parse(readFileSync(new URL(`regressions-${theme}.json`, import.meta.url), "utf8")),
);

function editsOf(bug: Entry["bug"] = []): readonly Edit[] {
  if (typeof bug !== "string") return bug;
  const mutant = MUTANTS.find(({ name }) => name === bug);
  return [present(mutant, `a planted bug is named "${bug}"`)];
}

/**
 * The bugs that the simulator has found. Their runs do not depend on `drawOptions`, and come before
 * all other seeds. A change of the product can still change the path of a run, so `replant.ts`
 * checks that each finds its bug.
 */
export const REGRESSIONS: readonly Regression[] = ENTRIES.map(({ bug, options, ...entry }) => ({
  ...entry,
  edits: editsOf(bug),
  options:
    options === undefined
      ? null
      : { ...CALM, ...options, logBounds: { ...CALM.logBounds, ...options.logBounds } },
}));
