import { same } from "../state/equal.ts";
import type { Exclusion, TaskMessage, Reason } from "../state/tasks/reason.ts";

/**
 * Whether the reason of a pending task has changed so much that it should be stored again, which
 * costs a log entry. Some figures change with every placement or failure on any node. These don't
 * count, because otherwise each such change would update every pending task.
 */
export function hasReasonChanged(before: TaskMessage, after: Reason): boolean {
  if (typeof before === "string") return true;
  if (before.code === "mass-failure-hold" && after.code === "mass-failure-hold") {
    return before.untilMs !== after.untilMs;
  }
  if (before.code === "no-node-fits" && after.code === "no-node-fits") {
    return (
      before.nodes !== after.nodes ||
      before.excluded.length !== after.excluded.length ||
      before.excluded.some((exclusion, i) => !isSameExclusion(exclusion, after.excluded[i]))
    );
  }
  return !same(before, after);
}

function isSameExclusion(a: Exclusion, b: Exclusion | undefined): boolean {
  if (a.filter !== "resource" || b?.filter !== "resource") return same(a, b);
  return a.nodes === b.nodes && a.resource === b.resource && a.needed === b.needed;
}
