import type { EventView } from "../../contract/cluster.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { ERRORS, OrchError } from "../../lib/errors.ts";
import { Follower } from "../../runtime/output/follower.ts";
import type { OutputReader } from "../../runtime/output/reader.ts";
import type { ResumePoint } from "../../runtime/output/resume-point.ts";
import { isOver } from "../boundary.ts";
import type { Client } from "../client/client.ts";
import type { Target } from "../target.ts";
import { ChangeWatch } from "../wait/change-watch.ts";
import {
  laterSelection,
  type Missing,
  orFailure,
  type Selection,
  type TaskLine,
  taskReader,
} from "./lines.ts";
import { isOfTarget, jobOf, type TargetTasks, tasksOf } from "./tasks.ts";

/** After a change, `--follow` waits this long for further changes before it looks for new tasks. */
const GATHER_MS = 1_000;
/** A task that comes into one of these states has had a container that ran. */
const HAS_RUN: ReadonlySet<string | null> = new Set(["running", "complete", "failed"]);

type Followed = Pick<TaskView, "id" | "slot" | "node"> & { readonly hasStarted: boolean };

function followed({ id, slot, node, startedAt }: TaskView): Followed {
  return { id, slot, node, hasStarted: startedAt !== null };
}

/** How far the output has been read. A later call of `followLogs` with it continues the output. */
export class Progress {
  readonly readers: Map<string, OutputReader<TaskLine>> = new Map();
  /** The last lines that a search has found, by the id of their task. */
  readonly found: Map<string, ResumePoint> = new Map();
  /** The nodes of the tasks that were read. */
  readonly nodes: Set<string | null> = new Set();
  /** The tasks that were read after their start, or had ended before the first look. */
  known: Set<string> | null = null;
  readonly beganMs: number = performance.now();
}

interface Sink {
  readonly progress: Progress;
  /** Is called for each task, and several calls run at once. */
  readonly take: (lines: AsyncIterable<TaskLine>) => Promise<void>;
  readonly onMissing: (missing: Missing) => void;
  /** Following ends when this aborts. If it is null, following ends with the last task. */
  readonly until: AbortSignal | null;
}

/**
 * Passes on lines as they arrive, including those of tasks that start later, however short they
 * are. Looks for new tasks after each event about the job, and every few seconds.
 */
export async function followLogs(
  client: Client,
  target: Target,
  first: TargetTasks,
  selection: Selection,
  { progress, take, onMissing, until }: Sink,
): Promise<void> {
  const abort = new AbortController();
  const signal = until === null ? abort.signal : AbortSignal.any([abort.signal, until]);
  const follower = new Follower(signal, progress.readers);
  const known = (progress.known ??= new Set(first.all.filter(isOver).map(({ id }) => id)));
  /** A task may be gone from the cluster's lists before the next look, but its events name it. */
  const heard = new Map<string, Followed>();
  let changes: ChangeWatch | null = null;
  const read = (task: Followed, tail: number | null): void => {
    const now = { ...laterSelection(selection, performance.now() - progress.beganMs), tail };
    progress.nodes.add(task.node);
    const isOpened = follower.read(
      task.id,
      () => taskReader(client, task, now, progress.found.get(task.id)),
      (lines) =>
        take(orFailure(lines, (why) => onMissing({ task, why }))).finally(() => changes?.notify()),
    );
    // Before its start a task has no output, so the stream may end at once.
    if (isOpened && task.hasStarted) known.add(task.id);
  };
  // --tail applies only to the tasks that exist at the start. A new task shows all its lines.
  for (const task of first.tasks) read(followed(task), selection.tail);
  if (first.isOneTask) return follower.whenIdle();
  const concerns = ({ job, slot, task, node, to }: EventView): boolean => {
    if (task !== null && slot !== null && HAS_RUN.has(to) && isOfTarget(target, slot))
      heard.set(task, { id: task, slot, node, hasStarted: true });
    return job === jobOf(target);
  };
  changes = new ChangeWatch(client, { concerns, gatherMs: GATHER_MS, signal });
  try {
    for (;;) {
      await changes.next();
      const now = await tasksOf(client, target).catch((error: unknown) => {
        // Without a manager, the open streams still bring output.
        if (!follower.isIdle && error instanceof OrchError && ERRORS[error.fault.code].retryable)
          return null;
        throw error;
      });
      if (now === null) continue;
      for (const task of now.all.map(followed)) if (task.hasStarted) heard.set(task.id, task);
      for (const task of heard.values()) {
        if (!known.has(task.id)) read(task, null);
        if (known.has(task.id)) heard.delete(task.id);
      }
      for (const task of now.tasks) if (!isOver(task)) read(followed(task), null);
      if (until === null && follower.isIdle && now.tasks.every((task) => isOver(task))) return;
    }
  } finally {
    abort.abort();
  }
}
