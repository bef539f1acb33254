import { PORT_WAIT_MS } from "../../lib/net/watched-ports.ts";
import type { Millis } from "../../lib/millis.ts";
import { MAX_LISTENS } from "../../state/schemas/tasks/task.ts";
import type { EngineStep, StepOutcome } from "../engine.ts";
import { goalOf, updateReport, type WorkerTask } from "./task.ts";

/*
 * A probe asks the engine on which ports a task listens. It changes nothing, so it runs beside the
 * task's steps. The tasks of a rollout or a move are probed (decision 0051), and young tasks until
 * their published ports are open, or any port if they publish none (decision 0144). No other task
 * is, because a probe is slow and each change of its result is a log entry.
 */

const PROBE_EVERY_MS = 1_000;
/** How long after its start a task without published ports may still open its first one. */
const FIRST_PORT_MS = 600_000;

/** Returns when the task's next probe is due. Null if it needs none, or one is in flight. */
export function probeAtMs(task: WorkerTask): Millis | null {
  if (task.isProbed || task.assignment?.probe === undefined || task.step !== null) return null;
  // An old task is probed despite its health check, because the next version may have none.
  const isChecked =
    task.report.healthy !== null && task.assignment.probe !== "once" && !seeksAnyPort(task);
  if (task.container !== "running" || isChecked) return null;
  const goal = goalOf(task);
  if (task.assignment.probe === "young" && (goal !== "run" || !lacksPort(task))) return null;
  if (goal === "run") return task.nextProbeMs;
  return goal === "stop" && task.nextProbeMs === 0 ? 0 : null;
}

/** Whether the order of the task's next update depends on its having any port. */
function seeksAnyPort({ assignment }: WorkerTask): boolean {
  return assignment?.probe === "young" && assignment.container.ports.length === 0;
}

function lacksPort(task: WorkerTask): boolean {
  const { assignment, report, nextProbeMs } = task;
  if (seeksAnyPort(task)) {
    const isYoung = (nextProbeMs ?? 0) <= (report.startedAtMs ?? 0) + FIRST_PORT_MS;
    return report.listens === undefined || (report.listens?.length === 0 && isYoung);
  }
  const { listens = [], startedAtMs } = report;
  if (listens === null || (nextProbeMs ?? 0) > (startedAtMs ?? 0) + PORT_WAIT_MS) return false;
  const ports = assignment?.container.ports ?? [];
  return ports.some(
    ({ container, protocol }) => protocol === "tcp" && !listens.includes(container),
  );
}

/** Whether the task's stop must wait. A task that is stopping has closed its ports. */
export function holdsStop(task: WorkerTask): boolean {
  return task.isProbed && goalOf(task) === "stop" && !task.lacksLease;
}

export function beginProbe(task: WorkerTask, now: Millis): EngineStep {
  task.isProbed = true;
  // Many such tasks never open a port, so their probes become rarer.
  const ageMs = seeksAnyPort(task) ? now - (task.report.startedAtMs ?? now) : 0;
  const waitMs = Math.max(PROBE_EVERY_MS, Math.floor(Math.min(ageMs, FIRST_PORT_MS) / 4));
  task.nextProbeMs = task.assignment?.probe === "once" ? null : now + waitMs;
  return { kind: "probe", task: task.id };
}

export function endProbe(task: WorkerTask, outcome: StepOutcome): void {
  task.isProbed = false;
  const { assignment, report } = task;
  if (assignment === null || outcome.kind === "failed") return;
  if (report.state !== "running" && report.state !== "stopping") return;
  // A process listens on a port of the machine, which is another one for each task.
  const { image, ports } = assignment.container;
  const inSpec = (port: number): number =>
    (image === null ? ports.find(({ host }) => host === port)?.container : port) ?? port;
  const listens = outcome.ports?.map(inSpec).toSorted((a, b) => a - b);
  const known = seeksAnyPort(task) ? report.listens : (report.listens ?? []);
  if (listens === undefined) updateReport(task, { listens: null });
  else if (listens.slice(0, MAX_LISTENS).join() !== known?.join())
    updateReport(task, { listens: listens.slice(0, MAX_LISTENS) });
}
