import type { DrainView, MissingCopyView } from "../../contract/maintenance.ts";
import { volumesInWords } from "../../lib/data-words.ts";
import type { CommandContext } from "../context.ts";
import { adviceText } from "../output/advice.ts";
import { follow } from "./follow.ts";
import { WAIT_MS } from "./moves.ts";

const EVERY_MS = 1_000;

/**
 * Waits while new copies are coming for a drained node, and returns the last view. A copy may take
 * hours, so the end of the time is no error.
 */
export async function waitForCopies(context: CommandContext, view: DrainView): Promise<DrainView> {
  if (!view.missingCopies.some(({ isComing }) => isComing)) return view;
  const goesOn = `${view.name} is empty, and the copies go on. \`orch volume ls\` shows them.`;
  const { availability, missingCopies } = await follow(
    context,
    () => context.client.get("/v1/nodes/{id}/drain", { id: view.node }),
    { goesOn, limitMs: context.timeoutMs ?? WAIT_MS, everyMs: EVERY_MS },
    (seen) =>
      seen.missingCopies.flatMap((each) =>
        each.isComing ? { key: volumesInWords([each]), text: each.cause } : [],
      ),
  );
  return { ...view, availability, missingCopies };
}

export function copyWarnings(missingCopies: readonly MissingCopyView[]): readonly string[] {
  return missingCopies.map(({ summary, cause, remedy }) =>
    `Warning: ${summary}. ${cause} ${adviceText({ remedy, diagnosis: null })}`.trimEnd(),
  );
}
