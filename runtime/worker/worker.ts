import { present } from "../../lib/assert.ts";
import type { Millis } from "../../lib/millis.ts";
import type { TaskId } from "../../state/ids.ts";
import { IndexedMap } from "../../state/collections/indexed-map.ts";
import type { TaskReport } from "../../state/tasks/task.ts";
import { isTerminal } from "../../state/tasks/task.ts";
import type { ContainerStatus, EngineStep, OtherContainer, StepOutcome } from "../engine.ts";
import { BootWait } from "./boot.ts";
import { StartPlaces } from "./start-places.ts";
import { type LeasedTask, type LeaseGuard, WorkerLease } from "./lease.ts";
import { beginProbe, endProbe, holdsStop, probeAtMs } from "./probes.ts";
import { type Assignment, withChange, type WorkerCheckpoint } from "./checkpoint.ts";
import { type Drainable, drainable } from "./drain.ts";
import type { WorkerTask } from "./task.ts";
import { onListedAsCreated, onNotListed, onStatus } from "./observation.ts";
import {
  applyAssignment,
  markForRemoval,
  completePreparation,
  completeStop,
  beginStep,
  endStep,
  resume,
} from "./steps.ts";
import { endBackOff, goalOf, newTask, nextStep, sentReport } from "./task.ts";
import { refuseSecondStart } from "./one-start.ts";
import { heldUntilMs, toolStartMs } from "./outside-stop.ts";
import { isPredecessor, mustWait } from "./predecessors.ts";
import { imagesFirst, onPullProgress } from "./pulls.ts";
import { withoutCode } from "../../state/tasks/report-code.ts";
import { beginTest, endTest, testAtMs } from "./active.ts";
import { Timers } from "./timers.ts";
import { judgeStart, reportCutOff } from "./first-start.ts";

const UNCHECKED = "nobody has seen its container since its node started";

/** A whole checkpoint follows after this many changes for each task. It lets go of the changes. */
const CHANGES_PER_TASK = 4;

/** What the node must do after it has called a method of the worker. */
export interface WorkerOutput {
  /** Steps for the engine. The node answers each with one call of `stepDone`. */
  readonly steps: readonly EngineStep[];
  /**
   * Reports that have changed since the last call. The session repeats them until the manager
   * acknowledges them.
   */
  readonly reports: readonly TaskReport[];
  /**
   * The tasks that the watchdog must end when the node's lease expires, and the time when it
   * expires. Null if neither has changed.
   */
  readonly lease: LeaseGuard | null;
  /** The state that the node must write to disk. Null if it has not changed. */
  readonly checkpoint: WorkerCheckpoint | null;
  /** When `tick` must be called at the latest. Null if it need not be called. */
  readonly wakeAtMs: Millis | null;
}

/**
 * Runs a node's tasks on its engine. From assignments and the engine's answers it derives engine
 * steps and reports. It restarts tasks by itself, even without a manager.
 *
 * The reports:
 * - `running` with a `pause` is a task between two attempts. The message says why its container
 *   does not run, and when it restarts. There is no separate state for this, because a task cannot
 *   return to an earlier state.
 * - `running` without a `pause` but with `healthy: false` is a task whose health check has not
 *   passed yet, or has failed. If it has failed, the worker restarts the container.
 * - `attempts` counts all starts, including those that the engine refused. `startedAtMs` belongs to
 *   the latest attempt, and `exitCode` to the last exit. `finishedAtMs` is set when the task has
 *   ended.
 * - A terminal state is final, until a user's start resumes the task.
 *   Only the exit code may still be added to a `stopped` report, because
 *   the engine may report it after it has answered the stop.
 *
 * When the node's process restarts, the count of restarts in a row starts again from zero, and so
 * does the back-off.
 */
export class Worker {
  /** The tasks in the order in which they were assigned. They are started in the same order. */
  readonly #tasks = new IndexedMap<TaskId, WorkerTask>();
  /** The tasks that are not at rest. Each call looks only at these, and at those that it names. */
  readonly #active = new Set<TaskId>();
  /** When each task's next probe is due. It is at rest until then. */
  readonly #probes = new Timers();
  #listed = false;
  /**
   * Whether a full set of assignments has arrived since this process started. Containers without an
   * assignment are removed only then.
   */
  #hasFullSet = false;
  /** Whether reports were sent before the containers were listed. They must be sent again. */
  #hasSentUnchecked = false;
  /** The tasks whose part of the checkpoint has changed. */
  readonly #unsaved = new Set<TaskId>();
  /** The last checkpoint, and how many more changes may follow before the next whole one. */
  #saved: { readonly checkpoint: WorkerCheckpoint; readonly changesLeft: number } | null = null;
  readonly #lease: WorkerLease;
  readonly #boot: BootWait;

