import { spanInWords } from "../../lib/data-words.ts";
import type { Millis } from "../../lib/millis.ts";
import { sentences } from "../../lib/words.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { CommandOf } from "../../state/command.ts";
import { isOpen, isStandingBy, type TakeOver } from "../../state/data/records.ts";
import { isReady } from "../../state/data/verdict.ts";
import { slotName } from "../../state/ids.ts";
import { MONITOR_MS } from "../../state/jobs/rollout.ts";
import { isStep } from "../../state/jobs/steps.ts";
import { isBatch } from "../../state/services/slots.ts";
import type { JobSpec } from "../../state/spec.ts";
import { isUnknown } from "../../state/tasks/engine.ts";
import { isTerminal, isUp, type Task } from "../../state/tasks/task.ts";

/** How long the site may be down for the last changes of the snapshot, and for the job's start. */
const LIMIT_MS = { snapshot: 1_800_000, start: 900_000 } as const;
/** A service may fail a few times while its database starts. */
const MAX_ATTEMPTS = 5;

type Move = Pick<CommandOf<"take-over-step">, "to" | "failure">;

/** Returns the next step of an open take-over, or null if it must wait. */
export function nextTakeOverStep(
  state: ClusterState,
  takeOver: TakeOver,
  now: Millis,
): CommandOf<"take-over-step"> | null {
  const move = nextMove(state, takeOver, now);
  return move && { kind: "take-over-step", job: takeOver.job, from: takeOver.phase, ...move };
}

function go(to: Move["to"]): Move {
  return { to, failure: null };
}

function undo(cause: string, task: string | null = null): Move {
  return { to: "undo", failure: { cause, task } };
}

function nextMove(state: ClusterState, takeOver: TakeOver, now: Millis): Move | null {
  const { job: name, node, nodeName, phase, phaseAtMs } = takeOver;
  if (!state.nodes.has(node))
    return { to: "failed", failure: { cause: `Node ${nodeName} was removed`, task: null } };
  // Only the node's result ends these. A stop that is still under way would undo a later start.
  if (phase === "stop" || phase === "resume") return null;
  if (phase === "undo") {
    // A task on another node may write to shared storage, but a silent node must not hold this up.
    const counts = (task: Task): boolean =>
      task.node === node || (task.node !== null && !isUnknown(task, state.nodes.get(task.node)));
    const runs = state.tasksOfJob(name).some((task) => counts(task) && !isTerminal(task.state));
    return runs || !isReady(state, node) ? null : go("resume");
  }
  const job = state.jobs.get(name);
  if (job === undefined || job.stopped.length > 0) return undo("The job was stopped");
  const move =
    phase === "start" ? judgeStart(state, takeOver, job.spec, now) : judgeSnapshot(state, takeOver);
  if (move !== null || (phase !== "snapshot" && phase !== "start")) return move;
  const late = `The ${phase} has taken more than ${spanInWords(LIMIT_MS[phase])}`;
  return now < phaseAtMs + LIMIT_MS[phase] ? null : undo(late);
}

function judgeSnapshot(state: ClusterState, { snapshot, phase, node }: TakeOver): Move | null {
  const stop = isReady(state, node) ? go("stop") : null;
  if (snapshot === null) return phase === "prepare" ? stop : go("start");
  const operation = state.dataOperations.get(snapshot);
  if (operation?.phase === "done" && phase === "snapshot") return go("start");
  if (operation === undefined || !isOpen(operation)) {
    const { message = "It was cancelled", hint = "" } = operation?.failure ?? {};
    const without = "`x-orch: {data: {snapshot: false}}` at the top of the file goes without one";
    return undo(sentences(`The snapshot has failed: ${message}`, hint, without));
  }
  return isStandingBy(operation) && operation.results[0]?.failure === undefined ? stop : null;
}

/** A deployment succeeds after a second. There is no way back later, so the tasks must last. */
function judgeStart(
  state: ClusterState,
  { job, containers }: TakeOver,
  spec: JobSpec,
  now: Millis,
): Move | null {
  const end = state.deploymentOf(job)?.end ?? null;
  if (end === null) return null;
  if (end.failure !== null) return undo(end.failure.cause, end.failure.task);
  const mayEnd = (task: Task): boolean =>
    isBatch(task.spec) ||
    isStep(spec, task.service) ||
    !containers.some(({ service, isRunning }) => isRunning && service === task.service);
  const hasLasted = (task: Task): boolean =>
    (task.state === "complete" && mayEnd(task)) ||
    task.spec.schedule !== undefined ||
    (isUp(task) && task.pause === null && now >= (task.startedAtMs ?? now) + MONITOR_MS);
  const open = [...state.slotsOfJob(job).values()]
    .flatMap((slots) => [...slots.values()].flatMap((tasks) => tasks.at(-1) ?? []))
    .filter((task) => !hasLasted(task));
  const failed = open.find(
    (task) => ["failed", "complete"].includes(task.state) || task.attempts >= MAX_ATTEMPTS,
  );
  if (failed === undefined) return open.length === 0 ? go("done") : null;
  return undo(`${slotName(job, failed.service, failed.slot)} does not stay up`, failed.id);
}
