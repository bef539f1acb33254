import type { DrainTaskView, DrainView } from "../../contract/maintenance.ts";

/** How far a drain has come. The simulator checks that `done` is the truth. */
export type DrainVerdict =
  /** The node is empty, and all tasks that have moved run on their new nodes. */
  | { readonly kind: "done" }
  | { readonly kind: "cancelled" }
  | { readonly kind: "waiting"; readonly next: DrainTaskView }
  /** Nothing more will happen by itself. These tasks stay, or their replacements cannot run. */
  | { readonly kind: "failed"; readonly tasks: readonly DrainTaskView[] };

export function drainVerdict({ availability, tasks }: DrainView): DrainVerdict {
  if (availability !== "draining") return { kind: "cancelled" };
  const stuck = tasks.filter(({ step, hasFailed }) => step === "stays" || hasFailed === true);
  const busy = tasks.filter((task) => task.step !== "last" && !stuck.includes(task));
  const next = busy.find(({ message }) => message !== "") ?? busy[0];
  if (next !== undefined) return { kind: "waiting", next };
  if (stuck.length > 0) return { kind: "failed", tasks: stuck };
  return tasks[0] === undefined ? { kind: "done" } : { kind: "waiting", next: tasks[0] };
}
