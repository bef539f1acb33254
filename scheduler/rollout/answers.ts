import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import {
  type Answers,
  answerText,
  isFailure,
  NO_ANSWER,
  type Probed,
  probedRoutes,
  probeId,
  releaseId,
  tallyId,
} from "../../state/ingress/answers.ts";
import { settingsIn } from "../../state/ingress/proxies.ts";
import { INGRESS_SETTINGS } from "../../state/names.ts";
import { routeName } from "../../state/ingress/routes.ts";
import { NO_REQUESTS, type Tallies, type Tally, tallyText } from "../../state/jobs/canary.ts";
import { hasData, patienceMs } from "../../state/jobs/first-start.ts";
import { hasForerunner } from "../../state/ingress/heirs.ts";
import { type Job, serviceVersion } from "../../state/jobs/job.ts";
import { neededBy, stepsIn } from "../../state/jobs/steps.ts";
import {
  counts,
  dependentBackends,
  isOutdated,
  openRollout,
  type Rollout,
  type RolloutFailure,
} from "../../state/jobs/rollout.ts";
import { writesData } from "../../state/jobs/update-order.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isSickMove } from "../../state/tasks/maintenance.ts";
import { isLive, isTerminal, type Task } from "../../state/tasks/task.ts";
import { tasksOf } from "../start-order.ts";
import { verdictOn } from "./canary-verdict.ts";
import { hasWaitedOut } from "./ports.ts";
import { startOf } from "./trial.ts";

/* Compares what the new tasks of a release answer with the old version. See decision 0134. */

/** How long a new task may give a 500, and another failure. */
export const FAILING_MS = { broken: 20_000, starting: 60_000 } as const;
/** How long the old version has for its probe before one of its tasks may stop. */
export const BASELINE_MS = 5_000;
/** An old version that fails for less than this has worked. */
const HICCUP_MS = 10_000;
/** When a new task that is sick fails, and how long a doubt about it may hold the update. */
const SICK_MS = { fails: 20_000, holds: 60_000 } as const;
/** Nobody has asked for a canary, so only a clear difference counts. */
const CLEAR = { errors: 10, earlierErrors: 5, excess: 0.1, most: 0.5 } as const;
export const PROBED_TASKS = 2;

type Recorded = NonNullable<Rollout["answers"]>;

export interface AnswerFacts {
  readonly job: Job;
  readonly service: ServiceSpec;
  /** Null unless the service has a judged update. */
  readonly update: Rollout | null;
  readonly step: Task | undefined;
  readonly isHeir: boolean;
  /** Whether a step or a backend of the same release explains why the old version fails. */
  readonly isBrokenByRelease: boolean;
  readonly slots: readonly (readonly Task[])[];
  /** Null until this manager has asked. */
  readonly answers: Answers | null;
  readonly tallies: Tallies | null;
  readonly lacksDatabase: () => boolean;
  readonly isDue: (atMs: Millis) => boolean;
}

export type Standing =
  | { readonly kind: "passes" }
  | { readonly kind: "waits"; readonly awaited?: Recorded["awaited"] }
  | { readonly kind: "fails"; readonly detail: string };

const PASSES: Standing = { kind: "passes" };
export const UNPROBED: Probed = { status: NO_ANSWER, forMs: 0, brokenMs: 0, isPending: true };

/** The running update of a service, if its answers are compared with those of the old version. */
export function judgedUpdate(state: ClusterState, job: Job, service: ServiceSpec): Rollout | null {
  const update = probedRoutes(service).length > 0 ? comparedUpdate(job, service) : null;
  return update !== null && hasIngress(state) ? update : null;
}

/** The running update of a service, unless no old version has worked, or none has answered. */
export function comparedUpdate(job: Job, service: ServiceSpec): Rollout | null {
  const rollout = openRollout(job, service.name);
  if (rollout?.state !== "running" || rollout.kind !== "update" || rollout.from === null)
    return null;
  return rollout.answers?.old.length === 0 ? null : rollout;
}

export function judgedParts(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
): Pick<AnswerFacts, "update" | "step" | "isHeir" | "isBrokenByRelease"> {
  const update = judgedUpdate(state, job, service);
  return {
    update,
    step: lastStepOf(state, job, update),
    isHeir: isJudgedHeir(state, job, service),
    isBrokenByRelease: update !== null && isBrokenByRelease(state, job, update),
  };
}

