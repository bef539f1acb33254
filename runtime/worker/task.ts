import { assert } from "../../lib/assert.ts";
import type { Millis } from "../../lib/millis.ts";
import { plain } from "../../lib/plain.ts";
import type { TaskId } from "../../state/ids.ts";
import type { TaskReport, TaskState } from "../../state/tasks/task.ts";
import { MAX_MESSAGE_CHARACTERS, TRANSITIONS, isTerminal } from "../../state/tasks/task.ts";
import type { ContainerSpec, ContainerStatus, EngineStep } from "../engine.ts";
import type { Assignment } from "./checkpoint.ts";
import { reportCode, withoutCode } from "../../state/tasks/report-code.ts";
import { UNFINISHED_START } from "../../state/jobs/first-start.ts";

/**
 * This file describes one task on its worker: its goal, the state of its container, and its last
 * report. The table STEPS says which step follows from the goal and the container's state. No step
 * starts for any other reason.
 */

/**
 * What the worker wants for the task's container. `prepare` means that it is created, but does not
 * start until the manager releases the task. `halt` means that the container must not run until the
 * node holds a lease again, or must end because it is unhealthy. `keep` means that the task has
 * ended, but its container stays for its logs. `ignore` means that it is not known yet whether the
 * container is still needed.
 */
export type Goal = "run" | "prepare" | "halt" | "stop" | "keep" | "remove" | "ignore";

/** What the worker knows about the task's container. */
export type Container =
  | "absent"
  /** It does not run, but may exist. The engine did not answer a create, or refused a start. */
  | "uncertain"
  /** It exists, but was never started. */
  | "created"
  /** It exists and may run. The engine did not answer a start. */
  | "unknown"
  | "running"
  | "exited";

export type StepKind = Exclude<EngineStep["kind"], "probe" | "test">;

/**
 * The next step for each goal and state of the container. Null means that the goal is reached.
 * Steps are idempotent, so if the result of a step is not known, it is repeated.
 */
export const STEPS: Readonly<Record<Goal, Readonly<Record<Container, StepKind | null>>>> = {
  run: {
    absent: "create",
    uncertain: "create",
    created: "start",
    unknown: "start",
    running: null,
    exited: "start",
  },
  prepare: {
    absent: "create",
    uncertain: "create",
    created: null,
    unknown: null,
    running: null,
    exited: null,
  },
  halt: {
    absent: null,
    uncertain: null,
    created: null,
    unknown: "stop",
    running: "stop",
    exited: null,
  },
  stop: {
    absent: null,
    uncertain: null,
    created: "remove",
    unknown: "stop",
    running: "stop",
    exited: null,
  },
  // The task has ended. If a user starts its container again, the worker stops it.
  keep: {
    absent: null,
    uncertain: null,
    created: null,
    unknown: "stop",
    running: "stop",
    exited: null,
  },
  remove: {
    absent: null,
    uncertain: "remove",
    created: "remove",
    unknown: "stop",
    running: "stop",
    exited: "remove",
  },
  ignore: {
    absent: null,
    uncertain: null,
    created: null,
    unknown: null,
    running: null,
    exited: null,
  },
};

/** Returns the next step for the task, or null if it has reached its goal. */
export function nextStep(task: WorkerTask): StepKind | null {
  const steps = STEPS[goalOf(task)];
  return task.mayLinger && steps.unknown === "stop" ? "stop" : steps[task.container];
}

/** The stop grace of a container whose assignment is not known. */
export const UNASSIGNED_GRACE_MS = 10_000;

/** The start and end of a run. Two statuses with the same values describe the same run. */
export type Run = Pick<ContainerStatus, "startedAtMs" | "finishedAtMs">;

export interface Unhealthy {
  readonly reason: string;
  /** How long the container was healthy before its checks began to fail. */
  readonly workedMs: number;
}

