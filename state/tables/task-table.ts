import { ChangeLog, type ChangeReader } from "../../lib/change-log.ts";
import { type Allocation, NodeAllocation, NOTHING_ALLOCATED } from "../jobs/allocation.ts";
import { DraftMap, type WritableMap } from "../collections/draft-map.ts";
import type { NodeId, TaskId } from "../ids.ts";
import { GpuMix } from "../services/gpu-mix.ts";
import { IndexedMap, type Rows, type WritableRows } from "../collections/indexed-map.ts";
import { claimOf } from "../jobs/priority.ts";
import { isTerminal, type Task, type TaskState } from "../tasks/task.ts";

/** All tasks, with an index for each kind of look-up. So no look-up has to go through all tasks. */
export class TaskTable {
  readonly gpuMix: GpuMix = new GpuMix();
  /** The order differs between nodes. */
  readonly pending: Map<TaskId, Task> = new Map();
  #tasks: WritableRows<TaskId, Task> = new IndexedMap();
  /** The nodes whose allocations may have changed. */
  readonly allocationChanges: ChangeLog<NodeId> = new ChangeLog(10_000);
  #jobs: WritableMap<string, JobTasks> = new Map();
  #nodes: WritableMap<NodeId, NodeTasks> = new Map();
  /** The table of which this one is a draft. They share the entries that have not changed. */
  #base: TaskTable | null = null;
  readonly #counts = new Map<TaskState, number>();

  get all(): Rows<TaskId, Task> {
    return this.#tasks;
  }

