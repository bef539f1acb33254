import type { DataWarning } from "../../contract/jobs.ts";
import { note } from "./output.ts";

/** Prints the warnings about a job's data, except those that were `shown` before. */
export function noteDataWarnings(
  warnings: readonly DataWarning[] = [],
  shown: readonly DataWarning[] = [],
): void {
  const known = new Set(shown.map(({ message }) => message));
  const news = warnings.filter(({ message }) => !known.has(message));
  for (const [hint, alike] of Map.groupBy(news, (each) => each.hint)) {
    for (const { message } of alike) note(`Warning: ${message}.`);
    note(`  ${hint}`);
  }
}
