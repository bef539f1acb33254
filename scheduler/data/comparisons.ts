import { fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import type { CommandOf } from "../../state/command.ts";
import { openComparisons } from "../../state/data/comparisons.ts";
import type { DataState } from "../../state/data/records.ts";

/** Yields a failure for each comparison that must end, because it holds its whole job. */
export function* lateComparisons(
  state: DataState,
  now: Millis,
): Iterable<CommandOf<"data-result">> {
  for (const { open, untilMs } of openComparisons(state))
    for (const { id: order, node } of open) {
      if (now < untilMs && state.nodes.get(node)?.liveness === "ready") continue;
      const failure = fault("unreachable", "Its node has not answered in time", "");
      yield { kind: "data-result", node, order, result: { failure } };
    }
}
