import type { NodeId } from "../ids.ts";
import type { NodeFacts, NodeRecord } from "../nodes/node-record.ts";
import { primariesOf } from "../schemas/services/sidecar.ts";
import type { JobSpec, ServiceSpec } from "../spec.ts";
import type { Reason } from "./reason.ts";
import { isSuccessor, isTerminal, isUp, type Task } from "./task.ts";
import { dataMounts } from "./volume.ts";

/**
 * How long the tasks of a node that must become empty have to move. Without a limit, a replacement
 * that never gets healthy would keep the node for ever. The CLI waits longer than this.
 */
export const EMPTYING_MS = 180_000;

/**
 * How long a machine that shuts down waits for the moves of its tasks. systemd usually gives a unit
 * 90 s to stop, and the other half is for the tasks that stay.
 */
export const HANDOVER_MS = 45_000;

/** The most tasks that one rebalance moves. */
export const MAX_REBALANCE_MOVES = 200;

type UserSettings = Partial<
  Pick<
    NodeRecord,
    "availability" | "emptyByMs" | "declared" | "edit" | "overridden" | "labels" | "datacenter"
  >
>;

/**
 * Returns what users have set for a node, which outlasts its new `facts`. A user's label wins,
 * because a node could otherwise attract tasks that the user keeps away from it.
 */
export function userSettings(old: NodeRecord | undefined, facts: NodeFacts): UserSettings {
  if (old === undefined) return {};
  const { availability, emptyByMs, overridden, edit } = old;
  const kept = {
    ...(edit === undefined ? {} : { edit }),
    ...(availability === undefined ? {} : { availability }),
    ...(emptyByMs === undefined ? {} : { emptyByMs }),
  };
  if (overridden === undefined) return kept;
  const { labels, datacenter } = facts;
  const values = new Map(Object.entries(old.labels));
  const changes = overridden.labelKeys.map((key) => [key, values.get(key) ?? null] as const);
  return {
    ...kept,
    declared: { labels, datacenter },
    overridden,
    labels: withLabels(labels, changes),
    datacenter: overridden.hasDatacenter ? old.datacenter : datacenter,
  };
}

/** Returns the labels after the changes. The value null removes a label. */
export function withLabels(
  labels: NodeFacts["labels"],
  changes: readonly (readonly [string, string | null])[],
): NodeFacts["labels"] {
  const result = new Map(Object.entries(labels));
  for (const [key, value] of changes) {
    if (value === null) result.delete(key);
    else result.set(key, value);
  }
  return Object.fromEntries(result);
}

/** Returns the node without a time by which it must be empty. */
export function withoutDeadline(node: NodeRecord): NodeRecord {
  const { emptyByMs, ...rest } = node;
  return emptyByMs === undefined ? node : rest;
}

/** Whether the task is on trial on another node than the one that its slot has left for it. */
export function isAway({ movedFrom, node, trial }: Task): boolean {
  return movedFrom !== undefined && node !== null && node !== movedFrom && trial !== undefined;
}

/** Whether the slot's task was lost while it moved, and its successor runs. That move goes on. */
export function outlivesNode(slot: readonly Task[]): boolean {
  const current = slot.at(-1);
  if (current?.state !== "lost" || current.moving === undefined) return false;
  return slot.some((task) => isSuccessor(task) && isUp(task) && task.previous === current.id);
}

/** Returns the node on which the slot's next task belongs, because a move from there has failed. */
export function homeOf(slot: readonly Task[]): NodeId | null {
  const last = slot.findLast((task) => task.node !== null);
  const retry = last?.moveFailure?.retry ?? "now";
  if (last === undefined || retry === "now" || !isTerminal(last.state)) return null;
  if (isAway(last)) return retry === "never" ? (last.movedFrom ?? null) : null;
  const wasThere = last.state !== "rejected" && last.hasTurn !== true;
  return last.moving !== undefined && wasThere ? last.node : null;
}

/** Returns the node to which a primary of this sidecar has returned. The sidecar must follow. */
export function homeOfPrimary(
  { options }: ServiceSpec,
  currentOf: (service: string) => Task | undefined,
): NodeId | null {
  const primaries = primariesOf(options).map((name) => currentOf(name));
  return primaries.find((task) => task?.moveFailure !== undefined)?.node ?? null;
}

/** Returns the mark that a task without restarts needs to be replaced when its node is removed. */
export function removalMark({ name }: NodeRecord, task: Task): Reason | null {
  const { type, restart } = task.spec;
  if (type !== "service" || restart.condition !== "none" || isTerminal(task.state)) return null;
  return { code: "moves", cause: "leave", nodeName: name };
}

/** Whether the node is drained, but not by force, and could still start a task. */
export function isGentlyDrained({ availability, emptyByMs, shutdown }: NodeRecord): boolean {
  return availability === "draining" && emptyByMs === undefined && shutdown === undefined;
}

/**
 * Whether a slot with these tasks may get its next task on a drained node, if no other node fits.
 * It may if its last task has ended there or has failed to move from there, because only a drain by
 * force may keep a slot down.
 */
export function mayReturnTo(node: NodeRecord, slot: readonly Task[]): boolean {
  const last = slot.findLast((task) => task.node !== null);
  if (!isGentlyDrained(node) || last === undefined || !isTerminal(last.state)) return false;
  if (last.node !== node.id) return last.movedFrom === node.id;
  const wasForced = last.state === "stopped" && last.moving !== undefined;
  return !wasForced || last.hasTurn === true || last.mustRestart === true;
}

/** Whether a rebalance may move the service's tasks. It never risks data or a pause of others. */
export function mayRebalance(job: JobSpec, service: ServiceSpec): boolean {
  if (service.rebalance === "off" || service.type !== "service") return false;
  if (service.strategy === "pack") return false;
  if (service.partition === "at-most-one" || dataMounts(job.name, service).length > 0) return false;
  if (service.volumes.some(({ kind }) => kind === "anonymous")) return false;
  if (primariesOf(service.options).length > 0) return false;
  return !job.services.some(({ options }) => primariesOf(options).includes(service.name));
}

/** The version of a node's labels and availability. The node's other facts do not change it. */
export function editIndex({ edit, admittedIndex }: NodeRecord): number {
  return Math.max(edit?.index ?? 0, admittedIndex);
}

/** Returns the node with a new `editIndex`. */
export function edited(
  node: NodeRecord,
  { index, timeMs }: { readonly index: number; readonly timeMs: number },
  title: string = node.edit?.title ?? "",
): NodeRecord {
  return { ...node, edit: { index, atMs: timeMs, title }, modifiedIndex: index };
}

/** Whether the task is replaced because it fails its visitors, maybe on the same node. */
export function isSickMove(task: Task | undefined): boolean {
  return task?.moving?.code === "moves" && task.moving.cause === "sick";
}
