import type { Condition } from "../../contract/conditions.ts";
import { formatAge } from "../duration.ts";
import { commandsOf } from "./command-line.ts";
import { paint, type print } from "./output.ts";

const STYLES = { critical: "red", warning: "yellow", progress: "cyan", info: "dim" } as const;
const MAX_SHOWN = 50;

/** Writes a paragraph for each condition. */
export function showConditions(
  conditions: readonly Condition[],
  nowMs: number,
  write: typeof print,
): void {
  for (const condition of conditions.slice(0, MAX_SHOWN)) {
    const { severity, summary, since, cause } = condition;
    const age = since === null ? "" : ` (for ${formatAge(Math.max(0, nowMs - Date.parse(since)))})`;
    write("");
    write(paint(STYLES[severity], `${severity}: ${summary}`), age);
    if (cause !== "") write(`  ${cause}`);
    for (const { purpose, command } of commandsOf(condition)) write(`  ${purpose}: ${command}`);
  }
  if (conditions.length > MAX_SHOWN) write(`--json shows all ${conditions.length} conditions.`);
}
