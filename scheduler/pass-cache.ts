import { present } from "../lib/assert.ts";
import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import { same } from "../state/equal.ts";
import type { NodeId } from "../state/ids.ts";
import type { Job } from "../state/jobs/job.ts";
import { isEmptying, type NodeRecord } from "../state/nodes/node-record.ts";
import { openRollout } from "../state/jobs/rollout.ts";
import { isGlobal } from "../state/services/slots.ts";
import { isTerminal, type Task } from "../state/tasks/task.ts";
import { couldNotRun } from "./failed-nodes.ts";
import { isUnobserved } from "./replacement-delay.ts";
import { isWaiting } from "./start-order.ts";
import type { BusyNodes } from "./busy-nodes.ts";
import { NodePool } from "./placement/node-pool.ts";
import { byService, type JobIndex } from "../state/jobs/service-index.ts";

interface Entry {
  readonly job: string;
  dueMs: Millis;
}

/**
 * What one pass leaves for the next one, so that it need not look at every task and rank every node
 * again. Unless it comes from `assumingSettled`, the cache never changes what a pass plans.
 */
export class PassCache {
  /** The nodes whose Docker engine has stopped answering. */
  lostEngines: ReadonlyMap<NodeId, NodeRecord> = new Map();
  /** Whether any node is down or has lost its engine. */
  hasLosses = false;
  /**
   * The jobs that need a look. All others are settled until they, one of their tasks or the node of
   * such a task changes. A global service depends on all nodes.
   */
  readonly #open = new Map<string, Entry>();
  /** The settled jobs that need a look at their `dueMs`. */
  readonly #timed = new Map<string, Entry>();
  #current: Entry | null = null;
  #state: ClusterState | null = null;
  #nodes: ReadonlyMap<NodeId, NodeRecord> = new Map();
  #nodeChanges = 0;
  #others = "";
  #seenJobChanges = 0;
  #pool: NodePool | null = null;

  /** Returns a cache whose passes look only at these jobs, and at those that change from now on. */
  static assumingSettled(state: ClusterState, except: Iterable<string>): PassCache {
    const cache = new PassCache();
    cache.#readNodes(state);
    cache.#remember(state);
    for (const job of except) cache.reopen(job);
    return cache;
  }