/** A task of the worker. This object is changed in place. */
export interface WorkerTask {
  readonly id: TaskId;
  /** Null if the task has no assignment, but still has a container. */
  assignment: Assignment | null;
  /** The job of the last assignment; empty if there was none. */
  job: string;
  /** The container of the last assignment; null if there was none. */
  spec: ContainerSpec | null;
  report: TaskReport;
  /** The slot that the engine has named for the container; null if it has named none. */
  foundSlot: string | null;
  /** Whether the report has changed since it was last sent. */
  changed: boolean;
  /** Whether the container should be removed. */
  pendingRemoval: boolean;
  graceMs: number;
  /** Whether another node created the container and has left it behind. */
  isLeftover: boolean;
  /** Whether the task may run only while the node holds a lease. */
  leased: boolean;
  /** Whether the task needs a lease that the node does not have. */
  lacksLease: boolean;
  /**
   * The expiry time of the lease under which the task last ran. Null while the task has an
   * assignment.
   */
  lastLeaseMs: Millis | null;
  /**
   * Whether the container was stopped only because the lease expired. This does not end the
   * attempt.
   */
  isStoppedByLease: boolean;
  /** When the health checks of the current run began to pass. Null if they are not passing. */
  healthySinceMs: Millis | null;
  /**
   * Why the container is being stopped although the task should run: its health check has failed.
   * Null if there is no such reason.
   */
  unhealthy: Unhealthy | null;
  /** Set while the checks of a run fail that has never passed one. `judgeStart` decides on it. */
  slowStart: { readonly output: string; readonly sinceMs: Millis } | null;
  /** Whether the last stop has interrupted a first start. */
  isCutOff: boolean;
  /** Whether the report still lacks `wasCutOff`, which follows the report of the stop. */
  owesCutOff: boolean;
  /** Whether this process has seen each earlier run end before a passed check. */
  hasNeverPassed: boolean;
  container: Container;
  /**
   * Whether the container may still run, although a list has left it out. Lists can be wrong, so
   * only an answered stop, or seeing it run, clears this.
   */
  mayLinger: boolean;
  /** Whether the engine has failed to bring the container back since it was last seen running. */
  isUnseen: boolean;
  /** The step that the engine is carrying out. Null if there is none. */
  step: StepKind | null;
  /** Whether a probe is in flight. */
  isProbed: boolean;
  /** When the next probe is due. 0 means at once, and null that the assignment needs no probe. */
  nextProbeMs: Millis | null;
  /** The attempt in which an active check is in flight. Null if none is. */
  testedAttempt: number | null;
  /** When the last active check ended. Null if this process has made none. */
  testedAtMs: Millis | null;
  /** When the pull of this step was first reported, and when it may be reported again. */
  pull: { readonly sinceMs: Millis; readonly nextMs: Millis } | null;
  /** When the last start began, or null if this process has begun none. */
  startBeganAtMs: Millis | null;
  /**
   * When this process found the container running without having started it. Null if it did not.
   */
  foundAtMs: Millis | null;
  /** The start of the newest run that the engine has reported, by the engine's clock. */
  newestStartMs: Millis | null;
  /** The value of `newestStartMs` when the last start began. */
  startBeforeMs: Millis | null;
  /**
   * Whether the container may already have been running when the last start began, because the
   * previous start got no answer.
   */
  mayHaveRunBefore: boolean;
  /**
   * Whether the event stream reported the outcome of the current start before the engine answered
   * it.
   */
  isStartObserved: boolean;
  /** When the last step ended, or null if this process has finished none. */
  steppedAtMs: Millis | null;
  /** The next step must wait until this time. Null if it need not wait. */
  waitUntilMs: Millis | null;
  /**
   * The full length of the wait that ends at `waitUntilMs`. The time left is never longer than
   * this, even if the clock is set back.
   */
  waitMs: number;
  /** How many steps in a row the engine did not answer. */
  retries: number;
  /** How many restarts there were in a row since this process started. */
  restarts: number;
  /** When the first failure in a row happened. Null if the last attempt did not fail. */
  failingSinceMs: Millis | null;
  /** What the next attempt says about the failure of the last one. Null if that did not fail. */
  restartNote: string | null;
  /** Whether the exit code of the current or last run is still unknown. */
  exitPending: boolean;
  exitCode: number | null;
  /** Whether the engine or the machine ended the last run. */
  wasInterrupted: boolean;
  /** When the engine stopped the container, if this process saw that. Null once it runs again. */
  interruptedAtMs: Millis | null;
  /**
   * The last runs whose end was observed. Late events about them are ignored. Their times are never
   * compared with those of other runs, because the engine's clock may have been set back.
   */
  endedRuns: readonly Run[];
}

/**
 * Creates a task from its assignment and the last report that an earlier process of this node
 * saved.
 */
export function newTask(
  id: TaskId,
  assignment: Assignment | null,
  remembered: TaskReport | null,
): WorkerTask {
  const report = (remembered && withCode(remembered, assignment)) ?? firstReport(id);
  const running =
    report.state === "stopping" || (report.state === "running" && report.pause === null);
  return {
    id,
    assignment,
    job: assignment?.container.job ?? "",
    spec: assignment?.container ?? null,
    // The earlier process may have started the container. The time of that start is not known.
    report:
      assignment?.startsOnce === true && report.state === "starting"
        ? { ...report, startedAtMs: report.startedAtMs ?? 0 }
        : report,
    foundSlot: null,
    changed: false,
    pendingRemoval: false,
    graceMs: assignment?.container.stopGraceMs ?? UNASSIGNED_GRACE_MS,
    isLeftover: false,
    leased: assignment?.leased === true,
    lacksLease: false,
    lastLeaseMs: null,
    isStoppedByLease: false,
    healthySinceMs: null,
    unhealthy: null,
    slowStart: null,
    isCutOff: false,
    owesCutOff: false,
    hasNeverPassed: false,
    container: running ? "running" : "absent",
    // The node may have lost its folder, and a list may leave the container out.
    mayLinger:
      remembered === null && assignment?.leased === true && assignment.desired === "stopped",
    isUnseen: false,
    step: null,
    isProbed: false,
    nextProbeMs: 0,
    testedAttempt: null,
    testedAtMs: null,
    pull: null,
    startBeganAtMs: null,
    foundAtMs: null,
    newestStartMs: null,
    startBeforeMs: null,
    mayHaveRunBefore: false,
    isStartObserved: false,
    steppedAtMs: null,
    waitUntilMs: null,
    waitMs: 0,
    retries: 0,
    restarts: 0,
    failingSinceMs: null,
    restartNote: report.code === "restarted" ? report.message : null,
    exitPending: running,
    exitCode: report.exitCode,
    wasInterrupted: false,
    interruptedAtMs: null,
    endedRuns: [],
  };
}

