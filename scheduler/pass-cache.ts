import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import type { NodeId } from "../state/ids.ts";
import type { Job } from "../state/job.ts";
import { isEmptying, type NodeRecord } from "../state/node-record.ts";
import { openRollout } from "../state/rollout.ts";
import { isGlobal } from "../state/slots.ts";
import { isTerminal, type Task } from "../state/task.ts";
import { couldNotRun } from "./failed-nodes.ts";
import { isUnobserved } from "./replacement-delay.ts";
import { isWaiting } from "./start-order.ts";
import type { BusyNodes } from "./busy-nodes.ts";
import { NodePool } from "./placement/node-pool.ts";

interface Entry {
  job: Job;
  /** The position among the jobs of the state. */
  readonly position: number;
  dueMs: Millis;
}

/**
 * What one pass leaves for the next one, so that it need not look at every task and rank every node
 * again. The cache never changes what a pass plans.
 */
export class PassCache {
  /** The nodes whose Docker engine has stopped answering. */
  lostEngines: ReadonlyMap<NodeId, NodeRecord> = new Map();
  /** Whether any node is down or has lost its engine. */
  hasLosses = false;
  /** The newest job. Null if there is none. */
  newestJob: string | null = null;
  readonly #entries = new Map<string, Entry>();
  /** The jobs that need a look. All others are settled until they, a task or any node changes. */
  readonly #open = new Set<Entry>();
  /** The settled jobs that need a look at their `dueMs`. */
  readonly #timed = new Set<Entry>();
  #current: Entry | null = null;
  #state: ClusterState | null = null;
  #nodeChanges = 0;
  #others = "";
  #seenJobChanges = 0;
  #pool: NodePool | null = null;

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
    for (const entry of this.#timed) {
      if (entry.dueMs <= now) this.#reopen(entry);
      else wakeAtMs = Math.min(wakeAtMs, entry.dueMs);
    }
    this.#current = null;
    const open = [...this.#open];
    for (const entry of open) entry.dueMs = Infinity;
    const { size } = this.#entries;
    const first = (this.#entries.get(last ?? "")?.position ?? -1) + 1;
    const turn = ({ position }: Entry): number => (position < first ? position + size : position);
    return { jobs: open.toSorted((a, b) => turn(a) - turn(b)).map(({ job }) => job), wakeAtMs };
  }

  /** Says that the following calls of `lookAgainAt` and `end` are about this job. */
  begin({ name }: Job): void {
    this.#current = this.#entries.get(name) ?? null;
  }

  /** 0 means the next pass, because the job has got a step or needs room. */
  lookAgainAt(atMs: Millis): void {
    if (this.#current !== null && atMs < this.#current.dueMs) this.#current.dueMs = atMs;
  }

  /** Says that the pass has looked at everything in the job. */
  end(state: ClusterState): void {
    const entry = this.#current;
    this.#current = null;
    if (entry === null || entry.dueMs === 0 || !standsAlone(state, entry.job)) return;
    this.#open.delete(entry);
    if (entry.dueMs !== Infinity) this.#timed.add(entry);
  }

  /** Forgets everything that the changes of the state since the last pass may have made wrong. */
  #follow(state: ClusterState): void {
    const hasSameNodes = state === this.#state && state.nodeChanges === this.#nodeChanges;
    if (!hasSameNodes) this.#readNodes([...state.nodes.values()]);
    const others = `${state.holdReleasedIndex} ${state.dateOffsetMs}`;
    const isSame = hasSameNodes && others === this.#others;
    const changed = isSame ? state.jobChanges.since(this.#seenJobChanges) : null;
    if (changed === null || changed.includes(null)) {
      for (const each of [this.#entries, this.#open, this.#timed]) each.clear();
      this.newestJob = null;
      for (const job of state.jobs.values()) this.#read(job);
    } else for (const name of new Set(changed)) this.#read(state.jobs.get(name ?? ""));
    this.#state = state;
    this.#nodeChanges = state.nodeChanges;
    this.#others = others;
    this.#seenJobChanges = state.jobChanges.count;
  }

  #readNodes(nodes: readonly NodeRecord[]): void {
    const lost = nodes.filter(({ engineLostAtMs }) => engineLostAtMs !== null);
    this.lostEngines = new Map(lost.map((node) => [node.id, node]));
    this.hasLosses = lost.length > 0 || nodes.some(({ liveness }) => liveness === "down");
    this.#pool = null;
  }

  #read(job: Job | undefined): void {
    if (job === undefined) return;
    let entry = this.#entries.get(job.name);
    if (entry === undefined) {
      entry = { job, position: this.#entries.size, dueMs: Infinity };
      this.#entries.set(job.name, entry);
      this.newestJob = job.name;
    }
    entry.job = job;
    this.#reopen(entry);
  }

  #reopen(entry: Entry): void {
    this.#timed.delete(entry);
    this.#open.add(entry);
  }

  /** Returns the nodes as they are in the state. Call it at most once in a pass. */
  pool(state: ClusterState, busy: BusyNodes): NodePool {
    this.#pool?.reset(busy);
    this.#pool ??= new NodePool(state, busy);
    return this.#pool;
  }
}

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
  if (node === undefined || isEmptying(node)) return false;
  return isNewest && task.moving === undefined && !isWaiting(task);
}