  /**
   * `memory` is the checkpoint from the node's disk, or null on a new node. `leaseUntilMs` is when
   * the lease of an earlier process expires, or 0 if it had none.
   */
  constructor(options: {
    readonly memory: WorkerCheckpoint | null;
    readonly leaseUntilMs: Millis;
    readonly restartLeases?: readonly LeasedTask[];
  }) {
    this.#lease = new WorkerLease(options.leaseUntilMs);
    for (const { task, untilMs } of options.restartLeases ?? [])
      this.#lease.extend([task], untilMs);
    const reports = new Map(options.memory?.reports.map((report) => [report.task, report]));
    for (const assignment of options.memory?.assignments ?? []) {
      const remembered = reports.get(assignment.task) ?? null;
      this.#add(newTask(assignment.task, assignment, remembered));
    }
    this.#boot = new BootWait(this.#tasks.values());
    for (const { task: id, graceMs } of options.memory?.ending ?? []) {
      // The process that was stopping this task is gone. `lastLeaseMs: 0` means that the task's
      // lease has expired, so the watchdog ends the task immediately.
      const task = {
        ...newTask(id, null, null),
        leased: true,
        graceMs,
        pendingRemoval: true,
        lastLeaseMs: 0,
      };
      this.#add(task);
    }
  }