function firstReport(id: TaskId): TaskReport {
  return {
    task: id,
    state: "assigned",
    healthy: null,
    pause: null,
    attempts: 0,
    isFailing: false,
    exitCode: null,
    message: "",
    startedAtMs: null,
    finishedAtMs: null,
  };
}

/** A checkpoint of a release before 0.2.0+7ce84b8 has no codes. */
function withCode(report: TaskReport, assignment: Assignment | null): TaskReport {
  if (report.message === "") return report;
  return { ...report, code: reportCode({ ...assignment?.container, ...report }) ?? "other" };
}

export function goalOf(task: WorkerTask): Goal {
  if (task.pendingRemoval) return "remove";
  if (task.assignment === null) return "ignore";
  if (isTerminal(task.report.state)) return "keep";
  if (task.assignment.desired === "stopped") return "stop";
  if (task.lacksLease || task.unhealthy !== null) return "halt";
  return isHeld(task.assignment, task.report) ? "prepare" : "run";
}

/** Whether the task has never run and must wait for the services that it depends on. */
function isHeld({ isOrdered, released }: Assignment, { attempts }: TaskReport): boolean {
  return isOrdered && released === null && attempts === 0;
}

export function backOff(task: WorkerTask, delayMs: number, now: Millis): void {
  task.waitUntilMs = now + delayMs;
  task.waitMs = delayMs;
}

/** Cancels the current back-off. */
export function endBackOff(task: WorkerTask): void {
  task.waitUntilMs = null;
  task.retries = 0;
}

/** Changes the reported state to `state`, if the task can still enter that state. */
export function advance(task: WorkerTask, state: TaskState): void {
  if (TRANSITIONS[task.report.state].includes(state)) updateReport(task, { state, message: "" });
}

/**
 * Changes the report. Its message may quote an engine or a program, so it is cut to one line of
 * plain text of limited length. Otherwise one task could make the message to the manager too long
 * to send, which would block the reports of all other tasks.
 */
export function updateReport(task: WorkerTask, fields: Partial<TaskReport>): void {
  const message = plain(fields.message ?? task.report.message).slice(0, MAX_MESSAGE_CHARACTERS);
  const code = fields.message === undefined ? task.report.code : (fields.code ?? "other");
  const { isActive, ...rest } = { ...withoutCode(task.report), ...withoutCode(fields) };
  // An active check speaks only for the run in which it has passed.
  const isSameRun =
    rest.attempts === task.report.attempts && rest.pause === null && !isTerminal(rest.state);
  const next: TaskReport = {
    ...rest,
    message,
    ...(message !== "" && code && { code }),
    ...(isActive && isSameRun && { isActive }),
  };
  const { state } = task.report;
  assert(
    next.state === state || TRANSITIONS[state].includes(next.state),
    `task ${task.id} cannot become ${next.state} from ${state}`,
  );
  assert(next.attempts >= task.report.attempts, `task ${task.id}: attempts only grow`);
  if (sameReport(next, task.report)) return;
  task.report = next;
  task.changed = true;
}

/** The report for the manager. A run that is in doubt has not ended, but is not known to go on. */
export function sentReport({ report: own, isUnseen, assignment }: WorkerTask): TaskReport {
  const resumptions = assignment?.resumptions;
  const report = resumptions === undefined ? own : { ...own, resumptions };
  const isInDoubt = isUnseen && report.state === "running" && report.pause === null;
  if (!isInDoubt) return report;
  // The manager assumes that an unseen task still works, which an unhealthy one has not shown.
  return { ...report, healthy: false, pause: report.healthy === false ? "order" : "unseen" };
}

export function setUnseen(task: WorkerTask, isUnseen: boolean): void {
  const { pause } = sentReport(task);
  task.isUnseen = isUnseen;
  if (sentReport(task).pause !== pause) task.changed = true;
}

/** A message for people, and its code for programs. */
export type Explanation = Pick<TaskReport, "message" | "code">;

export function lastExplanation({ report }: WorkerTask): Explanation {
  return { message: report.message, code: report.code ?? "other" };
}

/** Adds to the reason for a stop what it may have done to the task's data. */
export function withWarning({ isCutOff }: WorkerTask, reason: string): string {
  if (!isCutOff) return reason;
  return reason === "" ? UNFINISHED_START : `${reason}; ${UNFINISHED_START}`;
}

function sameReport(a: TaskReport, b: TaskReport): boolean {
  const other = new Map<string, unknown>(Object.entries(b));
  return (
    a.isActive === b.isActive &&
    a.wasCutOff === b.wasCutOff &&
    Object.entries(a).every(([key, value]) => other.get(key) === value)
  );
}
