import type { LogLineView, TaskView } from "../../contract/tasks.ts";
import { pause } from "../../io/waits.ts";
import { type Fault, messageOf, OrchError } from "../../lib/errors.ts";
import { parseAnswer } from "../boundary.ts";
import { type Client, pathOf } from "../client/client.ts";
import type { Since } from "../duration.ts";
import type { ResumePoint, SourceLine } from "../output/log-merge.ts";

const MAX_BROKEN_IN_A_ROW = 5;

export interface Selection {
  readonly follow: boolean;
  readonly tail: string | null;
  readonly since: Since | null;
}

export type TaskLine = SourceLine<TaskView>;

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
      await pause(Math.min(200 * broken, 1_000), signal);
    }
  }
}

/** A task whose output could not be read, or only in part. */
export interface Missing {
  readonly task: TaskView;
  readonly why: string;
}

/**
 * Yields the lines of a task. If they cannot be read, for example because the node is down, passes
 * the reason to `onMissing` and ends. Throwing would also end the output of the other tasks.
 */
export async function* orMissing(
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