  /**
   * Takes the list of all containers, at the start and whenever the engine has reconnected. The
   * worker takes no steps before the first list. It adopts containers that are already running.
   * Those that ended while the node was down are restarted, and this does not count as a failed
   * attempt.
   *
   * A list may be older than a step that ended within the last 10 s, so it does not override the
   * result of that step. If an event was lost in that time, only the next list corrects the error.
   *
   * `leftovers`: see `inherit`.
   */
  listed(
    statuses: readonly ContainerStatus[],
    now: Millis,
    leftovers: readonly OtherContainer[] = [],
  ): WorkerOutput {
    this.#lease.apply(this.#activeTasks(), now);
    const first = !this.#listed;
    this.#listed = true;
    const there = new Set<TaskId>(leftovers.map(({ status }) => status.task));
    for (const leftover of leftovers) this.#inherit(leftover);
    for (const status of statuses) {
      if (status.state === "gone") continue;
      there.add(status.task);
      const known = this.#tasks.get(status.task);
      const task = known ?? this.#unassigned(status.task);
      if (status.state === "created") onListedAsCreated(task, now);
      else onStatus(task, status, first || known === undefined, now);
    }
    for (const task of this.#tasks.values()) {
      this.#active.add(task.id);
      if (!there.has(task.id)) onNotListed(task, first, now);
      if (first && this.#hasSentUnchecked) task.changed = true;
      // The engine answers again, so steps that waited for it can continue.
      if (task.retries > 0) endBackOff(task);
    }
    return this.#settle(now);
  }

  /**
   * Takes assignments. If `full` is true, they are all assignments of this node, and all other
   * tasks are removed. A repeated assignment changes nothing, and a stop cannot be revoked.
   * Containers without an assignment are only removed after the first full set.
   */
  assign(
    change: {
      readonly full: boolean;
      readonly upsert: readonly Assignment[];
      readonly remove: readonly TaskId[];
    },
    now: Millis,
  ): WorkerOutput {
    this.#lease.apply(this.#activeTasks(), now);
    for (const assignment of change.upsert) {
      if (change.full) this.#rewind(assignment);
      this.#upsert(assignment, now);
    }
    const named = change.full ? new Set(change.upsert.map((assignment) => assignment.task)) : null;
    if (change.full) this.#hasFullSet = true;
    const remove =
      named === null ? change.remove : [...this.#tasks.keys()].filter((task) => !named.has(task));
    for (const id of remove) {
      const task = this.#wake(id);
      if (task === undefined || task.pendingRemoval) continue;
      if (task.assignment !== null) this.#unsaved.add(id);
      markForRemoval(task);
    }
    return this.#settle(now);
  }

  /**
   * Takes containers that other nodes created and that no node owns any longer. They are stopped
   * and removed.
   */
  inherit(leftovers: readonly OtherContainer[], now: Millis): WorkerOutput {
    for (const leftover of leftovers) this.#inherit(leftover);
    return this.#settle(now);
  }

  /** Takes an event from the engine about one container. */
  observed(status: ContainerStatus, now: Millis): WorkerOutput {
    this.#lease.apply(this.#activeTasks(), now);
    let task = this.#wake(status.task);
    if (task === undefined && (status.state === "running" || status.state === "exited")) {
      task = this.#unassigned(status.task);
    }
    if (task !== undefined) onStatus(task, status, false, now);
    return this.#settle(now);
  }

  /** Takes the engine's answer to a step. */
  stepDone(id: TaskId, step: EngineStep["kind"], outcome: StepOutcome, now: Millis): WorkerOutput {
    this.#lease.apply(this.#activeTasks(), now);
    if (step === "probe" || step === "test") {
      const asked = this.#wake(id);
      if (asked !== undefined && step === "probe") endProbe(asked, outcome);
      else if (asked !== undefined) endTest(asked, outcome, now);
      return this.#settle(now);
    }
    const task = present(
      this.#wake(id),
      `a step of task ${id} ended, which this worker does not have`,
    );
    endStep(task, step, outcome, now);
    return this.#settle(now);
  }

  /** Takes the progress of the pull for which a task waits. */
  pulling(id: TaskId, text: string, now: Millis): WorkerOutput {
    const task = this.#wake(id);
    if (task !== undefined) onPullProgress(task, text, now);
    return this.#settle(now);
  }

  /** Whether the task is assigned and was not told to stop. */
  wants(id: TaskId): boolean {
    return this.#tasks.get(id)?.assignment?.desired === "running";
  }

  /** Returns the task's container while its stop may wait for open requests, and otherwise null. */
  drainable(id: TaskId, isShutdown = false): Drainable | null {
    const task = this.#tasks.get(id);
    return task === undefined ? null : drainable(task, isShutdown);
  }

  /** Takes back a start that had to wait. Returns null if the goal and the lease still allow it. */
  withdrawStart(id: TaskId, now: Millis): WorkerOutput | null {
    const task = present(this.#wake(id), "a task with a step is kept");
    if (goalOf(task) === "run" && this.#lease.mayStart(task, now)) return null;
    task.step = null;
    return this.#settle(now);
  }

  /** Starts the steps whose waiting time is over. */
  tick(now: Millis): WorkerOutput {
    return this.#settle(now);
  }

  /** Called when the node's lease is renewed until `untilMs`, or only that of `restartTasks`. */
  lease(untilMs: Millis, now: Millis, restartTasks?: readonly TaskId[]): WorkerOutput {
    if (restartTasks === undefined) {
      this.#lease.renew(untilMs);
      this.#boot.end();
    } else this.#lease.extend(restartTasks, untilMs);
    return this.#settle(now);
  }

  /** Whether any assigned task needs a lease. */
  get needsLease(): boolean {
    if (this.#boot.needsLease) return true;
    return this.#activeTasks().some(({ leased, assignment }) => leased && assignment !== null);
  }

  /** Whether a task that was already started is not running now because the lease has expired. */
  get lacksLease(): boolean {
    const all = this.#activeTasks();
    return all.some((task) => task.lacksLease && task.isStoppedByLease && task.report.attempts > 0);
  }

  /** Whether the containers were listed since this process started. */
  get isListed(): boolean {
    return this.#listed;
  }

  /**
   * The newest report of every assigned task. The worker sends them when a new session begins. If
   * the containers were never listed, no task counts as healthy, because the reports are those of
   * an earlier process.
   */
  reports(): readonly TaskReport[] {
    const reports = this.#assigned().map(sentReport);
    if (this.#listed) return reports;
    this.#hasSentUnchecked = true;
    return reports.map((report) =>
      report.state === "running"
        ? { ...withoutCode(report), healthy: false, pause: "unseen", message: UNCHECKED }
        : report,
    );
  }

  get assignments(): readonly Assignment[] {
    return this.#assigned().flatMap((task) => task.assignment ?? []);
  }

  /**
   * Whether a manager has sent this process all its assignments. Until then, tasks may run that the
   * disk does not name, for example after `orch node rejoin`.
   */
  get hasFullSet(): boolean {
    return this.#hasFullSet;
  }

  /** The assignments of the tasks that have not ended, or whose container still runs. */
  get unfinished(): readonly Assignment[] {
    return this.#assigned()
      .filter((task) => !isTerminal(task.report.state) || task.container === "running")
      .flatMap((task) => task.assignment ?? []);
  }

  /** How many assigned tasks have not ended. */
  live(): number {
    return this.#assigned().filter((task) => !isTerminal(task.report.state)).length;
  }

  /** How many containers run, with or without an assignment. */
  running(): number {
    return [...this.#tasks.values()].filter((task) => task.container === "running").length;
  }

  /**
   * How many tasks keep running when this process ends. Leased tasks do not count, because the
   * lease watchdog ends them.
   */
  outliving(): number {
    return this.#assigned().filter((task) => task.container === "running" && !task.leased).length;
  }

  /** Whether the worker has no containers left, as far as the engines have listed them. */
  get isIdle(): boolean {
    return this.#listed && this.#tasks.size === 0;
  }

  #add(task: WorkerTask): void {
    this.#tasks.set(task.id, task);
    this.#active.add(task.id);
  }

  /** Returns a task that the caller may change. */
  #wake(id: TaskId): WorkerTask | undefined {
    if (this.#tasks.has(id)) this.#active.add(id);
    return this.#tasks.get(id);
  }

  #activeTasks(): readonly WorkerTask[] {
    return this.#tasks.inOrder(this.#active);
  }

  #assigned(): WorkerTask[] {
    return [...this.#tasks.values()].filter((task) => task.assignment !== null);
  }

  #unassigned(id: TaskId): WorkerTask {
    const task = newTask(id, null, null);
    if (this.#hasFullSet) markForRemoval(task);
    this.#add(task);
    return task;
  }

  #inherit({ status, stopGraceMs }: OtherContainer): void {
    if (status.state === "gone" || this.#tasks.has(status.task)) return;
    const task = newTask(status.task, null, null);
    task.container = status.state;
    task.graceMs = stopGraceMs;
    task.isLeftover = true;
    markForRemoval(task);
    this.#add(task);
  }

  /** A recovered cluster may have lost a resumption, and would then ignore the task's reports. */
  #rewind({ task: id, resumptions }: Assignment): void {
    const task = this.#wake(id);
    if (!task?.assignment || (task.assignment.resumptions ?? 0) <= (resumptions ?? 0)) return;
    task.assignment = { ...task.assignment, resumptions };
    task.changed = true;
  }

  #upsert(assignment: Assignment, now: Millis): void {
    const task = this.#wake(assignment.task);
    const current = task?.assignment ?? null;
    const resumptions = (assignment.resumptions ?? 0) - (current?.resumptions ?? 0);
    if (resumptions < 0) return;
    if (task !== undefined && current !== null && resumptions > 0) {
      this.#unsaved.add(task.id);
      return resume(task, assignment);
    }
    const released = Math.max(current?.released ?? -1, assignment.released ?? -1);
    const { progressDeadlineMs } = assignment;
    const isDeadlineNews = progressDeadlineMs !== current?.progressDeadlineMs;
    if (current !== null) {
      const isNews =
        current.desired !== assignment.desired ||
        current.restart.condition !== assignment.restart.condition ||
        released > (current.released ?? -1);
      const isProbeNews = assignment.probe === "once" || assignment.probe !== current.probe;
      if (!(isNews || isProbeNews || isDeadlineNews) || current.desired === "stopped") return;
    }
    this.#unsaved.add(assignment.task);
    // A task keeps its first assignment, because its container was created from it. A later one may
    // differ, for example if the node was renamed or the manager runs another version.
    const kept =
      current === null
        ? assignment
        : {
            ...current,
            desired: assignment.desired,
            restart: assignment.restart,
            released: released === -1 ? null : released,
            ...((current.probe ?? assignment.probe) && { probe: assignment.probe }),
            ...(isDeadlineNews && { progressDeadlineMs }),
          };
    if (task === undefined) this.#add(newTask(kept.task, kept, null));
    else applyAssignment(task, kept, now);
  }

  /** Starts the steps that are due, and returns what has changed. */
  #settle(now: Millis): WorkerOutput {
    const steps: EngineStep[] = [];
    const starts: WorkerTask[] = [];
    const creates: WorkerTask[] = [];
    for (const id of this.#probes.takeDue(now)) this.#wake(id);
    const active = this.#activeTasks();
    this.#lease.apply(active, now);
    let wakeAtMs = this.#lease.endsAtMs(active);
    // After a restart of the engine, every task asks for this.
    let toolMs: Millis | undefined;
    const findTool = (): Millis => (toolMs ??= toolStartMs(this.#tasks.values()));
    for (const task of this.#listed ? active : []) {
      wakeAtMs = earlier(wakeAtMs, judgeStart(task, now));
      reportCutOff(task);
      if ((probeAtMs(task) ?? Infinity) <= now) steps.push(beginProbe(task, now));
      steps.push(...beginTest(task, now));
      wakeAtMs = earlier(wakeAtMs, testAtMs(task, now));
      const bootMs = this.#boot.heldUntilMs(task, now);
      if (task.step !== null || holdsStop(task)) continue;
      refuseSecondStart(task, now);
      const kind = nextStep(task);
      const isDue = kind === "start" || kind === "create";
      const heldMs = isDue ? (bootMs ?? heldUntilMs(task, findTool, now)) : null;
      if (kind === null) {
        this.#finish(task, now);
      } else if (heldMs !== null) {
        wakeAtMs = earlier(wakeAtMs, heldMs);
      } else if (isWaiting(task, now)) {
        wakeAtMs = earlier(wakeAtMs, task.waitUntilMs);
      } else if (kind === "start") {
        // If too little of the lease is left, the task waits until the lease is renewed.
        if (this.#lease.mayStart(task, now)) starts.push(task);
      } else if (kind === "create") {
        creates.push(task);
      } else {
        steps.push(beginStep(task, kind, now));
      }
    }
    const left = active.filter(({ id }) => this.#tasks.has(id));
    const places = new StartPlaces(left);
    const predecessors = starts.length + creates.length > 0 ? left.filter(isPredecessor) : [];
    for (const task of starts) {
      if (mustWait(task, "start", predecessors)) continue;
      if (places.take(task.job, "start")) steps.push(beginStep(task, "start", now));
    }
    for (const task of imagesFirst(creates)) {
      if (mustWait(task, "create", predecessors)) continue;
      if (places.take(task.job, "create")) steps.push(beginStep(task, "create", now));
    }
    const lease = this.#lease.changed(left);
    const reports = this.#changedReports(left);
    for (const task of this.#listed ? active : []) {
      this.#probes.set(task.id, probeAtMs(task));
      if (isAtRest(task, now)) this.#active.delete(task.id);
    }
    wakeAtMs = earlier(wakeAtMs, this.#probes.nextAtMs);
    return { steps, lease, reports, checkpoint: this.#changedCheckpoint(), wakeAtMs };
  }

  /**
   * Called when a task has reached its goal. Reports it as stopped, or forgets it if it has no
   * assignment and no container.
   */
  #finish(task: WorkerTask, now: Millis): void {
    const goal = goalOf(task);
    if (goal === "stop") completeStop(task, now);
    if (goal === "prepare") completePreparation(task);
    const forgotten = task.assignment === null && task.container === "absent" && !task.mayLinger;
    if (!forgotten) return;
    this.#tasks.delete(task.id);
    this.#active.delete(task.id);
    if (task.leased) this.#unsaved.add(task.id);
  }

  #changedReports(tasks: readonly WorkerTask[]): TaskReport[] {
    const reports: TaskReport[] = [];
    for (const task of tasks) {
      if (!task.changed) continue;
      task.changed = false;
      if (task.assignment === null) continue;
      reports.push(sentReport(task));
      this.#unsaved.add(task.id);
    }
    return reports;
  }

  #changedCheckpoint(): WorkerCheckpoint | null {
    if (this.#unsaved.size === 0) return null;
    const ending = this.#activeTasks()
      .filter(({ leased, assignment }) => leased && assignment === null)
      .map(({ id, graceMs }) => ({ task: id, graceMs }));
    const saved = this.#saved?.changesLeft === 0 ? null : this.#saved;
    const tasks = saved === null ? [...this.#tasks.values()] : this.#tasks.inOrder(this.#unsaved);
    const assignments = tasks.flatMap(({ assignment }) => assignment ?? []);
    const reports = tasks.flatMap(({ assignment, report }) => (assignment === null ? [] : report));
    const removed = [...this.#unsaved].filter((id) => !this.#tasks.get(id)?.assignment);
    const part = { assignments, reports, ending };
    this.#unsaved.clear();
    this.#saved =
      saved === null
        ? { checkpoint: part, changesLeft: CHANGES_PER_TASK * tasks.length }
        : {
            checkpoint: withChange(saved.checkpoint, { ...part, removed }),
            changesLeft: saved.changesLeft - 1,
          };
    return this.#saved.checkpoint;
  }
}

/** Whether only its probe, or a call that names it, can change the task. A lease needs neither. */
function isAtRest(task: WorkerTask, now: Millis): boolean {
  const isWatched = (testAtMs(task, now) ?? task.slowStart) !== null;
  const needsStep = task.step !== null || nextStep(task) !== null || isWatched || task.owesCutOff;
  return !needsStep && !task.leased && !task.lacksLease && !isPredecessor(task);
}

function earlier(aMs: Millis | null, bMs: Millis | null): Millis | null {
  return aMs === null || bMs === null ? (aMs ?? bMs) : Math.min(aMs, bMs);
}

function isWaiting(task: WorkerTask, now: Millis): boolean {
  if (task.waitUntilMs === null || task.waitUntilMs <= now) return false;
  task.waitUntilMs = Math.min(task.waitUntilMs, now + task.waitMs);
  return true;
}
