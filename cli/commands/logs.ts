import { setTimeout as delay } from "node:timers/promises";
import { ERRORS, type Fault, messageOf, OrchError } from "../../lib/errors.ts";
import type { JobView } from "../../contract/jobs.ts";
import type { LogLineView, TaskView } from "../../contract/tasks.ts";
import { tasksOfBatchRuns } from "../output/batch.ts";
import { isOver, parseAnswer } from "../boundary.ts";
import { ChangeWatch } from "../wait/change-watch.ts";
import { type Client, pathOf } from "../client/client.ts";
import type { CommandContext } from "../context.ts";
import { parseSince, type Since } from "../duration.ts";
import { newestOfSlots } from "../wait/job-progress.ts";
import { mergeByTime, ResumePoint, type SourceLine } from "../output/log-merge.ts";
import { LogPrinter } from "../output/log-printer.ts";
import { note, paint } from "../output/output.ts";
import { findTarget, looksLikeTaskId, requireService, type Target } from "../target.ts";
import { bySlot } from "../output/views.ts";
import { usageError } from "../errors.ts";

export interface LogFlags {
  readonly follow?: boolean;
  readonly tail?: string;
  readonly since?: string;
  readonly timestamps?: boolean;
}

interface Selection {
  readonly follow: boolean;
  readonly tail: string | null;
  readonly since: Since | null;
}

/**
 * The most tasks whose output can be merged. Each task needs a stream from the node that answers,
 * and that node allows 128 streams.
 */
const MAX_TASKS = 100;
/** After a change, `--follow` waits this long for further changes before it looks for new tasks. */
const GATHER_MS = 1_000;
const MAX_BROKEN_IN_A_ROW = 5;

