import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Moment } from "../../../lib/moment.ts";
import type { LogLine } from "../../../runtime/engine.ts";
import { nodeId } from "../../../state/ids.ts";
import type { TaskView } from "../../../contract/tasks.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { LocalOutput } from "./local-output.ts";

export type LoggedTask = Pick<TaskView, "id" | "node" | "state" | "startedAt" | "message">;

export interface TaskLogOptions {
  readonly follow: boolean;
  readonly tail: number | null;
  readonly since: Moment | null;
}

/** Yields the output of a task, read from the node that runs it. */
export type TaskLogs = (
  task: LoggedTask,
  options: TaskLogOptions,
  signal: AbortSignal,
) => AsyncIterable<LogLine>;

export const momentSchema = z.object({ kind: z.enum(["ago", "at"]), ms: z.number() }).nullable();
export const logOptionsSchema = z.object({
  follow: z.boolean(),
  tail: z.number().nullable(),
  since: momentSchema,
}) satisfies z.ZodType<TaskLogOptions>;
export const logLineSchema = z.object({
  stream: z.enum(["stdout", "stderr"]),
  timeMs: z.number(),
  text: z.string(),
}) satisfies z.ZodType<LogLine>;

const LOGS = {
  schema: z.object({ kind: z.literal("logs"), task: z.string(), options: logOptionsSchema }),
  answer: logLineSchema,
  relayed: ({ task }: { task: string }) => `The output of ${task}`,
} as const;

export function taskLogs(peers: Peers, here: Pick<LocalOutput, "read">): TaskLogs {
  const read = peers.stream(LOGS, ({ task, options }, { signal }) =>
    here.read(task, { ...options, signal }),
  );
  return async function* (task, options, signal) {
    if (task.node === null) return;
    if (hasNeverStarted(task)) {
      const why = task.message === "" ? "" : `: ${task.message}`;
      const message = `Task ${task.id} never started, so it has no output${why}`;
      throw new OrchError(fault("not-found", message, "", { task: task.id }));
    }
    yield* task.node === peers.self
      ? here.read(task.id, { ...options, signal })
      : read(nodeId(task.node), { kind: "logs", task: task.id, options }, signal);
  };
}

/** Whether a task ended without ever starting. Such a task has no output. */
function hasNeverStarted({ state, startedAt }: LoggedTask): boolean {
  return startedAt === null && (state === "rejected" || state === "stopped");
}
