import type { Condition } from "../contract/conditions.ts";
import type { ServiceView } from "../contract/jobs/jobs.ts";
import type { OperationView, OutcomeView } from "../contract/data/volume-data.ts";
import type { Millis } from "../lib/millis.ts";
import { parseIsoTime } from "../lib/time.ts";
import { isChecked } from "../state/ingress/answers.ts";
import { isBatch } from "../state/services/slots.ts";
import { about, type Clock, type Draft, isProblem, logsOf, worstFirst } from "./condition.ts";
import { hopelessAt, lastStartMs } from "./deployment.ts";
import { routeConditions } from "./ingress.ts";
import { explain, hasQuit, type JobFacts, type Judged, wantedRoutes } from "./jobs.ts";
import { checkDraft } from "./route-checks.ts";
import { isTrouble, startOf, type TaskFacts, verdictOf } from "./tasks.ts";

/* Decides whether the services of a move, a recovery or a restore are back. */

export interface WatchedJob extends JobFacts {
  /** No task that runs is left out. Only the manager knows the index of a task's last change. */
  readonly tasks: readonly (TaskFacts & { readonly modifiedIndex?: number })[];
  /** The `monitor` time of each service. */
  readonly monitorMs: ReadonlyMap<string, number>;
}

export type DataReplacement = Pick<OperationView, "services" | "volumes" | "targets"> & {
  readonly finishedAt: string;
};

type Watched = Judged & WatchedJob["tasks"][number];

interface Watch {
  readonly replacement: DataReplacement;
  readonly facts: WatchedJob;
  /** The tasks of all the jobs, because a service may need any other. */
  readonly all: readonly Watched[];
  readonly clock: Clock;
}

/** A database may replay its log for minutes, and its clients may fail until it is up. */
const PATIENCE_MS = { trouble: 30_000, start: 600_000 } as const;

/** Returns null unless the operation has put data in place for its services. */
export function replacementOf(operation: OperationView): DataReplacement | null {
  const { kind, phase, finishedAt } = operation;
  const replacesData = kind === "move" || kind === "recover" || kind === "restore";
  return replacesData && phase === "done" && finishedAt ? { ...operation, finishedAt } : null;
}

/**
 * Says how the services stand now. They are back if each of their slots with this data has a task
 * that is well and has run for its `monitor` time, and the routes of their jobs answer. They have
 * failed if waiting does not help.
 */
export function judgeServices(
  replacement: DataReplacement,
  jobs: readonly WatchedJob[],
  clock: Clock,
): OutcomeView {
  const all = jobs.flatMap((facts) => watchedTasks(facts, replacement, clock));
  const running: string[] = [];
  const conditions: Condition[] = [];
  for (const facts of jobs)
    for (const service of facts.job.services) {
      const name = `${facts.job.name}.${service.name}`;
      if (!replacement.services.includes(name) || !counts(facts, service)) continue;
      const standing = standingOf({ replacement, facts, all, clock }, service);
      if (standing === "back") running.push(name);
      else if (standing !== "idle") conditions.push(...about("service", name, [standing]));
    }
  if (conditions.length === 0)
    for (const facts of jobs.filter(({ job }) =>
      running.some((it) => it.startsWith(`${job.name}.`)),
    ))
      conditions.push(
        ...about("job", facts.job.name, routeDrafts({ replacement, facts, all, clock })),
      );
  const open = conditions.length > 0 ? "in-progress" : "succeeded";
  const state = conditions.some(isProblem) ? "failed" : open;
  return { state, running: running.toSorted(), conditions: worstFirst(conditions) };
}

/** The clients of a database may need a while to connect again, or to restart. */
function routeDrafts({ replacement, facts, all, clock }: Watch): readonly Draft[] {
  const { job, checks = [] } = facts;
  const isLate = clock.isPast(parseIsoTime(replacement.finishedAt) + 2 * PATIENCE_MS.start);
  const waiting = { code: "starting", severity: "progress" } as const;
  const probed = checks.map(
    (check) =>
      checkDraft(check) ?? {
        ...waiting,
        summary: `${check.route} is checked`,
        cause: "checking its routes",
      },
  );
  const unserved = wantedRoutes(facts).filter(
    (route) =>
      isChecked(route) && route.problem?.code?.startsWith("route-") && route.state !== "serving",
  );
  // After a node's loss, the route's own service may need a recovery too. Waiting does not help.
  const stranded = all.find(
    (task) =>
      task.rescue?.remedy &&
      unserved.some((it) => it.job === task.job && it.service === task.service),
  );
  if (stranded !== undefined) {
    const summary = `${job.name}.${stranded.service} is down`;
    return [{ code: "data-unavailable", severity: "critical", summary, ...explain(stranded) }];
  }
  const isCalm = clock.isPast(lastStartMs(all, replacement.finishedAt) + PATIENCE_MS.trouble);
  const others = Array.from(routeConditions(job.name, unserved), (draft) =>
    isCalm && !checks.some(({ failure }) => failure === null) ? draft : { ...draft, ...waiting },
  );
  const drafts: readonly Draft[] = [...probed, ...others];
  const worst = drafts.find(({ severity }) => severity !== "progress") ?? drafts[0];
  return worst === undefined ? [] : [isLate ? { ...worst, severity: "critical" } : worst];
}

