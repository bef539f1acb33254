import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { editIndex } from "../../state/tasks/maintenance.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { hasChangingSlots, isBatch } from "../../state/services/slots.ts";
import { isTerminal, isUp, type Task } from "../../state/tasks/task.ts";
import { awaitsMirrors } from "./switches.ts";

/** How long a leaving node stays after a move has failed, so that its user hears of it. */
const TELL_MS = 5_000;

/** A task that has ended on its node, and whose slot does not run elsewhere yet. */
export interface Departure {
  readonly left: Task;
  /** The slot's current task. It is `left` if there is no replacement yet. */
  readonly current: Task;
}

/** Returns the moves from a node that have stopped their task, and are not over. */
export function departures(state: ClusterState, node: NodeRecord): readonly Departure[] {
  const found = new Map<Task, Departure>();
  for (const left of state.tasksOfNode(node.id)) {
    const wasMoving = left.state === "lost" && left.moving !== undefined;
    const isReplaced = left.hasTurn === true || left.mustRestart === true || wasMoving;
    if (!isReplaced || !isTerminal(left.state) || !isWanted(state, left)) continue;
    const slot = state.tasksOfSlot(left.job, left.service, left.slot);
    const current = slot.at(-1) ?? left;
    if (current.node === node.id && !isTerminal(current.state)) continue;
    // Without `movedFrom`, only the history tells, and it may be about an earlier drain.
    const isRecent = left.startedAtMs !== null && left.modifiedIndex > editIndex(node);
    const isOpen = isRecent && !slot.slice(slot.indexOf(left) + 1).some(hasArrived);
    if (isOpen || current.movedFrom === node.id) found.set(current, { left, current });
  }
  return [...found.values()];
}

/** Whether the slot of the task should have a task that lasts. */
export function isWanted(state: ClusterState, task: Task): boolean {
  const job = state.jobs.get(task.job);
  const service = job?.spec.services.find(({ name }) => name === task.service);
  if (service === undefined || job?.stopped.includes(service.name) === true) return false;
  return !hasChangingSlots(service) && task.slot <= service.replicas;
}

function hasArrived(task: Task): boolean {
  if (task.trial !== undefined) return false;
  const isOver = task.state === "complete" || isBatch(task.spec);
  return task.promotedAtMs !== undefined || isUp(task) || isOver;
}

/**
 * Whether a leaving node should stay for a replacement that is on trial. `orch node leave` often
 * talks to that node, and could not tell the result otherwise. It stays for a switch however long
 * that takes, because it may have the only whole image.
 */
export function awaitsReplacement(state: ClusterState, node: NodeRecord, now: Millis): boolean {
  if (!node.leaving || node.liveness !== "ready") return false;
  if (awaitsMirrors(state, node)) return true;
  if (now >= (node.emptyByMs ?? 0)) return false;
  return departures(state, node).some(({ current }) => {
    const { movedFrom, moveFailure } = current;
    const isTold = moveFailure?.retry === "later" && moveFailure.atMs + TELL_MS <= now;
    return movedFrom === node.id && current.node !== null && !isTold;
  });
}
