import { sum } from "../lib/collections.ts";
import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import type { Command } from "../state/command.ts";
import { datasetsOf } from "../state/data/dataset.ts";
import { awaited, orderId } from "../state/data/orders.ts";
import { wantsCopies } from "../state/data/protection.ts";
import { replacesData, openOperations } from "../state/data/records.ts";
import { isReady } from "../state/data/verdict.ts";
import { type NodeId, taskId, type TaskId } from "../state/ids.ts";
import { nodeOfVolume } from "../state/indexes.ts";
import { leaseMsOf, replacementDelayMs } from "../state/nodes/lease.ts";
import type { ServiceSpec } from "../state/spec.ts";
import { isLive, isUp, type Task } from "../state/tasks/task.ts";
import type { VolumeRecord } from "../state/tasks/volume.ts";
import { dueFor, RECOVERY_RETRY_MS } from "./data/due.ts";
import { dueEmptyStarts } from "./data/empty-starts.ts";
import { automaticStart } from "./data/recovery.ts";
import { nextStep, type StepContext } from "./data/steps.ts";
import { MASS_FAILURE_HOLD_MS, MASS_FAILURE_WINDOW_MS } from "./mass-failure.ts";
import { PassCache } from "./pass-cache.ts";
import { endingOfTask, faultlessReport } from "./preview.ts";
import { type PassOptions, schedule } from "./schedule.ts";
import { mirrorOrders } from "../state/data/mirror-orders.ts";
import { dueMirrorSteps } from "./data/mirrors.ts";

/* The manager does nothing else meanwhile, so the work for one node has limits. */
const MAX_ACTIONS = 2_000;
/** The limit for the nodes and tasks that all passes together look at. */
const MAX_VISITS = 100_000;
/** No wait of the scheduler is longer, except those that a service asks for. */
const LONGEST_WAIT_MS = MASS_FAILURE_HOLD_MS + MASS_FAILURE_WINDOW_MS;

/** A task that the loss ends, on the dead node or elsewhere. */
export interface Casualty {
  readonly task: Task;
  /** The slot for which it has to make room. */
  readonly preemptedBy: string | null;
  /** How long the cluster holds back its replacement. Null if its slot stays empty. */
  readonly waitMs: number | null;
}

export interface NodeLoss {
  /** The copy of the state at the end. */
  readonly after: ClusterState;
  readonly casualties: readonly Casualty[];
  /** Whether a limit has ended the work, so that empty slots may still get tasks. */
  readonly isCut: boolean;
}

type Options = Pick<PassOptions, "busyNodes" | "massFailurePercent"> &
  Pick<StepContext, "describe">;

/**
 * Declares a node down in a copy of the state, and lets the scheduler, the mirrors and the
 * automatic recovery work until nothing more would happen. Tasks start and stop at once, and data
 * is in place at once. Does not change `original`.
 */
export function rehearseLoss(
  original: ClusterState,
  node: NodeId,
  now: Millis,
  options: Options,
): NodeLoss {
  return new Rehearsal(original, node, now, options).run();
}

/** Whether the task runs or is about to. One that waits for a dependency has nothing to stop. */
export function isAtWork(task: Task): boolean {
  return isLive(task) && task.node !== null && task.released !== null;
}

class Rehearsal {
  readonly #original: ClusterState;
  readonly #state: ClusterState;
  readonly #node: NodeId;
  readonly #options: Options;
  readonly #startMs: Millis;
  readonly #casualties = new Map<TaskId, Casualty>();
  #timeMs: Millis;
  #actionsLeft = MAX_ACTIONS;
  #visitsLeft = MAX_VISITS;

  constructor(original: ClusterState, node: NodeId, now: Millis, options: Options) {
    this.#original = original;
    this.#state = original.copy();
    this.#node = node;
    this.#options = options;
    this.#startMs = now;
    this.#timeMs = now;
  }

