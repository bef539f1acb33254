import type { TaskView } from "../contract/tasks.ts";
import { parseIsoTime } from "../lib/time.ts";
import { PORT_WAIT_MS, portsToWatch } from "../lib/net/watched-ports.ts";
import { reportCode, STOPPED_OUTSIDE } from "../state/tasks/report-code.ts";
import { isTerminal, lastsAt, type Run } from "../state/tasks/task.ts";
import type { Clock } from "./condition.ts";
import type { Rescue } from "./data.ts";
import { UNFINISHED_START } from "../state/jobs/first-start.ts";

/** A task that has not ended, or the newest one of a slot that should run. */
export interface TaskFacts extends TaskView {
  /** Set if it is batch work or a step, so that running is not enough. */
  readonly mustComplete?: boolean;
  /** Whether a new task will follow this ended one. */
  readonly isReplaced?: boolean;
  /** How many tasks of its slot were rejected in a row before it. */
  readonly rejections?: number;
  /** Set if it reserves more than any ready node has in all. */
  readonly isTooLarge?: boolean;
  /** How many of its attempts came before its last long run. */
  readonly forgivenAttempts?: number | undefined;
  /** The date at which its worker interrupted a first start. */
  readonly cutOffAtMs?: number | undefined;
  /** See `unfinishedBefore`. */
  readonly unfinished?: string | undefined;
  /** Set if it is in a replica set, and its last health check has failed. */
  readonly isFaltering?: boolean;
  /** See `closedPort`. */
  readonly closedPort?: number | undefined;
  /** The arguments of the command that gives up the data for which it waits. */
  readonly forget?: readonly string[] | null;
  readonly rescue?: Rescue | undefined;
}

/** What can be wrong with a task. Causes come before their effects. */
export const TROUBLES = [
  "task-failed",
  "stopped-outside",
  "keeps-failing",
  "cannot-start",
  "data-unavailable",
  "data-outdated",
  "no-node",
  "task-unknown",
  "unhealthy",
  "dependency-failed",
] as const;
export type Trouble = (typeof TROUBLES)[number];

/** `unproven`: it has ended once, or lacks a port. `waiting`: for another service. */
export type Verdict = Trouble | "ready" | "done" | "starting" | "stopping" | "waiting" | "unproven";

/** After so many starts, a further one will probably fail too. */
export const LOOPING_ATTEMPTS = 3;
/** A task that has failed counts as well again when it has run for this long. */
export const STEADY_MS = 30_000;

/** Whether the task was started often enough since its last long run to count as a loop. */
export function hasLooped(task: Pick<TaskFacts, "attempts" | "forgivenAttempts">): boolean {
  return task.attempts - (task.forgivenAttempts ?? 0) >= LOOPING_ATTEMPTS;
}

export function isTrouble(verdict: Verdict): verdict is Trouble {
  return TROUBLES.some((each) => each === verdict);
}

export function startOf({ startedAt, createdAt }: TaskView): number {
  return parseIsoTime(startedAt ?? createdAt);
}

/** The times of the result are dates. */
export function runOf(task: TaskView): Run {
  return { ...task, startedAtMs: startOf(task) };
}

/** The one rule for how a task is. */
export function verdictOf(task: TaskFacts, clock: Clock): Verdict {
  const { state, reason, pause } = task;
  if (state === "unknown") return "task-unknown";
  if (isTerminal(state)) return endVerdict(task);
  if (task.desired === "stopped") return "stopping";
  if (reason?.code === "waits-for") return reason.trouble === "" ? "waiting" : "dependency-failed";
  if (state === "pending") {
    if (reason === null || reason.code === "claims") return "starting";
    if (task.rescue?.isPassing ?? reason.code === "data-held") return "starting";
    if (reason.code === "data-outdated") return reason.code;
    return task.rescue || reason.code.startsWith("data-") ? "data-unavailable" : "no-node";
  }
  if (pause !== null && task.message === STOPPED_OUTSIDE) return "stopped-outside";
  if (pause === "restart") return hasLooped(task) ? "keeps-failing" : "unproven";
  if (state !== "running")
    return (task.rejections ?? 0) > 0 || hasLooped(task) ? "cannot-start" : "starting";
  return pause === null ? runVerdict(task, clock) : "starting";
}

function endVerdict({ state, isReplaced }: TaskFacts): Verdict {
  if (isReplaced === true) return "starting";
  if (state === "rejected") return "cannot-start";
  const wasMeant = state === "complete" || (state === "stopped" && isReplaced === undefined);
  return wasMeant ? "done" : "task-failed";
}

function runVerdict(task: TaskFacts, clock: Clock): Verdict {
  const { attempts, healthy, exitCode, createdAt } = task;
  const code = reportCode(task);
  if (healthy === false)
    return code === "not-healthy-yet" && attempts <= 1 ? "starting" : "unhealthy";
  // Reboots add to the attempts too, but they leave no exit code.
  const hasFailed = code === "restarted" || code === "check-failed";
  if (attempts > 1 && (exitCode !== null || hasFailed)) {
    const isLoop = hasLooped(task) && hasFailed;
    // It must outlast its earlier runs by half.
    const proofMs = isLoop ? Infinity : 1.5 * (startOf(task) - parseIsoTime(createdAt));
    if (!clock.isPast(lastsAt(runOf(task), Math.min(proofMs, STEADY_MS))))
      return isLoop ? "keeps-failing" : "unproven";
  }
  if (task.closedPort !== undefined && !clock.isPast(startOf(task) + PORT_WAIT_MS))
    return "unproven";
  return task.mustComplete === true ? "starting" : "ready";
}

/** A port that the task lacks, although other tasks of its service have `opened` it. */
export function closedPort(
  task: Parameters<typeof portsToWatch>[0],
  routes: Parameters<typeof portsToWatch>[1],
  listens: readonly number[] | null,
  opened: ReadonlySet<number>,
): number | undefined {
  return portsToWatch(task, routes).find(
    (port) => opened.has(port) && listens?.includes(port) === false,
  );
}

/** Says in a few words why a task is not ready. */
export function taskText(task: TaskFacts, verdict: Verdict): string {
  const { slot, state, pause, nodeName, exitCode, attempts, message } = task;
  if (verdict === "unproven" && pause === null)
    return task.closedPort === undefined
      ? `${slot} has ended before, and has not run for long enough yet`
      : `${slot} does not listen on port ${task.closedPort} yet`;
  const where = nodeName === null ? "" : ` on ${nodeName}`;
  const exit = exitCode === null || message.length > 0 ? "" : ` (exit ${exitCode})`;
  const starts = attempts > 1 ? `, started ${attempts} times` : "";
  const word = state === "running" && message !== "" ? "" : ` ${state}`;
  return `${slot}${word}${where}${exit}${starts}${message === "" ? "" : `: ${message}`}`;
}

export function cutOffText({ slot }: TaskFacts): string {
  return `${slot} was stopped before orch saw it pass a health check: ${UNFINISHED_START}. If it had reached its deadline, raise \`x-orch.progress_deadline\``;
}
