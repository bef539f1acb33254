import { answerText, isFailure, type Probed } from "../../state/ingress/answers.ts";
import { routeName } from "../../state/ingress/routes.ts";
import { patienceMs } from "../../state/jobs/first-start.ts";
import { isOutdated, type Rollout } from "../../state/jobs/rollout.ts";
import type { Task } from "../../state/tasks/task.ts";
import {
  type AnswerFacts,
  BASELINE_MS,
  failsSteadily,
  type Standing,
  UNPROBED,
} from "./answers.ts";
import type { BackendUpdate } from "./backends.ts";
import { hasWaitedOut } from "./ports.ts";
import { startOf } from "./trial.ts";

/* Judges the update of a backend by what its frontends answer. */

/** How long the first probes may hold an update. The manager may die before it has sent them. */
const FIRST_PROBE_MS = 30_000;

type Facts = Pick<AnswerFacts, "job" | "service" | "slots" | "answers" | "isDue">;

function probesOf({ probes }: BackendUpdate, route: string): BackendUpdate["probes"] {
  return probes.filter((probe) => routeName(probe.route) === route);
}

function resultsOf(backend: BackendUpdate, { answers }: Facts, route: string): Probed[] {
  return probesOf(backend, route).map(({ id }) => answers?.probes.get(id) ?? UNPROBED);
}

function isPending(probed: Probed): boolean {
  return probed.isPending;
}

/** One task that answers is enough, and a node that tells nothing blames nobody. */
function allFail(results: readonly Probed[]): boolean {
  return results.length > 0 && results.every(({ status }) => status !== null && isFailure(status));
}

/** What the log is to have about the old version. Undefined while there is no news. */
export function backendHistory(backend: BackendUpdate, facts: Facts): Rollout["answers"] {
  const { update, probes, step, isExcused } = backend;
  if (update.answers !== undefined && step === undefined) return undefined;
  const routes = [...new Set(probes.map(({ route }) => routeName(route)))];
  const results = new Map(routes.map((route) => [route, resultsOf(backend, facts, route)]));
  if (results.values().some((each) => allFail(each) && each.some(isPending))) return undefined;
  if (update.answers === undefined || step === undefined) {
    const old = [...results].flatMap(([route, each]) => {
      const status = each.map((it) => it.status).find((it) => it !== null && !isFailure(it));
      return status ? [[route, status] as const] : [];
    });
    const fromVersion = fitsOldFrontend(backend, facts) ? update.from?.version : undefined;
    return { old, ...(fromVersion !== undefined && { fromVersion }) };
  }
  const { old, fromVersion } = update.answers;
  const hasAnswered = !old.some(([route]) => allFail(results.get(route) ?? []));
  if (!hasAnswered && isExcused) return undefined;
  const afterStep = { step: step.service, hasAnswered };
  return { old, afterStep, ...(fromVersion !== undefined && { fromVersion }) };
}

/** Whether a frontend that is being updated answers in its old version too. */
function fitsOldFrontend({ probes }: BackendUpdate, { job, answers }: Facts): boolean {
  const results = probes
    .filter(({ task }) => isOutdated(job, task))
    .map(({ id }) => answers?.probes.get(id) ?? UNPROBED);
  return results.length > 0 && results.every(({ status }) => status !== null && !isFailure(status));
}

/** Whether an old task must not stop yet, because nobody would know what it has answered. */
export function awaitsBackendBaseline({ update, step }: BackendUpdate, { isDue }: Facts): boolean {
  if (update.answers === undefined) return !isDue(update.startedAtMs + FIRST_PROBE_MS);
  if (step === undefined || update.answers.afterStep?.step === step.service) return false;
  return !isDue((step.finishedAtMs ?? 0) + BASELINE_MS);
}

/**
 * Judges an update that has replaced all its tasks. `task` is one of the new ones. A route that
 * an old frontend does not serve is left to that frontend's update, whose failure then undoes both.
 */
export function backendStanding(
  backend: BackendUpdate,
  facts: Facts,
  task: Task,
): Standing & { readonly needsUpdateOf?: readonly string[] } {
  const { update, isExcused } = backend;
  const needed = new Set<string>();
  // The probes begin when the last old task has ended.
  const sinceMs = facts.slots
    .flat()
    .reduce((last, { finishedAtMs }) => Math.max(last, finishedAtMs ?? 0), startOf(task));
  const isOverdue = facts.isDue(sinceMs + patienceMs(facts.service));
  // A task that has passed without opening its port may still migrate its data.
  const mayBeStarting = !isOverdue && task.healthy === null && hasWaitedOut(task);
  const isSteady = (probed: Probed): boolean =>
    (probed.status === 500 || !mayBeStarting) &&
    failsSteadily(probed, task, facts.service, isOverdue);
  for (const [route, before] of update.answers?.old ?? []) {
    const results = resultsOf(backend, facts, route);
    const served = backend.routes.filter(({ name }) => name === route);
    const later = served.flatMap(({ updatedLater }) => updatedLater);
    // The loss of the frontend's node must not let a bad release pass.
    if (results.length === 0 && served.length > 0) {
      if (later.length === 0 && !isOverdue) return { kind: "waits" };
      for (const name of later) needed.add(name);
    }
    const { status, forMs } = results[0] ?? UNPROBED;
    const isOpen = results.some(isPending);
    if (status === null || !allFail(results) || (isOverdue && (isExcused || isOpen))) continue;
    if (isOpen) return { kind: "waits" };
    if (later.length > 0 && (status === 500 || !mayBeStarting)) {
      for (const name of later) needed.add(name);
      continue;
    }
    if (isExcused || !results.every(isSteady))
      return { kind: "waits", awaited: { slot: task.slot, route, status, isOutage: isExcused } };
    const given = `${answerText(status)} for ${Math.round(forMs / 1_000)} s`;
    return { kind: "fails", detail: `${route} has given ${given}, and gave ${before} before` };
  }
  return { kind: "passes", ...(needed.size > 0 && { needsUpdateOf: [...needed] }) };
}