  run(): NodeLoss {
    const [state, node] = [this.#state, this.#node];
    for (const task of this.#original.tasksOfNode(node).filter(isAtWork))
      this.#casualties.set(task.id, { task, preemptedBy: null, waitMs: null });
    this.#apply({ kind: "node-liveness", node, liveness: "down", stillRunning: [], reason: "" });
    const cache = PassCache.assumingSettled(state, this.#jobs());
    for (const { task } of this.#empty()) this.#failOver(task);
    const recoveriesMs = this.#recoveryTimes();
    const askedMs = this.#empty().reduce((most, { task }) => Math.max(most, this.#asked(task)), 0);
    const endMs = Math.max(this.#startMs + askedMs, ...recoveriesMs) + LONGEST_WAIT_MS;
    const end = (isCut: boolean): NodeLoss => ({
      after: state,
      casualties: [...this.#casualties.values()],
      isCut,
    });
    while (this.#empty().length > 0) {
      if (this.#actionsLeft <= 0 || this.#visitsLeft <= 0) return end(true);
      const before = state.hash();
      this.#promoteMirrors();
      this.#recover();
      const wakeAtMs = this.#schedule(cache);
      this.#work();
      if (state.hash() !== before) continue;
      const timesMs = [wakeAtMs ?? Infinity, ...recoveriesMs];
      this.#timeMs = Math.min(...timesMs.filter((atMs) => atMs > this.#timeMs));
      if (this.#timeMs > endMs) break;
    }
    return end(false);
  }

  #empty(): readonly Casualty[] {
    return [...this.#casualties.values()].filter(({ waitMs }) => waitMs === null);
  }

  #jobs(): readonly string[] {
    return [...new Set(this.#empty().map(({ task }) => task.job))];
  }

  /** The longest wait that the task's service may ask for. */
  #asked(task: Task): number {
    const afterMs = this.#serviceOf(task)?.replaceAfterMs ?? 0;
    return Math.max(afterMs, replacementDelayMs(task.spec.stopGraceMs, leaseMsOf([task])));
  }

  #serviceOf({ job, service }: Task): ServiceSpec | undefined {
    return this.#state.jobs.get(job)?.spec.services.find(({ name }) => name === service);
  }

  /** The program of a replicated service is trusted to choose another active replica. */
  #failOver({ job, service, isActive }: Task): void {
    const tasks = isActive ? this.#state.tasksOfJob(job) : [];
    const heir = tasks.find((task) => task.service === service && isUp(task));
    if (heir === undefined || heir.node === null) return;
    const report = { ...faultlessReport(heir, "running", this.#timeMs), attempts: heir.attempts };
    this.#apply({
      kind: "task-reports",
      node: heir.node,
      reports: [{ ...report, isActive: true }],
    });
  }

  #copied(): readonly VolumeRecord[] {
    return this.#state.volumes
      .where(nodeOfVolume, this.#node)
      .filter((record) => record.isUsed && wantsCopies(this.#state, record));
  }

  #recoveryTimes(): readonly Millis[] {
    const ofReplicas = this.#empty().flatMap(({ task }) => {
      const afterMs = this.#serviceOf(task)?.startsEmptyAfterMs;
      return afterMs === undefined ? [] : this.#state.timeMs + afterMs;
    });
    const ofCopies = [...datasetsOf(this.#state, this.#copied())].flatMap(([, dataset]) => {
      const startMs = automaticStart(this.#state, dataset);
      // If the node of the best copy refuses, the second try takes the next one.
      return typeof startMs === "string" ? [] : [startMs, startMs + RECOVERY_RETRY_MS];
    });
    return [...ofReplicas, ...ofCopies];
  }

  #apply(command: Command): void {
    const envelope = { command, timeMs: this.#timeMs, key: null, since: null };
    const { events } = this.#state.apply(this.#state.lastIndex + 1, envelope);
    for (const { task: id, message } of events) {
      if (id === null || typeof message === "string") continue;
      if (message.code !== "preempted" && message.code !== "primary-changed") continue;
      const task = this.#original.tasks.get(taskId(id));
      const preemptedBy = message.code === "preempted" ? message.by : null;
      if (task !== undefined && isAtWork(task) && !this.#casualties.has(task.id))
        this.#casualties.set(task.id, { task, preemptedBy, waitMs: null });
    }
  }

  /** Lets the mirrors of the node take over, and mount their images. */
  #promoteMirrors(): void {
    const state = this.#state;
    const steps = [...dueMirrorSteps(state, this.#timeMs)];
    for (const command of steps) {
      const { owner, mirror = null } = state.mirrorSets.get(command.set) ?? {};
      if (command.step.kind !== "promote" || owner !== this.#node || mirror === null) continue;
      this.#apply(command);
      const { node } = mirror;
      for (const { id, operation } of mirrorOrders(state, node))
        if (operation === command.set)
          this.#apply({ kind: "data-result", node, order: id, result: { mirror: "mounted" } });
    }
  }

  /** Begins the recoveries that are due, and takes each operation of the node as far as it goes. */
  #recover(): void {
    const [state, now, { describe }] = [this.#state, this.#timeMs, this.#options];
    for (const request of dueFor(state, this.#copied(), now)) this.#apply(request);
    const replicas = this.#empty().filter(
      ({ task }) => this.#serviceOf(task)?.startsEmptyAfterMs !== undefined,
    );
    const jobs = state.jobs.inOrder(new Set(replicas.map(({ task }) => task.job)));
    for (const command of dueEmptyStarts(state, now, { jobs })) this.#apply(command);
    this.#visitsLeft -= replicas.length * state.nodes.size;
    for (let before = ""; before !== state.hash() && this.#visitsLeft > 0;) {
      before = state.hash();
      for (const operation of openOperations(state, this.#node)) {
        this.#visitsLeft -= state.nodes.size;
        const step = nextStep({ state, now, manager: this.#node, describe }, operation);
        if (step.kind !== "wait") this.#apply(step);
        else if (replacesData(operation))
          for (const node of awaited(operation).filter((each) => isReady(state, each)))
            this.#apply({ kind: "data-result", node, order: orderId(operation), result: {} });
      }
    }
  }

  /** Returns when the next pass is due. */
  #schedule(cache: PassCache): Millis | null {
    const state = this.#state;
    const sizes = this.#jobs().map((job) => state.tasksOfJob(job).length);
    this.#visitsLeft -= state.nodes.size + state.pendingTasks.size + sum(sizes);
    const options: PassOptions = {
      ...this.#options,
      lostSince: () => this.#startMs,
      isSeenRunning: () => true,
      lastJob: null,
    };
    const { actions, wakeAtMs } = schedule(state, this.#timeMs, this.#actionsLeft, options, cache);
    this.#actionsLeft -= actions.length;
    if (actions.length > 0) this.#apply({ kind: "plan", actions });
    return wakeAtMs;
  }

  /** Does what faultless workers would do, and notes the slots that have a task again. */
  #work(): void {
    const state = this.#state;
    const others = ({ task: { id, job, service, slot } }: Casualty): readonly Task[] =>
      state.tasksOfSlot(job, service, slot).filter((task) => task.id !== id);
    const starting = this.#empty()
      .flatMap(others)
      .filter((task) => isLive(task) && task.state === "assigned" && task.released !== null);
    for (const task of new Set([...state.tasks.where(endingOfTask, "ending"), ...starting])) {
      if (task.node === null || !isReady(state, task.node)) continue;
      const next = task.desired === "stopped" ? "stopped" : task.isCheck ? "complete" : "running";
      const reports = [faultlessReport(task, next, this.#timeMs)];
      this.#apply({ kind: "task-reports", node: task.node, reports });
    }
    const waitMs = this.#timeMs - this.#startMs;
    for (const casualty of this.#empty())
      if (others(casualty).some(isUp))
        this.#casualties.set(casualty.task.id, { ...casualty, waitMs });
  }
}