/** Whether the service takes over the routes of a removed one, which serves until it answers. */
function isJudgedHeir(state: ClusterState, job: Job, service: ServiceSpec): boolean {
  if (probedRoutes(service).length === 0 || state.featureLevel < 5) return false;
  return hasForerunner(state, job, service, state.slotsOfJob(job.name)) && hasIngress(state);
}

export function hasIngress(state: ClusterState): boolean {
  return settingsIn(state.configs.get(INGRESS_SETTINGS)?.data ?? "")?.isEnabled === true;
}

/** The step that has last completed during an update. It may have broken the old version. */
export function lastStepOf(
  state: ClusterState,
  job: Job,
  update: Rollout | null,
): Task | undefined {
  if (update === null || state.featureLevel < 5) return undefined;
  return [...stepsIn(job.spec)]
    .flatMap((name) => [...(state.slotsOfJob(job.name).get(name)?.values() ?? [])].flat())
    .filter((task) => task.state === "complete" && (task.finishedAtMs ?? 0) >= update.startedAtMs)
    .toSorted((a, b) => a.modifiedIndex - b.modifiedIndex)
    .at(-1);
}

export function oldTasksOf(job: Job, slots: AnswerFacts["slots"]): readonly Task[] {
  const current = slots.flatMap((tasks) => tasks.slice(-1)).toSorted((a, b) => a.slot - b.slot);
  return current.filter((task) => counts(task) && isOutdated(job, task)).slice(-PROBED_TASKS);
}

/** An old task is probed anew after each step, and a new one after each backend that needs it. */
export function releaseProbeId(
  { job, update, step }: Pick<AnswerFacts, "job" | "update" | "step">,
  task: Task,
  route: string,
): string {
  if (isOutdated(job, task)) return probeId(task, route, step?.modifiedIndex);
  return probeId(task, route, update === null ? 0 : newBackends(job, update).length);
}

function probeOf(facts: AnswerFacts, task: Task, route: string): Probed | undefined {
  return facts.answers?.probes.get(releaseProbeId(facts, task, route));
}

/** The status with which one of the old tasks answers the route now. */
function oldStatus(facts: AnswerFacts, route: string): number | undefined {
  return oldTasksOf(facts.job, facts.slots)
    .flatMap((task) => probeOf(facts, task, route)?.status ?? [])
    .find((status) => !isFailure(status));
}

/** What the log is to have about the old version. Null while its first probes are under way. */
export function historyOf(facts: AnswerFacts, update: Rollout): Omit<Recorded, "awaited"> | null {
  const old = update.answers?.old ?? baselineOf(facts, update);
  if (old === null) return null;
  const [step, known] = [facts.step?.service, update.answers?.afterStep];
  const tasks = oldTasksOf(facts.job, facts.slots);
  const hasAnswered = old.every(([route]) => oldStatus(facts, route) !== undefined);
  const hasFailed = old.some(
    ([route]) => tasks.length > 0 && tasks.every((task) => hasFailedProbe(facts, task, route)),
  );
  // An old version that has outlived the step fails later only in an outage.
  const isSettled = known?.hasAnswered === true && known.step === step;
  const isNews = !isSettled && (hasAnswered || (hasFailed && !facts.lacksDatabase()));
  const afterStep = step !== undefined && isNews ? { step, hasAnswered } : known;
  return { old, ...(afterStep && { afterStep }) };
}

function hasFailedProbe(facts: AnswerFacts, task: Task, route: string): boolean {
  const { status, isPending } = probeOf(facts, task, route) ?? UNPROBED;
  return !isPending && status !== null && isFailure(status);
}

/**
 * The routes that the old version answers. If nobody can ask it, it is taken to answer, because the
 * loss of a node must not let a bad release pass. The same holds once a step may have broken it.
 */
