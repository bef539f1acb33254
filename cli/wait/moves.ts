import { fault, OrchError } from "../../lib/errors.ts";
import { ChangeWatch } from "./change-watch.ts";
import type { CommandContext } from "../context.ts";
import { Progress } from "../output/progress.ts";

export const WAIT_MS = 300_000;
/** Many tasks change at the same time, so one read after this pause is enough for all of them. */
const GATHER_MS = 250;

/**
 * Calls `read` after each change in the cluster, and shows the text of `progress`, until that is
 * null. Returns the last answer. Throws OrchError `unknown` with `lateHint` after the timeout.
 */
export async function waitForMoves<View>(
  { client, json, quiet, timeoutMs }: CommandContext,
  read: () => Promise<View>,
  progress: (view: View) => string | null,
  lateHint: string,
): Promise<View> {
  const limitMs = timeoutMs ?? WAIT_MS;
  const deadlineMs = performance.now() + limitMs;
  const lines = new Progress({ json, quiet });
  const changes = new ChangeWatch(client, {
    concerns: ({ type }) => type === "task" || type === "node",
    gatherMs: GATHER_MS,
    signal: null,
  });
  let shown = "";
  try {
    for (;;) {
      const view = await read();
      const text = progress(view);
      if (text === null) return view;
      if (lines.isLive) lines.set({ key: "moving", text });
      else if (text !== shown) lines.note(text);
      shown = text;
      const leftMs = deadlineMs - performance.now();
      if (leftMs <= 0) {
        const message = `The tasks have not moved after ${Math.round(limitMs / 1_000)} s (${text})`;
        throw new OrchError(fault("unknown", message, lateHint));
      }
      await changes.next(leftMs);
    }
  } finally {
    changes.stop();
    lines.close();
  }
}

export function taskCount({ length }: readonly unknown[]): string {
  return length === 1 ? "1 task" : `${length} tasks`;
}
