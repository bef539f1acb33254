import type { DeploymentView } from "../contract/conditions.ts";
import type { IngressCode } from "../contract/ingress.ts";
import type { JobView } from "../contract/jobs/jobs.ts";
import type { Millis } from "../lib/millis.ts";
import { parseIsoTime } from "../lib/time.ts";
import { sentences } from "../lib/words.ts";
import { isBatch } from "../state/services/slots.ts";
import type { Clock } from "./condition.ts";
import type { OpenCheck } from "./route-checks.ts";
import { problemText } from "./ingress.ts";
import {
  hasQuit,
  isQueued,
  type JobFacts,
  type Judged,
  rolledBackSince,
  unsettled,
  wantedRoutes,
} from "./jobs.ts";
import {
  cutOffText,
  isTrouble,
  LOOPING_ATTEMPTS,
  startOf,
  type TaskFacts,
  taskText,
} from "./tasks.ts";
import { vacancyText } from "./active.ts";

export type Failure = NonNullable<DeploymentView["failure"]>;
export type Judgement = "in-progress" | "succeeded" | Failure;
type Start = Pick<DeploymentView, "firstVersion" | "startedAt">;

/** A success must last this long, because many faulty tasks end soon after their start. */
export const SETTLE_MS = 1_000;
/** How long a deployment waits for room, a node or an engine, an active task, and health. */
const PATIENCE_MS = { room: 15_000, machine: 60_000, active: 60_000, health: 600_000 } as const;
const PROXY_CODES: readonly IngressCode[] = ["proxy-failing", "proxy-unknown", "route-unconfirmed"];

/**
 * How long a judgement must last before it is the outcome. A proxy may only be slow, and its node
 * replaces one that has crashed or hangs. So a deployment waits for it as for a machine.
 */
export function settleMsOf(failure: Failure | null): number {
  if (failure === null) return SETTLE_MS;
  return PROXY_CODES.some((code) => code === failure.routeCode) ? PATIENCE_MS.machine : 0;
}

/**
 * Says how a deployment stands now. It has succeeded if every service runs or has completed, and
 * every route is served. It has failed if an update has, or if waiting does not help. A check whose
 * probe is under way does not count here, so that the probe and `SETTLE_MS` overlap.
 */
export function judge(
  facts: JobFacts,
  { firstVersion, startedAt }: Start,
  clock: Clock,
): Judgement {
  const { job } = facts;
  const failure = jobFailure(job, firstVersion);
  if (failure !== null) return failure;
  if (job.services.some(({ rollout }) => rollout?.comparesData)) return "in-progress";
  const services = new Map(job.services.map((service) => [service.name, service]));
  // Nobody waits for a schedule, or for a step that has failed an earlier deployment.
  const counts = (name: string): boolean =>
    services.get(name)?.schedule === undefined &&
    (facts.failedSteps?.get(name) ?? Infinity) >= firstVersion;
  const own = facts.tasks.filter(({ service }) => counts(service));
  // Its next start may pass on half of the data, and a later deployment does not add the rest.
  const cutOff = own.find(({ cutOffAtMs, service, desired, attempts }) => {
    const view = services.get(service);
    // A rollout judges its own tasks.
    if (cutOffAtMs === undefined || view?.rollout?.state === "running") return false;
    if (cutOffAtMs >= parseIsoTime(startedAt)) return true;
    // Only a task's first run imports. A recovery that was cut off in a later run begins again.
    return attempts <= 2 && desired === "running" && view?.outdated === 0;
  });
  if (cutOff !== undefined)
    return { code: "unhealthy", cause: cutOffText(cutOff), task: cutOff.id };
  const tasks = unsettled(own, clock);
  const lost = firstHopeless(facts, own, tasks, { firstVersion, startedAt }, clock);
  if (lost !== undefined)
    return { code: lost.verdict, cause: taskText(lost, lost.verdict), task: lost.id };
  // Other services may wait for this one, so they need not have settled.
  const vacancy = facts.vacancies?.find(
    ({ service, sinceMs }) =>
      services.get(service)?.rollout?.state !== "running" &&
      !tasks.some((task) => task.service === service) &&
      clock.isPast(Math.max(sinceMs, lastStartMs(own, startedAt)) + PATIENCE_MS.active),
  );
  if (vacancy !== undefined)
    return { code: "none-active", cause: vacancyText(job.name, vacancy), task: vacancy.task };
  const isComplete = job.services.every(
    ({ name, healthy, complete, desired, outdated, rollout }) =>
      !counts(name) ||
      (healthy + complete >= desired && (outdated === 0 || rollout?.state === "paused")),
  );
  // The task of a renamed service stays until one with the new name has passed its trial.
  const hasStrays = own.some(({ service, finishedAt }) => !services.has(service) && !finishedAt);
  const heir = facts.checks?.find((check) => check.failure?.isOnTrial && check.failure.isSteady);
  if (hasStrays && heir?.failure) {
    const lasting = "The tasks of the removed service go on serving";
    return checkFailure(heir.route, {
      ...heir.failure,
      text: sentences(heir.failure.text, lasting),
    });
  }
  if (isRolling(job) || !isComplete || hasStrays || tasks.length > 0) return "in-progress";
  // A program without a port may have been meant to end, as one that only sets something up.
  const ended = own.find(
    ({ state, service, ports }) =>
      state === "complete" && ports.length > 0 && hasQuit(job, services.get(service)),
  );
  if (ended !== undefined)
    return { code: "service-ended", cause: taskText(ended, "done"), task: ended.id };
  if (facts.vacancies?.[0] !== undefined) return "in-progress";
  return judgeRoutes(facts, lastStartMs(own, startedAt), clock);
}

