import type { TaskView } from "../../../contract/tasks.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import type { Clone } from "../../../state/data/clones.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { isReady } from "../../../state/data/verdict.ts";
import { isBatch } from "../../../state/services/slots.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { hasLasted, isUp, type Task } from "../../../state/tasks/task.ts";
import { taskView } from "../../core/views/tasks/task.ts";
import type { Probes } from "./probes.ts";
import { taskId } from "../../../state/ids.ts";

/* Judges whether the clone of a backup works as its original does. */

const LOOK_MS = 1_000;
/** A database with damaged files often ends a moment after its start. */
const STEADY_MS = 5_000;
const MAX_RESTARTS = 3;
/** A database may replay its log for long. A wrong answer has less of an excuse. */
const PATIENCE_MS = { silent: 600_000, wrong: 60_000 } as const;
/** From here on, programs get other ports at each start. */
const FIRST_RANDOM_PORT = 32_768;
const WEB_PORTS = [80, 8080];

interface Trouble {
  readonly task: Task | undefined;
  readonly text: string;
  readonly patienceMs: number;
  readonly output?: string;
}

export interface Checking {
  readonly probes: Probes;
  /** These two throw when the check is no longer wanted. */
  readonly state: () => ClusterState;
  readonly pause: (waitMs: number) => Promise<void>;
  /** By the cluster clock. */
  readonly nowMs: () => number;
}

/** Returns why the clone does not work, or null if it does. */
export async function checkClone(clone: Clone, checking: Checking): Promise<Fault | null> {
  const { probes, nowMs } = checking;
  const attempts = new Map<string, number>();
  const sinceMs = new Map<number, number>();
  for (; ; await checking.pause(LOOK_MS)) {
    const state = checking.state();
    // The log ends the verification if a node stays away.
    if (clone.data.some(({ node }) => !isReady(state, node))) {
      sinceMs.clear();
      continue;
    }
    const { end = null } = state.deploymentOf(clone.name) ?? {};
    if (end === null) continue;
    if (end.failure !== null) {
      const task = state.tasks.get(taskId(end.failure.task ?? ""));
      return faultOf(state, { task, text: end.failure.cause, patienceMs: 0 }, probes);
    }
    const tasks = currentTasks(state, clone);
    for (const task of tasks) if (!attempts.has(task.id)) attempts.set(task.id, task.attempts);
    const polledMs = nowMs();
    const lasts = (task: Task): boolean => hasLasted(task, STEADY_MS, polledMs);
    // A crash may not have been reported yet when the deployment ends, or when a node returns.
    const returns = clone.data.map(({ node }) => state.nodes.get(node)?.livenessAtMs ?? 0);
    const isSteady = polledMs >= Math.max(end.atMs, ...returns) + STEADY_MS && tasks.every(lasts);
    const trouble =
      runTrouble(state, tasks, attempts) ??
      (isSteady ? await answerTrouble(state, clone, tasks, probes) : null);
    if (trouble === null) {
      if (isSteady && currentTasks(checking.state(), clone).every(lasts)) return null;
      continue;
    }
    const firstMs = sinceMs.get(trouble.patienceMs) ?? nowMs();
    sinceMs.set(trouble.patienceMs, firstMs);
    if (nowMs() >= firstMs + trouble.patienceMs) return faultOf(state, trouble, probes);
  }
}

/** The newest task of each slot that should keep running. It may end only if the original's has. */
function currentTasks(state: ClusterState, { name, of }: Clone): readonly Task[] {
  return [...state.slotsOfJob(name).values()]
    .flatMap((slots) => [...slots.values()].flatMap((tasks) => tasks.slice(-1)))
    .filter(
      (task) => !isBatch(task.spec) && (task.state !== "complete" || twinOf(state, of, task)),
    );
}

function twinOf(state: ClusterState, job: string, { service }: Task): Task | undefined {
  return state.tasksOfJob(job).find((each) => each.service === service && isUp(each));
}

