import type { TaskView } from "../../../contract/tasks.ts";
import type { CommandContext } from "../../context.ts";
import { parseSince, type Since } from "../../duration.ts";
import { usageError } from "../../errors.ts";
import { followLogs } from "../../logs/follow.ts";
import { type Missing, orMissing, type Selection, taskLines } from "../../logs/lines.ts";
import { tasksOf } from "../../logs/tasks.ts";
import { mergeByTime, ResumePoint } from "../../output/log-merge.ts";
import { LogPrinter } from "../../output/log-printer.ts";
import { note, paint } from "../../output/output.ts";
import { findTarget } from "../../target.ts";

export interface LogFlags {
  readonly follow?: boolean;
  readonly tail?: string;
  readonly since?: string;
  readonly timestamps?: boolean;
}

/** `orch logs JOB|JOB.SERVICE|SLOT|TASK` */
export async function logs(context: CommandContext, text: string, flags: LogFlags): Promise<void> {
  const { client } = context;
  const selection = readFlags(flags);
  const target = await findTarget(client, text);
  const tasks = await tasksOf(client, target);
  const printer = new LogPrinter({ ...context, timestamps: flags.timestamps ?? false }, tasks);
  if (selection.follow)
    return followLogs(client, target, tasks, selection, {
      begun: new Map(),
      take: (lines) => printer.printAll(lines),
      onMissing: noteMissing,
      until: null,
    });
  const { signal } = new AbortController();
  const single = tasks.length === 1;
  const missing: Missing[] = [];
  const streams = tasks.map((task) => {
    const stream = taskLines(client, task, selection, new ResumePoint(), signal);
    return single ? stream : orMissing(stream, task, (reason) => missing.push(reason));
  });
  await printer.printAll(mergeByTime(streams));
  // Report missing output at the end, because the output can be many pages long.
  for (const reason of missing) {
    const { id, slot } = reason.task;
    if (!wasReplaced(reason.task, tasks)) noteMissing(reason);
    else note(`The output of ${slot} (task ${id}) was lost with its node.`);
  }
}

/** Whether another of the tasks has done the work of a lost one. Its output then has the result. */
function wasReplaced({ id, slot, state }: TaskView, tasks: readonly TaskView[]): boolean {
  const isLost = state === "lost" || state === "orphaned";
  return isLost && tasks.some((other) => other.slot === slot && other.id !== id);
}

function noteMissing({ task, why }: Missing): void {
  note(paint("red", "Error:"), ` The output of ${task.slot} (task ${task.id}) is missing: ${why}`);
  process.exitCode = 1;
}

function readFlags(flags: LogFlags): Selection {
  if (flags.tail !== undefined && !/^\d{1,6}$/.test(flags.tail)) {
    throw usageError(`Invalid --tail "${flags.tail}"`, "Give a number of lines, such as 100.");
  }
  return { follow: flags.follow ?? false, tail: flags.tail ?? null, since: readSince(flags.since) };
}

function readSince(text: string | undefined): Since | null {
  if (text === undefined) return null;
  const since = parseSince(text);
  if (since !== null) return since;
  throw usageError(
    `Invalid --since "${text}"`,
    "Give a duration (10m) or a time (2026-01-31T12:00:00Z).",
  );
}
