import type { DataWarning } from "../../contract/jobs/jobs.ts";
import { note } from "./output.ts";

export function noteDataWarnings(
  warnings: readonly Pick<DataWarning, "message" | "hint">[] = [],
): void {
  for (const [hint, alike] of Map.groupBy(warnings, (each) => each.hint)) {
    for (const { message } of alike) note(`Warning: ${message}.`);
    note(`  ${hint}`);
  }
}