function judgeRoutes(facts: JobFacts, startedMs: Millis, clock: Clock): Judgement {
  const routes = wantedRoutes(facts);
  // A program that has opened no port at all may only be slow.
  const broken = routes.find(
    ({ state, problem }) =>
      state === "failing" &&
      (problem?.code !== "route-no-port" || clock.isPast(startedMs + PATIENCE_MS.health)),
  );
  if (broken !== undefined)
    return {
      code: "not-served",
      routeCode: broken.problem?.code ?? "ingress-unknown",
      cause: `${broken.url}: ${problemText(broken)}`,
      task: null,
    };
  const failing = facts.checks?.filter(({ failure }) => failure !== null) ?? [];
  const steady = failing.find(({ failure }) => failure?.isSteady);
  if (steady?.failure) return checkFailure(steady.route, steady.failure);
  const isOpen = routes.some(({ state }) => state === "waiting" || state === "failing");
  return isOpen || failing.length > 0 ? "in-progress" : "succeeded";
}

function checkFailure(route: string, { text, task }: NonNullable<OpenCheck["failure"]>): Failure {
  return { code: "not-served", routeCode: "route-errors", cause: `${route}: ${text}`, task };
}

function isRolling({ services }: JobView): boolean {
  return services.some(({ rollout }) => rollout?.state === "running");
}

/** When the deployment began, or a task last started for the first time. */
export function lastStartMs(tasks: readonly TaskFacts[], startedAt: string): Millis {
  return tasks.reduce(
    (last, task) => (task.attempts === 1 && task.startedAt ? Math.max(last, startOf(task)) : last),
    parseIsoTime(startedAt),
  );
}

