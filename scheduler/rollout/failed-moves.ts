import { assert } from "../../lib/assert.ts";
import type { Millis } from "../../lib/millis.ts";
import type { PlanAction } from "../../state/command.ts";
import type { RolloutFailure } from "../../state/jobs/rollout.ts";
import { MAX_MOVE_TRIES } from "../../state/schemas/tasks/move.ts";
import type { Task } from "../../state/tasks/task.ts";
import type { Room } from "./room.ts";
import { failureOf } from "./trial.ts";

/** The wait before a move is tried again after its new task has failed. */
const MOVE_RETRY_MS = 30_000;

interface FailedMove {
  /** The slot's current task. It is `failed` itself if the old task was stopped first. */
  readonly current: Task;
  readonly failed: Task;
  readonly failure: RolloutFailure;
}

/**
 * Returns the step that records a failed move. While the old task runs, other nodes are tried at
 * once. If it was stopped, the slot returns at once, because only its old node is known to work.
 */
export function moveFailed(
  { current, failed, failure: { cause, detail } }: FailedMove,
  room: Room,
  atMs: Millis,
): PlanAction {
  assert(cause !== "canary" && cause !== "not-beside", "a move has no canary");
  const { id: task, node } = failed;
  const nodes = (current.moveFailure?.nodes ?? []).concat(node ?? []).slice(-MAX_MOVE_TRIES);
  const hasMore = nodes.length < MAX_MOVE_TRIES && room.hasUntried(current, nodes);
  const retry = failed === current && room.mayReturn(current) ? "never" : hasMore ? "now" : "later";
  const nodeName = node === null ? "" : room.nameOf(node);
  return {
    kind: "move-failed",
    task,
    failure: {
      task,
      nodeName,
      cause: cause === "answers" ? "deadline" : cause,
      detail,
      atMs,
      nodes,
      retry,
    },
  };
}

/** Returns how the first of these sidecars has failed on the new node of `primary`, or null. */
export function sidecarFailure(
  primary: Task,
  sidecars: readonly Task[],
  isLate: boolean,
  now: Millis,
): RolloutFailure | null {
  for (const task of sidecars) {
    const terms = { service: task.spec, wait: null, mustLast: false };
    const own = task.node === primary.node ? failureOf(task, terms, now) : null;
    if (own === null && !isLate) continue;
    const why = typeof task.message === "string" && task.message !== "" ? `: ${task.message}` : "";
    const detail = `its sidecar ${task.service}${why}`;
    return { slot: primary.slot, cause: own?.cause ?? "deadline", detail };
  }
  return null;
}

/** Returns when the move of a task may begin. `successor`: its last one, which has ended. */
export function moveDueMs({ moveFailure }: Task, successor: Task | undefined): Millis {
  if (moveFailure?.retry === "never") return Infinity;
  const isFree =
    moveFailure?.retry === "now" || (successor?.isCheck && successor.state === "complete");
  const endMs = successor?.finishedAtMs ?? null;
  return isFree === true || endMs === null ? 0 : endMs + MOVE_RETRY_MS;
}
