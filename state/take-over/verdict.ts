import { spanInWords } from "../../lib/data-words.ts";
import type { Millis } from "../../lib/millis.ts";
import { sentences } from "../../lib/words.ts";
import { type DataState, isOpen, isStandingBy, type TakeOver } from "../data/records.ts";
import { fail, GO, goIf, type Verdict, WAIT } from "../data/step.ts";
import { isReady } from "../data/verdict.ts";
import { slotName } from "../ids.ts";
import { MONITOR_MS } from "../jobs/rollout.ts";
import { isStep } from "../jobs/steps.ts";
import { takeOverPhaseSchema } from "../schemas/data/take-over.ts";
import { isBatch } from "../services/slots.ts";
import type { JobSpec } from "../spec.ts";
import { isUnknown } from "../tasks/engine.ts";
import { hasLasted, isTerminal, type Task } from "../tasks/task.ts";

/** How long the site may be down for the last changes of the snapshot, and for the job's start. */
const LIMIT_MS = { snapshot: 1_800_000, start: 900_000 } as const;
/** A service may fail a few times while its database starts. */
const MAX_ATTEMPTS = 5;

type Failure = NonNullable<TakeOver["failure"]>;

function failed(cause: string, task: string | null = null): Verdict<Failure> {
  return fail({ cause, task });
}

/** Returns the phase that a step leads to. Without its node, nothing can be undone. */
export function phaseAfter(
  state: DataState,
  { phase, node }: TakeOver,
  failure: Failure | null,
): TakeOver["phase"] {
  if (failure !== null) return state.nodes.has(node) ? "undo" : "failed";
  const phases = takeOverPhaseSchema.options;
  return phases[phases.indexOf(phase) + 1] ?? phase;
}

/** Decides whether an open take-over may leave its phase. */
export function takeOverVerdict(
  state: DataState,
  takeOver: TakeOver,
  now: Millis,
): Verdict<Failure> {
  const { job: name, node, nodeName, phase, phaseAtMs } = takeOver;
  if (!state.nodes.has(node)) return failed(`Node ${nodeName} was removed`);
  // Only the node's result ends these. A stop that is still under way would undo a later start.
  if (phase === "stop" || phase === "resume") return WAIT;
  if (phase === "undo") {
    // A task on another node may write to shared storage, but a silent node must not hold this up.
    const counts = (task: Task): boolean =>
      task.node === node || (task.node !== null && !isUnknown(task, state.nodes.get(task.node)));
    const runs = state.tasksOfJob(name).some((task) => counts(task) && !isTerminal(task.state));
    return goIf(!runs && isReady(state, node));
  }
  if (state.featureLevel >= 5 && state.nodes.get(node)?.leaving)
    return failed(`Node ${nodeName} is leaving the cluster`);
  const job = state.jobs.get(name);
  if (job === undefined || job.stopped.length > 0) return failed("The job was stopped");
  const verdict =
    phase === "start" ? judgeStart(state, takeOver, job.spec, now) : judgeSnapshot(state, takeOver);
  if (verdict.kind !== "wait" || (phase !== "snapshot" && phase !== "start")) return verdict;
  const late = `The ${phase} has taken more than ${spanInWords(LIMIT_MS[phase])}`;
  return now < phaseAtMs + LIMIT_MS[phase] ? WAIT : failed(late);
}

function judgeSnapshot(state: DataState, { snapshot, phase, node }: TakeOver): Verdict<Failure> {
  const mayStop = phase === "prepare" && isReady(state, node);
  if (snapshot === null) return goIf(mayStop || phase === "snapshot");
  const operation = state.dataOperations.get(snapshot);
  if (operation?.phase === "done" && phase === "snapshot") return GO;
  if (operation === undefined || !isOpen(operation)) {
    const { message = "It was cancelled", hint = "" } = operation?.failure ?? {};
    const without =
      state.featureLevel < 5
        ? "`x-orch: {data: {snapshot: false}}` at the top of the file goes without one"
        : "To go on without a snapshot, add `--no-snapshot`";
    return failed(sentences(`The snapshot has failed: ${message}`, hint, without));
  }
  return goIf(mayStop && isStandingBy(operation) && operation.results[0]?.failure === undefined);
}

/** A deployment succeeds after a second. There is no way back later, so the tasks must last. */
function judgeStart(
  state: DataState,
  { job, containers }: TakeOver,
  spec: JobSpec,
  now: Millis,
): Verdict<Failure> {
  const end = state.deploymentOf(job)?.end ?? null;
  if (end === null) return WAIT;
  if (end.failure !== null) return failed(end.failure.cause, end.failure.task);
  const mayEnd = (task: Task): boolean =>
    isBatch(task.spec) ||
    isStep(spec, task.service) ||
    !containers.some(({ service, isRunning }) => isRunning && service === task.service);
  const isSettled = (task: Task): boolean =>
    (task.state === "complete" && mayEnd(task)) ||
    task.spec.schedule !== undefined ||
    hasLasted(task, MONITOR_MS, now);
  const open = [...state.slotsOfJob(job).values()]
    .flatMap((slots) => [...slots.values()].flatMap((tasks) => tasks.at(-1) ?? []))
    .filter((task) => !isSettled(task));
  const lost = open.find(
    (task) => ["failed", "complete"].includes(task.state) || task.attempts >= MAX_ATTEMPTS,
  );
  if (lost === undefined) return goIf(open.length === 0);
  return failed(`${slotName(job, lost.service, lost.slot)} does not stay up`, lost.id);
}