function firstHopeless(
  { job, failedSteps }: JobFacts,
  all: readonly TaskFacts[],
  tasks: readonly Judged[],
  { firstVersion, startedAt }: Start,
  clock: Clock,
): Judged | undefined {
  const services = new Map(job.services.map((service) => [service.name, service]));
  // A task may need a service that is still starting, or the room of one that is stopping. But work
  // that runs for long may itself wait for that task.
  const isMoving = (task: Judged): boolean =>
    (task.verdict === "starting" || task.verdict === "stopping") &&
    !(task.mustComplete && task.startedAt && clock.isPast(startOf(task) + PATIENCE_MS.machine));
  const moving = new Set(tasks.filter(isMoving).map(({ service }) => service));
  const [lastMs, hasRollout] = [lastStartMs(all, startedAt), isRolling(job)];
  // The updates that wait for a failed step go back first, so that the outcome says so.
  const isNews = ({ mustComplete, finishedAt }: Judged): boolean =>
    mustComplete === true &&
    finishedAt !== null &&
    !clock.isPast(parseIsoTime(finishedAt) + SETTLE_MS);
  if (hasRollout && tasks.some(isNews)) return undefined;
  return tasks.find((task) => {
    const service = services.get(task.service);
    // The task of a removed service only has to stop, which it cannot while nobody sees it.
    if (service === undefined && task.verdict !== "task-unknown") return false;
    // A rollout judges its own tasks, and may mend older ones.
    if (service?.rollout?.state === "running") return false;
    if (hasRollout && task.version < firstVersion && !task.mustComplete) return false;
    if (failedSteps?.has(task.service) === true && isTrouble(task.verdict)) return true;
    const calmMs = moving.size === Number(moving.has(task.service)) ? lastMs : Infinity;
    const isWork = service !== undefined && isBatch(service);
    return clock.isPast(hopelessAt(task, isWork, { startedMs: parseIsoTime(startedAt), calmMs }));
  });
}

function jobFailure(job: JobView, version: number): Failure | null {
  if (job.status === "stopped" || job.status === "removing")
    return { code: "stopped", cause: "it was stopped", task: null };
  const paused = job.services.find(
    ({ rollout }) => rollout?.state === "paused" && rollout.version >= version,
  );
  const rollout = (paused ?? rolledBackSince(job, version)[0])?.rollout;
  if (rollout === undefined) return undecided(job);
  const code = paused === undefined ? "update-rolled-back" : "update-paused";
  return { code, cause: rollout.failure ?? rollout.message, task: rollout.failedTask ?? null };
}

/** The canary goes on, but nobody knows how long its requests will take to come. */
function undecided({ services }: JobView): Failure | null {
  const canaries = services.flatMap(({ rollout }) => rollout?.canary ?? []);
  const cause = canaries.find(({ state }) => state === "undecided")?.message;
  return cause === undefined ? null : { code: "canary-undecided", cause, task: null };
}

/**
 * Returns when nobody should wait for a task any longer. Failures from before `startedMs` do not
 * count, because their cause may be gone. `calmMs`: since when the other services have stood still.
 */
export function hopelessAt(
  task: Judged,
  isWork: boolean,
  { startedMs, calmMs }: { readonly startedMs: Millis; readonly calmMs: Millis },
): Millis {
  const { verdict, pause, attempts, reason, rejections = 0, finishedAt, startedAt } = task;
  const sinceMs = Math.max(calmMs, startOf(task));
  if (verdict === "task-failed" || verdict === "dependency-failed") return 0;
  if (verdict === "task-unknown") return isWork ? 0 : sinceMs + PATIENCE_MS.machine;
  if (verdict === "unhealthy") return sinceMs + PATIENCE_MS.health;
  // Batch work and steps have their own limits of retries.
  if (verdict === "keeps-failing")
    return nowIf(
      startedAt === null || (!task.mustComplete && pause !== null && startOf(task) >= calmMs),
    );
  if (verdict === "cannot-start") {
    const tries = finishedAt && parseIsoTime(finishedAt) >= startedMs ? rejections + 1 : attempts;
    return nowIf(tries >= LOOPING_ATTEMPTS);
  }
  if (verdict === "data-unavailable" || verdict === "data-outdated" || reason?.code === "tied")
    return sinceMs + PATIENCE_MS.machine;
  // The other reasons to wait for a node have a time limit.
  if (reason?.code !== "no-node-fits" || (isWork && isQueued(task))) return Infinity;
  const mayReturn = reason.excluded.some(({ filter }) => filter === "down" || filter === "driver");
  return sinceMs + PATIENCE_MS[mayReturn ? "machine" : "room"];
}

function nowIf(isHopeless: boolean): Millis {
  return isHopeless ? 0 : Infinity;
}