function baselineOf(facts: AnswerFacts, { startedAtMs }: Rollout): Recorded["old"] | null {
  const old = oldTasksOf(facts.job, facts.slots);
  const isLate = facts.isDue(startedAtMs + patienceMs(facts.service));
  const found: (readonly [string, number])[] = [];
  for (const route of probedRoutes(facts.service).map(routeName)) {
    const probes = old.map((task) => probeOf(facts, task, route) ?? UNPROBED);
    const status = oldStatus(facts, route);
    if (status === undefined && !isLate && probes.some(({ isPending }) => isPending)) return null;
    const failing = old.filter((task) => hasFailedProbe(facts, task, route));
    const isSteady = (task: Task): boolean =>
      Math.max(
        probeOf(facts, task, route)?.forMs ?? 0,
        facts.answers?.sick.get(task.id)?.forMs ?? 0,
      ) >= HICCUP_MS;
    if (status !== undefined || failing.length === 0 || facts.step !== undefined)
      found.push([route, status ?? NO_ANSWER]);
    else if (!failing.some(isSteady)) return null;
  }
  return found;
}

/** Whether an old task must not stop yet, because nobody would know what it has answered. */
export function awaitsBaseline(facts: AnswerFacts): boolean {
  const { job, service, slots, update, step, isDue } = facts;
  if (update === null) return false;
  if (update.answers === undefined) {
    const isFailing = oldTasksOf(job, slots).some((task) =>
      probedRoutes(service).some((route) => hasFailedProbe(facts, task, routeName(route))),
    );
    return !isDue(update.startedAtMs + BASELINE_MS + (isFailing ? HICCUP_MS : 0));
  }
  if (step === undefined || update.answers.afterStep?.step === step.service) return false;
  return oldTasksOf(job, slots).length > 0 && !isDue((step.finishedAtMs ?? 0) + BASELINE_MS);
}

/** Judges a new task that is up. `current`: the current task of its slot. */
export function standingOf(facts: AnswerFacts, task: Task, current: Task): Standing {
  const { update, answers } = facts;
  // The replacement of a task that fails its probes must pass them.
  const isHealing = isSickMove(current) && (answers?.sick.get(current.id)?.status ?? null) !== null;
  if (update === null && !facts.isHeir && (!isHealing || task === current)) return PASSES;
  const known = update?.answers && new Map(update.answers.old);
  const hasOld = oldTasksOf(facts.job, facts.slots).length > 0;
  // Without an old task, nothing tells a later outage from a fault of a task that has passed.
  if (task.trial === undefined && !hasOld) return PASSES;
  const service = withBackendsPatience(facts);
  const isOverdue = facts.isDue(startOf(task) + patienceMs(service));
  for (const route of probedRoutes(service).map(routeName)) {
    const probed = probeOf(facts, task, route) ?? UNPROBED;
    const { status, expects, forMs, isPending } = probed;
    if (status === null || !isFailure(status) || known?.has(route) === false) continue;
    if (expects !== undefined) {
      const hint = `Set \`protocol: ${expects}\` in \`x-orch.domain\``;
      return { kind: "fails", detail: `it speaks another protocol than ${route} has. ${hint}` };
    }
    const isOutage =
      facts.lacksDatabase() ||
      (hasOld && oldStatus(facts, route) === undefined && !facts.isBrokenByRelease);
    const isExcused = update !== null && (known === undefined || isOutage);
    if (isOverdue && (isExcused || answers === null)) continue;
    if (isExcused || !failsSteadily(probed, task, service, isOverdue))
      return {
        kind: "waits",
        awaited: isPending ? undefined : { slot: task.slot, route, status, isOutage },
      };
    const old = known?.get(route) ? `, and the old version gave ${known.get(route)}` : "";
    const given = `${answerText(status)} for ${Math.round(forMs / 1_000)} s`;
    return { kind: "fails", detail: `${route} has given ${given}${old}` };
  }
  return PASSES;
}

function isBrokenByRelease(state: ClusterState, job: Job, update: Rollout): boolean {
  if (update.answers?.afterStep?.hasAnswered === false) return true;
  return newBackends(job, update).length > 0 && !awaitsBackend(state, job, update);
}

/** A frontend that judges a backend gives it as long to start as the backend's own update would. */
function withBackendsPatience({ job, update, service }: AnswerFacts): ServiceSpec {
  const names = update === null ? [] : newBackends(job, update);
  const slow = job.spec.services
    .filter(({ name }) => names.includes(name))
    .filter((backend) => writesData(backend) || backend.progressDeadlineMs !== undefined);
  if (slow.length === 0) return service;
  return { ...service, progressDeadlineMs: Math.max(...[service, ...slow].map(patienceMs)) };
}