function runTrouble(
  state: ClusterState,
  tasks: readonly Task[],
  attempts: ReadonlyMap<string, number>,
): Trouble | null {
  const isLost = (task: Task): boolean =>
    ["failed", "complete"].includes(task.state) ||
    task.attempts >= (attempts.get(task.id) ?? 0) + MAX_RESTARTS;
  const task = tasks.find(isLost) ?? tasks.find((each) => !isUp(each) || each.pause !== null);
  if (task === undefined) return null;
  const text = `${task.service} does not keep running: ${taskView(state, task).message}`;
  return { task, text, patienceMs: isLost(task) ? 0 : PATIENCE_MS.silent };
}

/** A user's own check takes the place of orch's guesses about its service. */
async function answerTrouble(
  state: ClusterState,
  { of }: Clone,
  tasks: readonly Task[],
  probes: Probes,
): Promise<Trouble | null> {
  const services = state.jobs.get(of)?.spec.services ?? [];
  const specOf = (task: Task): ServiceSpec =>
    services.find(({ name }) => name === task.service) ?? task.spec;
  const [guessed, checked] = [false, true].map((hasCheck) =>
    tasks.filter((task) => (specOf(task).verify !== undefined) === hasCheck),
  );
  for (const task of guessed ?? []) {
    const twin = twinOf(state, of, task);
    const views = [taskView(state, task), twin && taskView(state, twin)] as const;
    const trouble = await compared(specOf(task), ...views, probes);
    if (trouble !== null) return { task, ...trouble };
  }
  for (const task of checked ?? []) {
    const [kind, ...words] = specOf(task).verify ?? [];
    const command = kind === "CMD" ? words : ["/bin/sh", "-c", words.join(" ")];
    const { code, output } = await probes.exec(taskView(state, task), command);
    const text = `The check of ${task.service} ${code === null ? "could not run" : `exited with ${code}`}`;
    if (code !== 0) return { task, text, output, patienceMs: PATIENCE_MS.wrong };
  }
  return null;
}

async function compared(
  { name, routes = [], ports }: ServiceSpec,
  task: TaskView,
  original: TaskView | undefined,
  probes: Probes,
): Promise<Omit<Trouble, "task"> | null> {
  const usual = ((original && (await probes.ports(original))) ?? []).filter(
    (port) => port < FIRST_RANDOM_PORT,
  );
  const open = usual.length === 0 ? null : await probes.ports(task);
  if (open !== null && !usual.some((port) => open.includes(port))) {
    const text = `${name} does not listen on port ${usual.join(" or ")}, as the original does`;
    return { text, patienceMs: PATIENCE_MS.silent };
  }
  const [page] = [
    ...routes.filter((each) => !each.redirect && !each.protocol && each.isChecked !== false),
    ...ports.flatMap(({ container: port, host }) =>
      WEB_PORTS.includes(port) ? { port, domain: `localhost:${host ?? port}`, path: "/" } : [],
    ),
  ];
  const status = page ? await probes.status(task, page) : 200;
  if (page === undefined || (status !== null && status < 500)) return null;
  const expected = original && (await probes.status(original, page));
  if (status === 503 && expected === 503) return null;
  // A published port need not speak HTTP.
  if (status === null && routes.length === 0 && !expected) return null;
  const text = `${name} ${status === null ? "gives no answer" : `answers ${status}`} at ${page.path}${expected ? `, and the original ${expected}` : ""}`;
  const isStarting = status === null || status === 502 || status === 503;
  return { text, patienceMs: PATIENCE_MS[isStarting ? "silent" : "wrong"] };
}

async function faultOf(state: ClusterState, trouble: Trouble, probes: Probes): Promise<Fault> {
  const { task, text } = trouble;
  const output = trouble.output ?? (task ? await probes.lastLines(taskView(state, task)) : "");
  const lines = output.split("\n").filter(Boolean).slice(-10);
  return fault("conflict", text, "", { output: lines.map((line) => line.slice(0, 300)) });
}