/** Nobody waits for a stopped service, a schedule, or a step that has failed a deployment. */
function counts({ failedSteps }: JobFacts, service: ServiceView | undefined): boolean {
  if (service === undefined || service.desired === 0) return false;
  return service.schedule === undefined && failedSteps?.has(service.name) !== true;
}

/** Batch work need not end. If it had ended before the data came, it does not count. */
function watchedTasks(
  facts: WatchedJob,
  replacement: DataReplacement,
  clock: Clock,
): readonly Watched[] {
  const services = new Map(facts.job.services.map((service) => [service.name, service]));
  return facts.tasks.flatMap((task) => {
    const { mustComplete, isReplaced, finishedAt } = task;
    const isOver = mustComplete && !isReplaced && finishedAt && finishedAt < replacement.finishedAt;
    if (isOver || !counts(facts, services.get(task.service))) return [];
    const verdict = verdictOf({ ...task, mustComplete: false }, clock);
    return verdict === "stopping" ? [] : { ...task, verdict };
  });
}

function standingOf(watch: Watch, service: ServiceView): "back" | "idle" | Draft {
  const { replacement, facts, all, clock } = watch;
  const { job } = facts;
  const name = `${job.name}.${service.name}`;
  const tasks = all.filter((task) => task.job === job.name && task.service === service.name);
  const own = tasks.filter((task) => usesData(task, replacement));
  const working = own.filter(({ verdict }) => verdict !== "done");
  const monitorMs = facts.monitorMs.get(service.name) ?? 0;
  // In a rollout a slot has two tasks, and one is enough.
  const back = new Set(
    own
      .filter((task) => task.verdict === "ready" && clock.isPast(startOf(task) + monitorMs))
      .map(({ slot }) => slot),
  );
  const open = working.filter(({ slot }) => !back.has(slot));
  const lost = open.find(
    (task) =>
      !open.some(({ slot, verdict }) => slot === task.slot && verdict === "ready") &&
      clock.isPast(givenUpAt(watch, task, isBatch(service))),
  );
  const down = { severity: "critical", summary: `${name} is down` } as const;
  const starting = {
    code: "starting",
    severity: "progress",
    summary: `${name} is starting`,
  } as const;
  if (lost !== undefined)
    return { ...down, code: isTrouble(lost.verdict) ? lost.verdict : "starting", ...explain(lost) };
  const late = open.find(({ verdict }) => verdict !== "ready");
  if (late !== undefined) return { ...starting, ...explain(late), remedy: null };
  if (open.length > 0) return { ...starting, cause: "checking that it stays up" };
  const cause = service.message || "it has no task yet";
  if (working.length === 0 && hasQuit(job, service))
    return { ...down, code: "service-ended", cause, diagnosis: logsOf(name) };
  const slots = new Set(tasks.flatMap(({ slot, verdict }) => (verdict === "done" ? [] : slot)));
  if (isBatch(service) || slots.size + service.complete >= service.desired)
    return back.size > 0 ? "back" : "idle";
  const isLate = clock.isPast(parseIsoTime(replacement.finishedAt) + PATIENCE_MS.start);
  return { ...starting, ...(isLate && down), cause };
}

/** Another replica has its own data, and may wait for another dead node. */
function usesData(task: Watched, { targets, volumes }: DataReplacement): boolean {
  const { job, service, node, verdict, finishedAt } = task;
  if (volumes.some(({ slot }) => task.slot === `${job}.${service}.${slot}`)) return true;
  if (targets.some((target) => target.node === node)) return true;
  // A replica that is about to get a node may share the data.
  return !isTrouble(verdict) && verdict !== "done" && (node === null || finishedAt !== null);
}

function givenUpAt({ replacement, all }: Watch, task: Watched, isWork: boolean): Millis {
  if (task.verdict === "task-failed") return 0;
  const startedMs = parseIsoTime(replacement.finishedAt);
  const limitMs = Math.max(startedMs, parseIsoTime(task.createdAt)) + PATIENCE_MS.start;
  const mayHelp = (other: Watched): boolean =>
    (other.job !== task.job || other.service !== task.service) &&
    (other.verdict === "starting" || hasJustCome(other, task, startedMs));
  if (all.some(mayHelp)) return limitMs;
  const calmMs = lastStartMs(all, replacement.finishedAt) + PATIENCE_MS.trouble;
  return Math.min(limitMs, Math.max(calmMs, hopelessAt(task, isWork, { startedMs, calmMs })));
}

/** Whether `other` may have become healthy only after the last crash of `task`. */
function hasJustCome(other: Watched, task: Watched, startedMs: Millis): boolean {
  if (task.verdict !== "keeps-failing" || other.healthy !== true) return false;
  if (other.modifiedIndex === undefined) return startOf(other) >= startedMs;
  return other.modifiedIndex > (task.modifiedIndex ?? 0);
}
