import type { Decision } from "../../state/tasks/reason.ts";
import type { Rules } from "./filter.ts";

/** A decision goes into the log with each task, so it names only a few nodes and rules, briefly. */
export const DECISION_NODES = 3;
const DECISION_RULES = 8;
const RULE_CHARACTERS = 80;

/** Names the rules that exclude nodes. `tally`: how many nodes each rule excludes. */
export function excludedBy({ all }: Rules, tally: readonly number[]): Decision["excluded"] {
  return all
    .map(({ name }, i) => [name.slice(0, RULE_CHARACTERS), tally[i] ?? 0] as const)
    .filter(([, nodes]) => nodes > 0)
    .slice(0, DECISION_RULES);
}
