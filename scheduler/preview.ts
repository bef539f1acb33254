import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import type { Command, CommandOf } from "../state/command.ts";
import { judgedUpdate } from "./rollout/answers.ts";
import { backendUpdate } from "./rollout/backends.ts";
import type { Job } from "../state/jobs/job.ts";
import type { Outcome, StateEvent } from "../state/outcome.ts";
import type { TaskMessage } from "../state/tasks/reason.ts";
import { isOutdated } from "../state/jobs/rollout.ts";
import { isBatch } from "../state/services/slots.ts";
import { isTerminal, type Task, type TaskReport } from "../state/tasks/task.ts";
import { PassCache } from "./pass-cache.ts";
import { type PassOptions, schedule } from "./schedule.ts";
import { snapshotOperations } from "../state/data/records.ts";

/*
 * The manager does nothing else during a preview. So a preview of a large job, or in a large
 * cluster, ends before the job has settled.
 */
const MAX_ACTIONS = 2_000;
const MAX_PASSES = 200;
/** The limit for the number of passes, times the number of nodes and tasks of the job. */
const MAX_VISITS = 50_000;

export interface Preview {
  readonly outcome: Outcome;
  /** The job just after the command. Undefined if the command has changed nothing. */
  readonly job: Job | undefined;
  /** The copy of the state at the end. */
  readonly state: ClusterState;
  /** What has happened in the copy. */
  readonly events: readonly StateEvent[];
  /** Why rollouts would fail, by service. The preview ends before their rollback. */
  readonly failures: ReadonlyMap<string, TaskMessage>;
}

/**
 * Changes a job in a copy of the state, and lets the scheduler work on it. All tasks of the copy
 * start and stop at once, and are healthy. Other jobs take part only if they wait for room or
 * must give way. Does not change `original`.
 */
export function preview(
  original: ClusterState,
  submission: CommandOf<"job-put" | "job-scale" | "job-rollback">,
  now: Millis,
  options: Omit<PassOptions, "lastJob">,
): Preview {
  const state = original.copy();
  const events: StateEvent[] = [];
  const failures = new Map<string, TaskMessage>();
  let timeMs = now;
  const apply = (command: Command): Outcome => {
    const applied = state.apply(state.lastIndex + 1, { command, timeMs, key: null, since: null });
    for (const event of applied.events) events.push(event);
    return applied.outcome;
  };
  const isPut = submission.kind === "job-put";
  // No node answers here, and a release that lacks its snapshot would be called off.
  const isRelease = isPut && state.featureLevel >= 5 && submission.compose?.isTakeOver !== true;
  const outcome = apply(isRelease ? { ...submission, skipsSnapshot: true } : submission);
  const isChange = outcome.kind === "done" && outcome.changed;
  const job = isChange ? state.jobs.get(isPut ? submission.spec.name : submission.job) : undefined;
  if (job === undefined) return { outcome, job, state, events, failures };
  // The snapshots that remain would hold up the tasks for ever.
  for (const { id, request } of snapshotOperations(state, job.name))
    if (request.kind === "snapshot") apply({ kind: "data-cancel", operation: id });
  if (isPut && submission.compose?.isTakeOver === true)
    apply({ kind: "take-over-step", job: job.name, from: "prepare", to: "start", failure: null });
  // No task answers either.
  const which = { kind: "rollout", job: job.name, version: job.version, slots: 0 } as const;
  for (const service of job.spec.services)
    if ((judgedUpdate(state, job, service) ?? backendUpdate(state, job, service)) !== null)
      apply({ kind: "plan", actions: [{ ...which, service: service.name, step: { old: [] } }] });
  const replicas = job.spec.services.reduce((sum, service) => sum + service.replicas, 0);
  const passes = Math.min(
    MAX_PASSES,
    MAX_VISITS / (state.tasksOfJob(job.name).length + state.nodes.size + replicas),
  );
  const waiting = [...state.pendingTasks.values()].map((task) => task.job);
  const cache = PassCache.assumingSettled(state, [job.name, ...waiting]);
  for (let pass = 0, left = MAX_ACTIONS; pass < passes && left > 0; pass++) {
    const { actions, wakeAtMs } = schedule(
      state,
      timeMs,
      left,
      { ...options, lastJob: job.name },
      cache,
    );
    for (const action of actions) {
      if (action.kind !== "rollout" || action.job !== job.name) continue;
      if (typeof action.step === "object" && "cause" in action.step)
        failures.set(action.service, action.step.detail);
    }
    if (failures.size > 0) break;
    const before = state.hash();
    left -= actions.length;
    apply({ kind: "plan", actions });
    const ending = state.tasks.where(endingOfTask, "ending");
    for (const task of new Set([...ending, ...state.tasksOfJob(job.name)])) {
      const report = nextReport(job, task, timeMs);
      if (report !== null && task.node !== null)
        apply({ kind: "task-reports", node: task.node, reports: [report] });
    }
    if (state.hash() !== before) continue;
    if (wakeAtMs === null || !waitsForTime(state, job)) break;
    timeMs = Math.max(timeMs, wakeAtMs);
  }
  return { outcome, job, state, events, failures };
}

/** An index of the tasks that were told to stop, and have yet to end. */
export function endingOfTask({ desired, state }: Task): readonly string[] {
  return desired === "stopped" && !isTerminal(state) ? ["ending"] : [];
}

/** Whether a rollout goes on by itself. If its new task has no node, it would only fail. */
function waitsForTime(state: ClusterState, job: Job): boolean {
  const live = state.tasksOfJob(job.name).filter((task) => !isTerminal(task.state));
  if (live.some((task) => task.state === "pending" && task.version >= job.version)) return false;
  return live.some((task) => isOutdated(job, task));
}

/** What a faultless worker would report next about a task. Null if there is nothing to report. */
function nextReport(job: Job, task: Task, timeMs: Millis): TaskReport | null {
  if (isTerminal(task.state)) return null;
  const isNew = task.job === job.name && task.version >= job.version && task.released !== null;
  if (!isNew && task.desired === "running") return null;
  const isDone = task.isCheck === true || (task.state === "running" && completes(job, task));
  const state = task.desired === "stopped" ? "stopped" : isDone ? "complete" : "running";
  return state === task.state ? null : faultlessReport(task, state, timeMs);
}

export function faultlessReport(
  task: Task,
  state: "running" | "stopped" | "complete",
  timeMs: Millis,
): TaskReport {
  return {
    task: task.id,
    state,
    healthy: state === "running" ? true : null,
    pause: null,
    attempts: 1,
    isFailing: false,
    exitCode: state === "running" ? null : 0,
    message: "",
    startedAtMs: timeMs,
    finishedAtMs: null,
  };
}

function completes(job: Job, task: Task): boolean {
  if (isBatch(task.spec)) return true;
  return job.spec.services.some(({ dependsOn }) =>
    dependsOn.some(
      ({ service, condition }) => service === task.service && condition === "completed",
    ),
  );
}
