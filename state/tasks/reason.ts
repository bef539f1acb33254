import type { DataOf } from "../schemas/data-of.ts";
import type { decisionSchema, tieSchema } from "../schemas/tasks/decision.ts";
import type { exclusionSchema, messageSchema, reasonSchema } from "../schemas/tasks/reason.ts";

/**
 * Why the scheduler placed, stopped or did not place a task. schemas/tasks/reason.ts explains each
 * reason.
 */
export type Reason = DataOf<typeof reasonSchema>;
export type Exclusion = DataOf<typeof exclusionSchema>;
/** The message of a task or an event: a reason from the scheduler, or a text. */
export type TaskMessage = DataOf<typeof messageSchema>;
export type Decision = DataOf<typeof decisionSchema>;
export type Tie = DataOf<typeof tieSchema>;

/** Whether the task is pending because the only node on which it may run cannot take it. */
export function waitsForItsNode(
  message: TaskMessage,
): message is Extract<Reason, { readonly code: "data-elsewhere" | "tied" }> {
  return typeof message !== "string" && ["data-elsewhere", "tied"].includes(message.code);
}
