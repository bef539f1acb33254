import type { Condition } from "../../contract/conditions.ts";
import { commandsOf } from "./command-line.ts";

/** The commands of a condition as sentences, for a hint or a warning. */
export function adviceText(condition: Pick<Condition, "diagnosis" | "remedy">): string {
  return commandsOf(condition)
    .map(({ purpose, command }) => `${purpose}: \`${command}\`.`)
    .join(" ");
}