  /** Makes this empty table a draft of another one. See `DraftMap`. */
  copyFrom(other: TaskTable): void {
    this.#base = other;
    this.#tasks = other.#tasks.draft();
    this.#jobs = new DraftMap(other.#jobs);
    this.#nodes = new DraftMap(other.#nodes);
    this.gpuMix.copyFrom(other.gpuMix);
    for (const [id, task] of other.pending) this.pending.set(id, task);
    for (const [state, count] of other.#counts) this.#counts.set(state, count);
  }

  /** How many tasks are in this state. */
  count(state: TaskState): number {
    return this.#counts.get(state) ?? 0;
  }

  /** The tasks of a job in the order of their creation. */
  ofJob(job: string): readonly Task[] {
    return [...(this.#jobs.get(job)?.tasks.values() ?? [])];
  }

  /**
   * The tasks of a job by service and slot number. The last task of a slot is the current one. The
   * tasks of a slot are in the order of their creation, except that a reinstated task comes after
   * its replacement, and a successor comes before the current task until it has passed its trial.
   */
  services(job: string): ReadonlyMap<string, ReadonlyMap<number, readonly Task[]>> {
    return this.#jobs.get(job)?.services ?? NO_SERVICES;
  }

  ofSlot(job: string, service: string, slot: number): readonly Task[] {
    return this.services(job).get(service)?.get(slot) ?? [];
  }

  /** The tasks of a node in the order of their creation, including tasks that have ended. */
  ofNode(node: NodeId): readonly Task[] {
    const entry = this.#nodes.get(node);
    if (entry === undefined) return [];
    entry.sorted ??= [...entry.tasks.values()].toSorted((a, b) => compareCreation(a.id, b.id));
    return entry.sorted;
  }

  /** The tasks of a node that have changed in this process, or were removed. */
  changesOn(node: NodeId): ChangeReader<TaskId> {
    return this.#nodes.get(node)?.changes ?? NO_CHANGES;
  }

  allocated(node: NodeId): Allocation {
    return this.#nodes.get(node)?.allocation ?? NOTHING_ALLOCATED;
  }

  /**
   * The slots in the order in which `services` returns them. This order does not follow from the
   * tasks, because the first task of a slot may have been forgotten.
   */
  slotOrder(): readonly ServiceSlots[] {
    return [...this.#jobs].flatMap(([job, { services }]) =>
      [...services].map(([service, slots]) => ({ job, service, slots: [...slots.keys()] })),
    );
  }

  /**
   * For each node, the port that was last chosen from its port range. Sorted by node id, without
   * nodes that have no such port yet.
   */
  portCursors(): readonly PortCursor[] {
    const cursors: PortCursor[] = [];
    for (const [node, { allocation }] of this.#nodes) {
      if (allocation.portCursor !== 0) cursors.push({ node, port: allocation.portCursor });
    }
    return cursors.toSorted((a, b) => (a.node < b.node ? -1 : 1));
  }

  /** Whether a slot that `restoreSlots` added still has no task. */
  hasEmptySlot(): boolean {
    for (const { services } of this.#jobs.values()) {
      for (const slots of services.values()) {
        for (const tasks of slots.values()) if (tasks.length === 0) return true;
      }
    }
    return false;
  }

  /**
   * Adds empty slots after the existing slots of the service. The caller must then add their tasks.
   */
  restoreSlots(job: string, service: string, numbers: readonly number[]): void {
    const { services } = this.#ownJob(job);
    const slots = getOrCreate(services, service, newSlots);
    for (const number of numbers) slots.set(number, []);
  }

  /**
   * Adds a task, or replaces its earlier record. The node of a task is set once and never changes.
   */
  put(task: Task): void {
    const old = this.#tasks.get(task.id);
    this.#tasks.set(task.id, task);
    if (old?.state === "pending") this.#countPending(old, -1);
    if (task.state === "pending") this.#countPending(task, 1);
    this.#recount(old?.state ?? null, task.state);
    const job = this.#ownJob(task.job);
    job.tasks.set(task.id, task);
    const slots = getOrCreate(job.services, task.service, newSlots);
    const slot = slots.get(task.slot) ?? [];
    const keepsPlace =
      old !== undefined &&
      old.reinstatedIndex === task.reinstatedIndex &&
      old.currentIndex === task.currentIndex;
    slots.set(
      task.slot,
      keepsPlace
        ? slot.map((other) => (other === old ? task : other))
        : inOrder(
            slot.filter((other) => other !== old),
            task,
          ),
    );
    if (task.node === null) return;
    const node = this.#ownNode(task.node);
    this.allocationChanges.add(task.node);
    node.tasks.set(task.id, task);
    node.changes.add(task.id);
    node.sorted = null;
    const held = old !== undefined && occupies(old);
    if (task.devices !== undefined && held !== occupies(task))
      this.gpuMix.count(task.spec, held ? -1 : 1);
    if (held && !occupies(task)) node.allocation.release(old);
    if (!held && occupies(task)) node.allocation.take(task);
  }

  /** Removes the record of a task that has ended. */
  remove(task: Task): void {
    this.#tasks.delete(task.id);
    this.#recount(task.state, null);
    const job = this.#ownJob(task.job);
    job.tasks.delete(task.id);
    if (job.tasks.size === 0) this.#jobs.delete(task.job);
    const slots = getOrCreate(job.services, task.service, newSlots);
    const left = (slots.get(task.slot) ?? []).filter((other) => other !== task);
    if (left.length > 0) slots.set(task.slot, left);
    else slots.delete(task.slot);
    if (slots.size === 0) job.services.delete(task.service);
    if (task.node === null) return;
    const node = this.#ownNode(task.node);
    node.tasks.delete(task.id);
    node.changes.add(task.id);
    node.sorted = null;
  }

  /**
   * Stores which port was last chosen from the node's port range. The next search starts after it.
   */
  movePortCursor(node: NodeId, port: number): void {
    this.#ownNode(node).allocation.portCursor = port;
  }

  /** Returns the entry of a job, which the caller may change. */
  #ownJob(job: string): JobTasks {
    const entry = getOrCreate(this.#jobs, job, newJobTasks);
    if (this.#base === null || entry !== this.#base.#jobs.get(job)) return entry;
    const own = copyJobTasks(entry);
    this.#jobs.set(job, own);
    return own;
  }

  #ownNode(node: NodeId): NodeTasks {
    const entry = getOrCreate(this.#nodes, node, newNodeTasks);
    if (this.#base === null || entry !== this.#base.#nodes.get(node)) return entry;
    const own = draftNodeTasks(entry);
    this.#nodes.set(node, own);
    return own;
  }

  #countPending(task: Task, sign: 1 | -1): void {
    if (sign === 1) this.pending.set(task.id, task);
    else this.pending.delete(task.id);
    const claim = claimOf(task);
    if (claim === undefined) return;
    this.allocationChanges.add(claim.node);
    this.#ownNode(claim.node).allocation.claim(task, sign);
  }

  #recount(before: TaskState | null, after: TaskState | null): void {
    if (before !== null) this.#counts.set(before, this.count(before) - 1);
    if (after !== null) this.#counts.set(after, this.count(after) + 1);
  }
}

/** The slots of a service that have tasks, in the order in which they got their first task. */
export interface ServiceSlots {
  readonly job: string;
  readonly service: string;
  readonly slots: readonly number[];
}

export interface PortCursor {
  readonly node: NodeId;
  readonly port: number;
}

interface JobTasks {
  readonly tasks: Map<TaskId, Task>;
  readonly services: Map<string, Map<number, readonly Task[]>>;
}

interface NodeTasks {
  readonly tasks: WritableMap<TaskId, Task>;
  readonly changes: ChangeLog<TaskId>;
  readonly allocation: NodeAllocation;
  /** The tasks in the order of their creation. Null if the list must be built again. */
  sorted: readonly Task[] | null;
}

const NO_SERVICES: ReadonlyMap<string, ReadonlyMap<number, readonly Task[]>> = new Map();

/** A reader that has missed more changes of one node looks at all its tasks. */
const KEPT_CHANGES = 200;
const NO_CHANGES: ChangeReader<TaskId> = new ChangeLog(0);

function copyJobTasks({ tasks, services }: JobTasks): JobTasks {
  const copies = [...services].map(([name, slots]) => [name, new Map(slots)] as const);
  return { tasks: new Map(tasks), services: new Map(copies) };
}

function draftNodeTasks({ tasks, allocation }: NodeTasks): NodeTasks {
  return { ...newNodeTasks(), tasks: new DraftMap(tasks), allocation: allocation.draft() };
}

function newJobTasks(): JobTasks {
  return { tasks: new Map(), services: new Map() };
}

function newSlots(): Map<number, readonly Task[]> {
  return new Map();
}

function newNodeTasks(): NodeTasks {
  return {
    tasks: new Map(),
    changes: new ChangeLog(KEPT_CHANGES),
    allocation: new NodeAllocation(),
    sorted: null,
  };
}

/** Returns the value for a key of the map. If there is none, creates it and adds it to the map. */
function getOrCreate<K, V>(map: WritableMap<K, V>, key: K, make: () => V): V {
  let value = map.get(key);
  if (value === undefined) {
    value = make();
    map.set(key, value);
  }
  return value;
}

/**
 * Adds a task to the tasks of its slot, which are in the order of their creation. For a reinstated
 * task, the time of its reinstatement counts instead.
 */
function inOrder(slot: readonly Task[], task: Task): readonly Task[] {
  const at = slot.findLastIndex((other) => placeInSlot(other) <= placeInSlot(task)) + 1;
  return [...slot.slice(0, at), task, ...slot.slice(at)];
}

function placeInSlot(task: Task): number {
  const index = task.reinstatedIndex ?? Number.parseInt(task.id.split("-")[0] ?? "", 36);
  // The half puts a task after a successor that was created by the same entry.
  return task.currentIndex === undefined ? index : Math.max(index, task.currentIndex + 0.5);
}

/** Whether the task takes resources of a node. */
function occupies(task: Task): boolean {
  return task.node !== null && !isTerminal(task.state);
}

/**
 * Compares the creation of two tasks. The result is negative if `a` was created first. An id starts
 * with a log index in base 36, so a longer index is a later one.
 */
export function compareCreation(a: TaskId, b: TaskId): number {
  const [indexA = "", nA = ""] = a.split("-");
  const [indexB = "", nB = ""] = b.split("-");
  return compareDigits(indexA, indexB) || compareDigits(nA, nB);
}

function compareDigits(a: string, b: string): number {
  if (a.length !== b.length) return a.length - b.length;
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
