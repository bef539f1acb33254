import { readFileSync } from "node:fs";
import { CALM } from "./calm.ts";
import type { SimOptions } from "./options.ts";

interface Regression {
  /** The bug that the run found. */
  readonly found: string;
  readonly options: SimOptions;
}

const RECORDED: readonly Regression[] = JSON.parse(
  readFileSync(new URL("regressions.json", import.meta.url), "utf8"),
);

/**
 * Runs that once violated an invariant. An option that a run does not list has its value in `CALM`,
 * so the runs stay the same when `drawOptions` changes. They run before all other seeds and are
 * never removed.
 */
export const REGRESSIONS: readonly Regression[] = RECORDED.map(({ found, options }) => ({
  found,
  options: { ...CALM, ...options, logBounds: { ...CALM.logBounds, ...options.logBounds } },
}));
