import { drainVerdict } from "../../cli/wait/drain-verdict.ts";
import { drainView } from "../../node/core/views/nodes/maintenance.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Command } from "../../state/command.ts";
import { openRollout } from "../../state/jobs/rollout.ts";
import type { Task } from "../../state/tasks/task.ts";
import { Violation } from "./violation.ts";

const PLAN_AGE_MS = 5_000;

/**
 * Checks, while the log is replayed, that a drain would report success only if the
 * services run. It also checks that a task is stopped only for a replacement that was checked.
 */
export class SuccessCheck {
  /** The tasks that a move has stopped while they worked, until their slots work again. */
  readonly #moved: Set<Task> = new Set();
  #retiring: readonly Task[] = [];
  /** When a report last found each task not working. */
  readonly #idleAtMs: Map<string, number> = new Map();

  /** Call this before each entry. */
  applying(state: ClusterState, command: Command): void {
    for (const { task: id } of command.kind === "task-reports" ? command.reports : []) {
      const task = state.tasks.get(id);
      if (task !== undefined && !works(task)) this.#idleAtMs.set(id, state.timeMs);
    }
    const actions = command.kind === "plan" ? command.actions : [];
    this.#retiring = actions
      .flatMap((action) => (action.kind === "retire" ? (state.tasks.get(action.task) ?? []) : []))
      .filter(works);
  }

  /** Call this after each entry. */
  applied(state: ClusterState, index: number): void {
    for (const task of this.#retiring) {
      const job = state.jobs.get(task.job);
      if (job === undefined || state.tasks.get(task.id)?.hasTurn !== true) continue;
      const slot = state.tasksOfSlot(task.job, task.service, task.slot);
      const isChecked = slot.some(
        (each) => each.isCheck === true && each.state === "complete" && each.previous === task.id,
      );
      // The plan may be older than the report that the task works, so it had nothing to lose.
      const sinceMs = Math.max(task.startedAtMs ?? 0, this.#idleAtMs.get(task.id) ?? 0);
      const isSettled = sinceMs + PLAN_AGE_MS < state.timeMs && task.attempts === 1;
      // A task that goes on in its container needs nothing that a check could find missing.
      if (
        !isChecked &&
        !task.keepsContainer &&
        isSettled &&
        task.spec.image !== null &&
        task.healthy === null
      )
        throw new Violation("checked before stop", `${task.id} stops at ${index}`);
      if (task.moving !== undefined && openRollout(job, task.service) === null)
        this.#moved.add(task);
    }
    for (const task of this.#moved) this.#checkDrain(state, task, index);
  }

  #checkDrain(state: ClusterState, task: Task, index: number): void {
    const job = state.jobs.get(task.job);
    const service = job?.spec.services.find(({ name }) => name === task.service);
    const current = state.tasksOfSlot(task.job, task.service, task.slot).at(-1);
    const isAsked =
      job?.stopped.includes(task.service) === false &&
      task.slot <= (service?.replicas ?? 0) &&
      task.version >= (job.serviceVersions[task.service] ?? Infinity);
    if (!isAsked || current === undefined || works(current) || current.state === "complete") {
      this.#moved.delete(task);
      return;
    }
    const node = task.node === null ? undefined : state.nodes.get(task.node);
    if (node?.availability !== "draining" || node.emptyByMs !== undefined) return;
    if (drainVerdict(drainView(state, node)).kind !== "done") return;
    const text = `the drain of ${node.id} succeeds at ${index}, but nothing replaces ${task.id}`;
    throw new Violation("success means that it works", text);
  }
}

function runs({ state, desired, healthy, pause }: Task): boolean {
  return state === "running" && desired === "running" && healthy !== false && pause === null;
}

function works(task: Task): boolean {
  return runs(task) && task.trial === undefined;
}