/** `orch logs JOB|JOB.SERVICE|SLOT|TASK` */
export async function logs(context: CommandContext, text: string, flags: LogFlags): Promise<void> {
  const { client } = context;
  const selection = readFlags(flags);
  const target = await findTarget(client, text);
  const tasks = await tasksOf(client, target);
  const printer = new LogPrinter({ ...context, timestamps: flags.timestamps ?? false }, tasks);
  if (selection.follow) return follow(client, target, tasks, selection, printer);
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

/** A task whose output could not be read, or only in part. */
interface Missing {
  readonly task: TaskView;
  readonly why: string;
}

/**
 * Yields the lines of a task. If they cannot be read, for example because the node is down, passes
 * the reason to `onMissing` and ends. Throwing would also end the output of the other tasks.
 */
async function* orMissing(
  stream: AsyncGenerator<TaskLine, void>,
  task: TaskView,
  onMissing: (missing: Missing) => void,
): AsyncGenerator<TaskLine, void> {
  try {
    yield* stream;
  } catch (error) {
    onMissing({ task, why: messageOf(error) });
  }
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

/**
 * Returns the target's active tasks, and those that have completed or failed. For a slot that waits
 * for a node, returns its previous task; the output of that task may be on a node that is down. If
 * all tasks have ended, returns the last task of each slot. Of a batch run, returns every task.
 */
async function tasksOf(client: Client, target: Target): Promise<readonly TaskView[]> {
  if (target.kind === "slot") return tasksOfSlot(client, target.slot);
  if (target.kind === "job-or-task") {
    const task = looksLikeTaskId(target.name)
      ? await client.find<TaskView>(pathOf("tasks", target.name))
      : null;
    if (task !== null) return [task];
  }
  const job = target.kind === "service" ? target.job : target.name;
  const query = new URLSearchParams({
    job,
    ...(target.kind === "service" ? { service: target.service } : {}),
  });
  // Without this read, an unknown job would have an empty output instead of an error.
  const view = await client.get<JobView>(pathOf("jobs", job));
  if (target.kind === "service") requireService(view, target.service);
  query.set("all", "true");
  const all = await client.get<readonly TaskView[]>(`/v1/tasks?${query}`);
  const unended = all.filter((task) => !isOver(task));
  const live = unended.filter(({ node }) => node !== null);
  const waiting = new Set(unended.filter(({ node }) => node === null).map(({ slot }) => slot));
  for (const { slot } of live) waiting.delete(slot);
  const last = newestOfSlots(
    all.filter(({ slot, startedAt }) => waiting.has(slot) && startedAt !== null),
  );
  // The output of a migration that has completed or failed belongs to its job, too.
  const wanted = new Set(view.services.map(({ name }) => name));
  const finished = newestOfSlots(all).filter(
    ({ service, state }) => wanted.has(service) && (state === "complete" || state === "failed"),
  );
  const usual = live.length > 0 ? [...live, ...last, ...finished] : newestOfSlots(all);
  const tasks = [...new Set([...tasksOfBatchRuns(view, all), ...usual])].toSorted(bySlot);
  if (tasks.length <= MAX_TASKS) return tasks;
  throw usageError(
    `Job ${job} has ${tasks.length} tasks, but \`orch logs\` can merge at most ${MAX_TASKS}`,
    "Name a service, a slot or a task.",
  );
}

/** Returns the slot's current task, after the other tasks of its batch run. */
async function tasksOfSlot(client: Client, slot: string): Promise<readonly TaskView[]> {
  const current = await client.get<TaskView>(pathOf("tasks", slot));
  if (current.previous === null) return [current];
  const { job, service } = current;
  const query = new URLSearchParams({ job, service, all: "true" });
  const [view, all] = await Promise.all([
    client.get<JobView>(pathOf("jobs", job)),
    client.get<readonly TaskView[]>(`/v1/tasks?${query}`),
  ]);
  const others = tasksOfBatchRuns(view, all).filter(({ id }) => id !== current.id);
  return [...others.filter((task) => task.slot === slot), current];
}

type TaskLine = SourceLine<TaskView>;

/**
 * Yields the lines of a task. If the connection breaks, continues after the last line that arrived.
 * With `follow`, also waits while the task's node cannot be reached, up to the timeout of the
 * client. Throws OrchError with the node's reason if the output cannot be read.
 */
export async function* taskLines(
  client: Client,
  task: TaskView,
  selection: Selection,
  resume: ResumePoint,
  signal: AbortSignal,
): AsyncGenerator<TaskLine, void> {
  let failingSinceMs: number | null = null;
  for (let broken = 0; ;) {
    const query = new URLSearchParams();
    if (selection.follow) query.set("follow", "true");
    const since = resume.since ?? selection.since?.() ?? null;
    if (since !== null) query.set("since", since);
    if (selection.tail !== null && resume.since === null) query.set("tail", selection.tail);
    resume.restart();
    let isOpen = false;
    try {
      const lines = await client.lines(`${pathOf("tasks", task.id, "/logs")}?${query}`, {}, signal);
      isOpen = true;
      for await (const text of lines) {
        if (text === "") continue;
        const line = parseAnswer<LogLineView | { readonly fault: Fault }>(text);
        if ("fault" in line) throw new OrchError(line.fault);
        failingSinceMs = null;
        // A repeated line does not count as progress, because the stream may break after that line
        // on every retry.
        if (!resume.accept(line.time)) continue;
        broken = 0;
        yield { source: task, ...line };
      }
      return;
    } catch (error) {
      if (signal.aborted) return;
      broken += 1;
      const passing = error instanceof OrchError && error.fault.code === "unreachable";
      failingSinceMs ??= performance.now();
      // Without `follow`, do not try again if the stream never opened, because the client has
      // already tried for the whole timeout.
      const isTimeUp = selection.follow
        ? performance.now() - failingSinceMs >= client.timeoutMs
        : !isOpen || broken > MAX_BROKEN_IN_A_ROW;
      if (!passing || isTimeUp) throw error;
      await delay(Math.min(200 * broken, 1_000), undefined, { signal }).catch(() => undefined);
    }
  }
}

/**
 * Prints lines as they arrive, including those of tasks that start later. Looks for new tasks after
 * each event about the job, and every few seconds. Returns when all tasks have ended.
 */
async function follow(
  client: Client,
  target: Target,
  first: readonly TaskView[],
  selection: Selection,
  printer: LogPrinter,
): Promise<void> {
  const abort = new AbortController();
  const linesOf = (task: TaskView, from: Selection, resume: ResumePoint): Promise<void> =>
    printer.printAll(
      orMissing(taskLines(client, task, from, resume, abort.signal), task, noteMissing),
    );
  const [only] = first;
  if (target.kind === "job-or-task" && only?.id === target.name)
    return linesOf(only, selection, new ResumePoint());
  const job = target.kind === "job-or-task" ? target.name : target.job;
  const changes = new ChangeWatch(client, {
    concerns: (event) => event.job === job,
    gatherMs: GATHER_MS,
    signal: abort.signal,
  });
  const begun = new Map<string, { readonly from: Selection; readonly resume: ResumePoint }>();
  const open = new Set<string>();
  // The output of a task can end before the task does, if the task's node could not be reached for
  // a while. If `start` is called again for such a task, it continues the output.
  const start = (task: TaskView, selected: Selection): void => {
    if (open.has(task.id)) return;
    const { from, resume } = begun.get(task.id) ?? { from: selected, resume: new ResumePoint() };
    begun.set(task.id, { from, resume });
    open.add(task.id);
    void linesOf(task, from, resume).finally(() => {
      open.delete(task.id);
      changes.notify();
    });
  };
  for (const task of first) start(task, selection);
  try {
    for (;;) {
      await changes.next();
      const tasks = await tasksOf(client, target).catch((error: unknown) => {
        // Without a manager, the open streams still bring output.
        if (open.size > 0 && error instanceof OrchError && ERRORS[error.fault.code].retryable)
          return null;
        throw error;
      });
      if (tasks === null) continue;
      // --tail applies only to the tasks that exist at the start. A new task shows all its lines.
      for (const task of tasks) if (!isOver(task)) start(task, { ...selection, tail: null });
      if (open.size === 0 && tasks.every((task) => isOver(task))) return;
    }
  } finally {
    abort.abort();
  }
}
