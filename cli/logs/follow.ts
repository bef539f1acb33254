import type { TaskView } from "../../contract/tasks.ts";
import { ERRORS, OrchError } from "../../lib/errors.ts";
import { isOver } from "../boundary.ts";
import type { Client } from "../client/client.ts";
import { ResumePoint } from "../output/log-merge.ts";
import type { Target } from "../target.ts";
import { ChangeWatch } from "../wait/change-watch.ts";
import { type Missing, orMissing, type Selection, type TaskLine, taskLines } from "./lines.ts";
import { tasksOf } from "./tasks.ts";

/** After a change, `--follow` waits this long for further changes before it looks for new tasks. */
const GATHER_MS = 1_000;

/** How far the output of each task has been read, by the id of the task. */
export type Begun = Map<
  string,
  { readonly task: TaskView; readonly from: Selection; readonly resume: ResumePoint }
>;

interface Reader {
  /** A later call with the same map continues the output. */
  readonly begun: Begun;
  /** Is called for each task, and several calls run at once. */
  readonly take: (lines: AsyncIterable<TaskLine>) => Promise<void>;
  readonly onMissing: (missing: Missing) => void;
  /** Following ends when this aborts. If it is null, following ends with the last task. */
  readonly until: AbortSignal | null;
}

/**
 * Passes on lines as they arrive, including those of tasks that start later. Looks for new tasks
 * after each event about the job, and every few seconds.
 */
export async function followLogs(
  client: Client,
  target: Target,
  first: readonly TaskView[],
  selection: Selection,
  { begun, take, onMissing, until }: Reader,
): Promise<void> {
  const abort = new AbortController();
  const signal = until === null ? abort.signal : AbortSignal.any([abort.signal, until]);
  const linesOf = (task: TaskView, selected: Selection): Promise<void> => {
    const { from, resume } = begun.get(task.id) ?? { from: selected, resume: new ResumePoint() };
    begun.set(task.id, { task, from, resume });
    return take(orMissing(taskLines(client, task, from, resume, signal), task, onMissing));
  };
  const [only] = first;
  if (target.kind === "job-or-task" && only?.id === target.name) return linesOf(only, selection);
  const job = target.kind === "job-or-task" ? target.name : target.job;
  const changes = new ChangeWatch(client, {
    concerns: (event) => event.job === job,
    gatherMs: GATHER_MS,
    signal,
  });
  const open = new Set<string>();
  // The output of a task can end before the task does, if the task's node could not be reached for
  // a while. If `start` is called again for such a task, it continues the output.
  const start = (task: TaskView, selected: Selection): void => {
    if (open.has(task.id) || signal.aborted) return;
    open.add(task.id);
    void linesOf(task, selected).finally(() => {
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
      if (until === null && open.size === 0 && tasks.every((task) => isOver(task))) return;
    }
  } finally {
    abort.abort();
  }
}
