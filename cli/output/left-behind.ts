import { listInWords } from "../../lib/words.ts";
import type { DrainView } from "../../contract/maintenance.ts";
import { note } from "./output.ts";

/**
 * Warns about the data that moving tasks leave on a node, also with --json and --quiet. `before` is
 * the node's drain as it was before the command. After a change of labels, pass the one after it
 * too, because only the tasks that no longer match will move.
 */
export function noteLeftBehind(before: DrainView, relabelled?: DrainView): void {
  const present = new Set(before.tasks.map(({ task }) => task));
  const left = ((relabelled ?? before).leftBehind ?? []).filter(
    ({ task, isMisplaced }) => present.has(task) && (relabelled === undefined || isMisplaced),
  );
  for (const { slot, data } of left) note(`Warning: ${slot} moves without ${listInWords(data)}.`);
  if (left.length > 0)
    note(
      `This data stays on ${before.name}. A constraint on that node brings the service back to it, and a named volume keeps a service with its data.`,
    );
}