function newBackends(job: Job, { service, from }: Rollout): readonly string[] {
  return dependentBackends(job, service).filter(
    (backend) => serviceVersion(job, backend) > (from?.version ?? Infinity),
  );
}

/** Whether a backend's update is at work, and not waiting for this one. It may mend the route. */
function awaitsBackend(cluster: ClusterState, job: Job, update: Rollout): boolean {
  const { spec, rollouts = [] } = job;
  return spec.services.some((service) => {
    const { state, answers } = rollouts.find((each) => each.service === service.name) ?? {};
    if (service.routes !== undefined || state !== "running" || !answers?.old.length) return false;
    return !neededBy(spec, service).has(update.service) && !isResting(cluster, job, service);
  });
}

/** Whether new tasks of the service serve, and no task is starting or draining. */
function isResting(state: ClusterState, job: Job, service: ServiceSpec): boolean {
  const tasks = tasksOf(state, job, service).filter((task) => !isTerminal(task.state));
  const allServe = tasks.every((task) => isLive(task) && counts(task) && !hasWaitedOut(task));
  return allServe && tasks.some((task) => !isOutdated(job, task));
}

/** Whether a failed probe has lasted too long. `isOverdue`: the progress deadline is over. */
export function failsSteadily(
  { status, forMs, brokenMs }: Probed,
  task: Task,
  service: ServiceSpec,
  isOverdue: boolean,
): boolean {
  if (isOverdue ? forMs >= FAILING_MS.broken : status === 500 && brokenMs >= FAILING_MS.broken)
    return true;
  // A task with data may be converting it, and then has until its progress deadline.
  const isPatient = hasData(task) || service.progressDeadlineMs !== undefined;
  return !isPatient && forMs >= FAILING_MS.starting;
}

/** Judges the new tasks by their visitors. `holds`: a proxy is finding out whether one is sick. */
export function visitorsVerdict(
  facts: AnswerFacts,
  fresh: readonly Task[],
): RolloutFailure | "holds" | null {
  const { job, service, update, answers, tallies, slots } = facts;
  const [first] = fresh;
  if (update === null || first === undefined || facts.lacksDatabase()) return null;
  const isWorse = (kind: "5xx" | "4xx"): Tally | undefined => {
    const of = (when: "beside" | "before"): Tally =>
      tallies?.get(tallyId(releaseId(job.name, update), kind, when)) ?? NO_REQUESTS;
    const [beside, before] = [of("beside"), of("before")];
    if (slots.length === 1) return isClear(before, CLEAR.most) ? before : undefined;
    // The broken requests of one visitor may all reach the new tasks, but they were there before.
    const isNew = before.old.errors < CLEAR.earlierErrors || isClear(before, CLEAR.most);
    return isNew && isClear(beside, kind === "4xx" ? CLEAR.most : CLEAR.excess)
      ? beside
      : undefined;
  };
  const errors = isWorse("5xx");
  if (errors) return failure(first.slot, `the new version ${tallyText(errors)}`);
  const isEmpty = probedRoutes(service).some(
    (route) => probeOf(facts, first, routeName(route))?.status === 404,
  );
  const missing = isEmpty ? isWorse("4xx") : undefined;
  if (missing) return failure(first.slot, `with 404, the new version ${tallyText(missing)}`);
  let verdict: "holds" | null = null;
  for (const { id, slot, promotedAtMs = 0 } of fresh) {
    const sick = answers?.sick.get(id);
    if (sick === undefined || sick.siblings === "fail" || sick.siblings === "none") continue;
    const what = sick.status === null ? "errors for most requests" : answerText(sick.status);
    if (sick.siblings === "work" && sick.forMs >= SICK_MS.fails)
      return failure(slot, `it gives ${what}, while other replicas work`);
    if (!facts.isDue(promotedAtMs + SICK_MS.holds)) verdict = "holds";
  }
  return verdict;
}

function failure(slot: number, detail: string): RolloutFailure {
  return { slot, cause: "answers", detail };
}

function isClear(tally: Tally, excess: number): boolean {
  const { canary, old } = tally;
  if (canary.errors < CLEAR.errors || verdictOn(tally, 0) !== "worse") return false;
  return canary.errors / canary.requests - old.errors / old.requests >= excess;
}