  /**
   * Begins a pass. Returns the jobs that it must look at, in their order, but rotated to begin with
   * the job after `last`. `wakeAtMs` is the time at which the first of the others needs a look.
   */
  unsettled(
    state: ClusterState,
    last: string | null,
    now: Millis,
  ): { readonly jobs: readonly Job[]; readonly wakeAtMs: Millis } {
    this.#follow(state);
    let wakeAtMs = Infinity;
    for (const { job, dueMs } of this.#timed.values()) {
      if (dueMs <= now) this.reopen(job);
      else wakeAtMs = Math.min(wakeAtMs, dueMs);
    }
    this.#current = null;
    for (const entry of this.#open.values()) {
      entry.dueMs = Infinity;
      if (!state.jobs.has(entry.job)) this.#open.delete(entry.job);
    }
    const sorted = state.jobs.inOrder(new Set(this.#open.keys()).add(last ?? ""));
    const first = sorted.findIndex(({ name }) => name === last) + 1;
    const turns = [...sorted.slice(first), ...sorted.slice(0, first)];
    return { jobs: turns.filter(({ name }) => this.#open.has(name)), wakeAtMs };
  }

  /** Says that the following calls of `lookAgainAt` and `end` are about this job. */
  begin({ name }: Job): void {
    this.#current = this.#open.get(name) ?? null;
  }

  /** 0 means the next pass, because the job has got a step or needs room. */
  lookAgainAt(atMs: Millis): void {
    if (this.#current !== null && atMs < this.#current.dueMs) this.#current.dueMs = atMs;
  }

  /** Says that the pass has looked at everything in the job. */
  end(state: ClusterState): void {
    const entry = this.#current;
    this.#current = null;
    if (entry === null || entry.dueMs === 0) return;
    if (!standsAlone(state, present(state.jobs.get(entry.job), "the job exists"))) return;
    this.#open.delete(entry.job);
    if (entry.dueMs !== Infinity) this.#timed.set(entry.job, entry);
  }

  /** Forgets everything that the changes of the state since the last pass may have made wrong. */
  #follow(state: ClusterState): void {
    const isSame = state === this.#state && othersOf(state) === this.#others;
    const changed = isSame ? state.jobChanges.since(this.#seenJobChanges) : null;
    for (const job of changed ?? state.jobs.keys()) this.reopen(job);
    if (state !== this.#state || state.nodeChanges !== this.#nodeChanges) {
      if (changed !== null) this.#followNodes(state);
      this.#readNodes(state);
    }
    if (changed === null) this.#timed.clear();
    this.#remember(state);
  }

  #followNodes(state: ClusterState): void {
    const changed = [...new Set([...this.#nodes.keys(), ...state.nodes.keys()])].filter(
      (node) => !isAlike(this.#nodes.get(node), state.nodes.get(node)),
    );
    if (changed.length === 0) return;
    for (const node of changed) for (const { job } of state.tasksOfNode(node)) this.reopen(job);
    for (const { name } of state.jobs.where(globalOfJob, "global")) this.reopen(name);
    const hasBooted = (node: NodeId): boolean =>
      this.#nodes.get(node)?.spreadFromMs !== state.nodes.get(node)?.spreadFromMs;
    if (changed.some(hasBooted)) for (const job of state.jobs.keys()) this.reopen(job);
    // Their times may depend on the mass-failure hold.
    for (const job of this.#timed.keys()) this.reopen(job);
  }

  #remember(state: ClusterState): void {
    this.#state = state;
    this.#nodeChanges = state.nodeChanges;
    this.#others = othersOf(state);
    this.#seenJobChanges = state.jobChanges.count;
  }

  #readNodes(state: ClusterState): void {
    this.#nodes = new Map(state.nodes);
    const nodes = [...state.nodes.values()];
    const lost = nodes.filter(({ engineLostAtMs }) => engineLostAtMs !== null);
    this.lostEngines = new Map(lost.map((node) => [node.id, node]));
    this.hasLosses = lost.length > 0 || nodes.some(({ liveness }) => liveness === "down");
    this.#pool = null;
  }

  /** Makes the next pass look at this job. */
  reopen(job: string): void {
    this.#timed.delete(job);
    if (!this.#open.has(job)) this.#open.set(job, { job, dueMs: Infinity });
  }

  /** Returns the nodes as they are in the state. Call it at most once in a pass. */
  pool(state: ClusterState, busy: BusyNodes): NodePool {
    this.#pool?.reset(busy);
    this.#pool ??= new NodePool(state, busy);
    return this.#pool;
  }
}

/** A node's volumes change with each new one, and matter only to a task that needs a node. */
export function isAlike(a: NodeRecord | undefined, b: NodeRecord | undefined): boolean {
  const ignored = {
    volumes: null,
    ignoredVolumes: null,
    outdatedVolumes: null,
    modifiedIndex: null,
  };
  return a === b || same({ ...a, ...ignored }, { ...b, ...ignored });
}

function othersOf({ holdReleasedIndex, dateOffsetMs }: ClusterState): string {
  return `${holdReleasedIndex} ${dateOffsetMs}`;
}

export const globalOfJob: JobIndex = byService((service) => (isGlobal(service) ? ["global"] : []));

/**
 * Whether the job's next step follows from the job, its tasks and the nodes alone. Otherwise it may
 * depend on other jobs, on sessions or on a timetable, whose changes the cache does not follow.
 */
function standsAlone(state: ClusterState, job: Job): boolean {
  for (const service of job.spec.services) {
    if (service.schedule !== undefined || service.rebalance === "auto") return false;
    if (openRollout(job, service.name) !== null) return false;
    if (isGlobal(service) && [...state.nodes.values()].some(isEmptying)) return false;
  }
  for (const slots of state.slotsOfJob(job.name).values()) {
    for (const tasks of slots.values())
      if (!tasks.every((task) => isAtRest(state, task, task === tasks.at(-1)))) return false;
  }
  return true;
}

function isAtRest(state: ClusterState, task: Task, isNewest: boolean): boolean {
  if (isTerminal(task.state))
    return !couldNotRun(task) && !(isUnobserved(task) && task.spec.partition === "at-most-one");
  const node = task.node === null ? undefined : state.nodes.get(task.node);
  if (node === undefined || isEmptying(node) || node.shutdown !== undefined) return false;
  return isNewest && task.moving === undefined && !isWaiting(task);
}
