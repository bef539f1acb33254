import type { TaskView } from "../../../contract/tasks.ts";
import { inBatches } from "../../../io/batches.ts";
import { mergeByTime } from "../../../io/merge.ts";
import { faultOf } from "../../../lib/errors.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { readRange } from "../../time-flags.ts";
import { usageError } from "../../errors.ts";
import { followLogs, Progress } from "../../logs/follow.ts";
import {
  type Missing,
  missingText,
  orFailure,
  type Selection,
  taskReader,
} from "../../logs/lines.ts";
import { OutputSearch, type Remark } from "../../logs/search.ts";
import { tasksOf } from "../../logs/tasks.ts";
import { LogPrinter } from "../../output/log-printer.ts";
import { note, paint } from "../../output/output.ts";
import { findTarget, parseTarget } from "../../target.ts";
import { readStaleWithoutManager } from "../no-manager.ts";

const MAX_GREP = 1_000;
const NEVER = new AbortController().signal;

export interface LogFlags {
  readonly follow?: boolean;
  readonly tail?: string;
  readonly since?: string;
  readonly until?: string;
  readonly grep?: string;
  readonly timestamps?: boolean;
}

/** `orch logs JOB|JOB.SERVICE|SLOT|TASK` */
export async function logs(context: CommandContext, text: string, flags: LogFlags): Promise<void> {
  const { client } = context;
  const selection = readFlags(flags);
  const progress = new Progress();
  const printer = new LogPrinter({ ...context, timestamps: flags.timestamps ?? false });
  const isSearch = (selection.since ?? selection.until ?? selection.grep) !== null;
  // A wrong name is refused before any node is asked.
  parseTarget(text);
  if (!selection.follow) await readStaleWithoutManager(client);
  const target = await findTarget(client, text);
  const current = await tasksOf(client, target, isSearch && !selection.follow).catch(
    async (error: unknown) => {
      // The nodes may still have the output of what the cluster has forgotten.
      if (faultOf(error).code !== "not-found") throw error;
      const search = await OutputSearch.begin(client, text, selection).catch(() => null);
      if (search === null || search.isEmpty) {
        for (const each of search?.remarks() ?? []) if (each.isGap) note(each.text);
        throw error;
      }
      await printSearch(search, printer, null);
      return null;
    },
  );
  if (current === null) return;
  printer.makeRoomFor(current.tasks.map(({ slot }) => slot));
  const search = isSearch ? await OutputSearch.begin(client, text, selection) : null;
  if (search !== null) await printSearch(search, printer, selection.follow ? progress : null);
  if (selection.follow) {
    // The search has shown the tail.
    const tail = search === null || selection.tail === 0 ? selection.tail : null;
    return followLogs(
      client,
      target,
      current,
      { ...selection, tail },
      {
        progress,
        take: (lines) => printer.printAll(lines),
        onMissing: (missing) => remark({ text: missingText(missing), isGap: true }),
        until: null,
      },
    );
  }
  if (search !== null) return;
  await printTasks(client, current.tasks, selection, printer);
}

async function printSearch(
  search: OutputSearch,
  printer: LogPrinter,
  progress: Progress | null,
): Promise<void> {
  printer.makeRoomFor(search.slots);
  await printer.printAll(search.lines(NEVER, progress));
  // Remarks come at the end, because the output can be many pages long.
  for (const each of search.remarks()) remark(each);
}

async function printTasks(
  client: Client,
  tasks: readonly TaskView[],
  selection: Selection,
  printer: LogPrinter,
): Promise<void> {
  const missing: (Missing & { readonly task: TaskView })[] = [];
  const streams = tasks.map((task) => {
    const lines = taskReader(client, task, selection).lines(NEVER);
    return inBatches(
      tasks.length === 1 ? lines : orFailure(lines, (why) => missing.push({ task, why })),
    );
  });
  await printer.printAll(mergeByTime(streams));
  for (const reason of missing) {
    const { id, slot } = reason.task;
    if (!wasReplaced(reason.task, tasks)) remark({ text: missingText(reason), isGap: true });
    else note(`The output of ${slot} (task ${id}) was lost with its node.`);
  }
}

/** Whether another of the tasks has done the work of a lost one. Its output then has the result. */
function wasReplaced({ id, slot, state }: TaskView, tasks: readonly TaskView[]): boolean {
  const isLost = state === "lost" || state === "orphaned";
  return isLost && tasks.some((other) => other.slot === slot && other.id !== id);
}

function remark({ text, isGap }: Remark): void {
  if (!isGap) return note(text);
  note(paint("red", "Error:"), ` ${text}`);
  process.exitCode = 1;
}

function readFlags({ follow = false, tail, grep, ...flags }: LogFlags): Selection {
  if (tail !== undefined && !/^\d{1,6}$/.test(tail))
    throw usageError(`Invalid --tail "${tail}"`, "Give a number of lines, such as 100.");
  if (grep !== undefined && (grep === "" || grep.length > MAX_GREP || grep.includes("\n")))
    throw usageError("Invalid --grep", `Give one line of text, with 1 to ${MAX_GREP} characters.`);
  const { since, until } = readRange(flags);
  if (follow && until !== null)
    throw usageError("--until does not go with --follow", "Leave out one of them.");
  return {
    follow,
    tail: tail === undefined ? null : Number(tail),
    since,
    until,
    grep: grep ?? null,
  };
}
