import { listInWords } from "../../lib/words.ts";
import type { JobView, ServiceView } from "../../contract/jobs.ts";

/** Says what happens to the job's tasks on a lost node, in one line for each rule. */
export function lossRuleLines({ services }: JobView): readonly string[] {
  return [...Map.groupBy(services, ruleText)].map(
    ([rule, group]) =>
      `If a node is lost, its tasks of ${listInWords(group.map(({ name }) => name))} ${rule}.`,
  );
}

function ruleText({ type, whenLost: { rule, afterMs } }: ServiceView): string {
  if (rule === "waits-for-data") return "wait for it, because it has their data";
  if (rule === "not-replaced" && type === "batch")
    return "are not replaced, because they have no retries";
  if (rule === "not-replaced") return "are not replaced, because each node has its own";
  return afterMs === 0 ? "move at once" : `move after ${Math.ceil(afterMs / 1_000)} s`;
}
