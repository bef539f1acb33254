import { plainRows, type TableDescriptor } from "../collections/table.ts";
import type { NodeId } from "../ids.ts";
import { takeOverSchema } from "../schemas/data/take-over.ts";
import type { DataOrder, DataState, TakeOver } from "./records.ts";

/*
 * A take-over turns a project of Docker Compose into a job. See decision 0137.
 *
 *   prepare → stop → snapshot → start → done
 *      └────────┴───────┴─────────┴───→ undo → resume → failed
 *
 * The job gets tasks only from `start` on, when Compose's containers have stopped. These run again
 * only in `resume`, when the job's tasks have ended. In `done`, the node removes them.
 */

export const TAKE_OVERS: TableDescriptor<string, TakeOver> = {
  name: "takeOvers",
  keyOf: ({ job }) => job,
  format: plainRows<TakeOver>(takeOverSchema),
  hashedText: ({ job, phase }) => `${job} ${phase}`,
};

function hasEnded({ phase }: TakeOver): boolean {
  return phase === "done" || phase === "failed";
}

export function openTakeOvers({ takeOvers }: DataState): readonly TakeOver[] {
  return takeOvers.size === 0 ? [] : [...takeOvers.values()].filter((each) => !hasEnded(each));
}

/** Also has those that have succeeded, but whose node must still remove Compose's containers. */
export function busyTakeOvers({ takeOvers }: DataState): readonly TakeOver[] {
  if (takeOvers.size === 0) return [];
  return [...takeOvers.values()].filter((each) => !hasEnded(each) || each.isRemovalDue);
}

export function openTakeOver({ takeOvers }: DataState, job: string): TakeOver | undefined {
  const found = takeOvers.get(job);
  return found === undefined || hasEnded(found) ? undefined : found;
}

/** Whether the job may get no task, because its data is not its own yet, or no longer. */
export function awaitsCompose(state: DataState, job: string): boolean {
  return (openTakeOver(state, job)?.phase ?? "start") !== "start";
}

export function composeOrderId({ job, phase, startedAtMs }: TakeOver): string {
  return `take-over ${startedAtMs} ${job} ${phase}`;
}

export function composeOrders(state: DataState, node: NodeId): readonly DataOrder[] {
  return busyTakeOvers(state).flatMap((each): DataOrder | [] => {
    const { job, containers, anonymous, startedAtMs, phase } = each;
    const action = phase === "stop" || phase === "resume" ? phase : phase === "done" && "remove";
    if (each.node !== node || action === false) return [];
    const order = { id: composeOrderId(each), operation: "take-over", parts: [] };
    return { ...order, kind: "compose", action, job, containers, anonymous, startedAtMs };
  });
}
