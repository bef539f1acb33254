import type { Advice, Condition } from "../contract/conditions.ts";
import type { DomainView } from "../contract/ingress.ts";
import type { JobView, ServiceView } from "../contract/jobs/jobs.ts";
import { parseIsoTime } from "../lib/time.ts";
import { counted, listInWords, sentences } from "../lib/words.ts";
import { isBatch } from "../state/services/slots.ts";
import {
  about,
  advice,
  type Clock,
  DOCTOR,
  type Draft,
  logsOf,
  utcText,
  worstFirst,
} from "./condition.ts";
import { composeDraft, type ComposeFacts } from "./take-over.ts";
import { volumeDrafts, type VolumeFacts } from "./data.ts";
import { firstStartDrafts } from "./first-starts.ts";
import { routeConditions } from "./ingress.ts";
import { type OtherImage, otherImageDraft } from "./other-image.ts";
import { checkDraft, type OpenCheck } from "./route-checks.ts";
import { type Stray, strayDraft } from "./roles.ts";
import { serverErrorDrafts } from "./server-errors.ts";
import { sickTaskDrafts } from "./sick-tasks.ts";
import {
  isTrouble,
  STEADY_MS,
  type TaskFacts,
  taskText,
  TROUBLES,
  type Verdict,
  verdictOf,
} from "./tasks.ts";
import { type Vacancy, vacancyDraft } from "./active.ts";
import type { Millis } from "../lib/millis.ts";

/** For so long after a failed deployment, server errors get the advice to go back. */
const BLAME_MS = 3_600_000;

/** All that the conditions of a job and the outcome of its deployment follow from. */
export interface JobFacts {
  readonly job: JobView;
  /** Tasks that plainly work may be left out. */
  readonly tasks: readonly TaskFacts[];
  /** For each schedule, its newest task that has failed. */
  readonly failedRuns?: readonly TaskFacts[];
  readonly volumes?: readonly VolumeFacts[];
  readonly vacancies?: readonly Vacancy[];
  /** At most one for each service. */
  readonly strays?: readonly Stray[];
  /** At most one for each service. */
  readonly otherImages?: readonly OtherImage[];
  readonly routes: readonly DomainView[];
  readonly checks?: readonly OpenCheck[];
  /** What an automatic rollback has done with the services of the failed version. */
  readonly rollback?: Readonly<Record<"wentBack" | "staysNew", readonly string[]>> | null;
  /** The routes whose new guards it has undone. From feature level 5 on, it undoes none. */
  readonly unguarded?: readonly string[];
  /** The flags of the last `orch run` that has made a version. */
  readonly flags?: readonly string[] | undefined;
  /** Whether the present version is marked as failed. */
  readonly hasFailed?: boolean;
  /** When the last deployment ended. */
  readonly deployedAtMs?: Millis | undefined;
  /** The steps and services with data that `orch rollback` changes. Null without a target. */
  readonly delicate?: readonly string[] | null;
  /** When the snapshot was taken to which `orch rollback --with-data` returns. */
  readonly undoAtMs?: Millis | undefined;
  /** Why the last deployment has no snapshot. */
  readonly snapshotFailure?: string | undefined;
  /** The steps that have failed or wait for such a one, with their versions; 0 if optional. */
  readonly failedSteps?: ReadonlyMap<string, number>;
  readonly compose?: ComposeFacts;
}

export interface Judged extends TaskFacts {
  readonly verdict: Verdict;
}

/** An update that went back by itself is a problem for this long, or until the next deployment. */
const ROLLED_BACK_MS = 24 * 3_600_000;

/** Returns the tasks that are neither ready nor done, with the deepest trouble first. */
export function unsettled(tasks: readonly TaskFacts[], clock: Clock): readonly Judged[] {
  const rank = ({ verdict }: Judged): number =>
    isTrouble(verdict) ? TROUBLES.indexOf(verdict) : TROUBLES.length;
  return tasks
    .map((task) => ({ ...task, verdict: verdictOf(task, clock) }))
    .filter(({ verdict }) => verdict !== "ready" && verdict !== "done")
    .toSorted((a, b) => rank(a) - rank(b));
}

export function jobConditions(facts: JobFacts, clock: Clock): readonly Condition[] {
  const { job } = facts;
  if (job.oneOff !== undefined) return [];
  const tasks = Map.groupBy(unsettled(facts.tasks, clock), ({ service }) => service);
  const routes = Map.groupBy(wantedRoutes(facts), ({ service }) => service);
  const faltering = facts.tasks.filter(
    ({ isFaltering, state }) => isFaltering && state === "running",
  );
  const doubted = Map.groupBy(
    facts.tasks.filter((task) => task.cutOffAtMs !== undefined || task.unfinished !== undefined),
    ({ service }) => service,
  );
  const ofServices = job.services.flatMap((service) => {
    const [name, own] = [`${job.name}.${service.name}`, tasks.get(service.name) ?? []];
    const drafts = (service.schedule ? ofRuns : ofTasks)(facts, service, own);
    return about("service", name, [
      ...drafts,
      ...ofVacancy(facts, service, clock),
      ...firstStartDrafts(name, doubted.get(service.name) ?? [], clock),
      ...ofFaltering(
        name,
        faltering.filter((task) => task.service === service.name),
      ),
      ...(facts.strays ?? []).flatMap((each) =>
        each.service === service.name ? strayDraft(job.name, each) : [],
      ),
      ...(facts.otherImages ?? []).flatMap((each) =>
        each.service === service.name ? otherImageDraft(job.name, each) : [],
      ),
      ...ofRollout(facts, service),
      ...sickTaskDrafts(name, routes.get(service.name) ?? []),
      ...ofErrors(facts, serverErrorDrafts(name, routes.get(service.name) ?? []), clock),
    ]);
  });
  const ofJob = [
    ...(facts.compose ? [composeDraft(job.name, facts.compose)] : []),
    ...ofRollback(facts, clock),
    ...ofRoutes(facts),
    ...ofChecks(facts),
    ...volumeDrafts(facts.volumes ?? [], clock),
  ];
  return worstFirst([...ofServices, ...about("job", job.name, ofJob)]);
}

/** The routes of a service without replicas need not be served. */
export function wantedRoutes({ job, routes }: JobFacts): readonly DomainView[] {
  const idle = new Set(job.services.flatMap(({ name, desired }) => (desired === 0 ? name : [])));
  return routes.filter(({ service }) => !idle.has(service));
}

/** An earlier version mends neither a proxy nor a firewall, but it may answer its route. */
function* ofRoutes(facts: JobFacts): Iterable<Draft> {
  for (const draft of routeConditions(facts.job.name, wantedRoutes(facts))) {
    const isOwn = draft.severity === "critical" && draft.code.startsWith("route-");
    yield isOwn ? blamingVersion(facts, draft) : draft;
  }
}

/** Shows what a deployment waits for. Its outcome says the rest. */
function ofChecks({ checks = [] }: JobFacts): readonly Draft[] {
  const drafts = checks.flatMap((check) => checkDraft(check) ?? []);
  return drafts.filter(({ severity }) => severity === "progress").slice(0, 1);
}

function* ofVacancy(facts: JobFacts, { name }: ServiceView, clock: Clock): Iterable<Draft> {
  const vacancy = facts.vacancies?.find(({ service }) => service === name);
  if (vacancy === undefined) return;
  yield blamingVersion(facts, vacancyDraft(facts.job.name, vacancy, clock));
}

/** Such a replica serves and fails no deployment, but the service cannot count on it. */
function* ofFaltering(name: string, tasks: readonly TaskFacts[]): Iterable<Draft> {
  const [first] = tasks;
  if (first === undefined) return;
  yield {
    code: "replica-faltering",
    severity: "warning",
    summary: `${name} has ${counted(tasks.length, "replica")} that could not take over now`,
    cause: taskText(first, "unhealthy"),
    task: first.id,
    diagnosis: logsOf(first.id),
  };
}

/** A site may recover by itself, so errors long after a failed deployment have another cause. */
function* ofErrors(facts: JobFacts, drafts: Iterable<Draft>, clock: Clock): Iterable<Draft> {
  for (const draft of drafts) {
    const isRecent = !clock.isPast((facts.deployedAtMs ?? -Infinity) + BLAME_MS);
    yield isRecent ? blamingVersion(facts, draft) : draft;
  }
}

/** If the job's present version has failed, an earlier one may not have this problem. */
function blamingVersion(facts: JobFacts, draft: Draft): Draft {
  return facts.hasFailed ? { ...draft, ...wayBack(facts, draft.cause) } : draft;
}

/** Advises `orch rollback` only if that runs no old database or migration. */
function wayBack(facts: JobFacts, cause: string): Pick<Draft, "cause" | "remedy"> {
  const { job, delicate = [] } = facts;
  if (delicate === null) return { cause };
  if (delicate.length === 0) return { cause, remedy: advice("Go back", "rollback", job.name) };
  const risk = `\`orch rollback ${job.name}\` would run the old ${listInWords(delicate)} on the present data`;
  return withData(facts, sentences(cause, risk));
}

function waysAfter(job: string, conversion: string): string {
  return sentences(
    `It has not gone back, because ${conversion}`,
    "To go forward with the present data, correct the cause and run the job again",
    `Only if the earlier image can read that data, use \`orch rollback ${job}\``,
  );
}

/** The failed version may have changed the data, so that the earlier one cannot use it. */
function withData(
  { job, undoAtMs, snapshotFailure }: JobFacts,
  cause: string,
): Pick<Draft, "cause" | "remedy"> {
  const lack =
    snapshotFailure === undefined ? null : `The update has no snapshot: ${snapshotFailure}`;
  if (undoAtMs === undefined) return { cause: sentences(cause, lack) };
  const purpose = `Return to the version and the data of ${utcText(undoAtMs)}`;
  return {
    cause: sentences(cause, lack),
    remedy: advice(purpose, "rollback", job.name, "--with-data"),
  };
}

/** A folder may hold several jobs, so a plain `orch run` could deploy another one. */
function runAgain({ flags }: JobFacts): Advice | null {
  return flags ? advice("Try again, in the folder of the job", "run", ...flags) : null;
}

function* ofTasks(
  facts: JobFacts,
  service: ServiceView,
  tasks: readonly Judged[],
): Iterable<Draft> {
  const { job, failedSteps } = facts;
  const name = `${job.name}.${service.name}`;
  const { desired, healthy, complete, ended = 0, rollout, message: cause } = service;
  const [worst] = tasks;
  const working = healthy + complete - ended;
  const severity = working === 0 ? "critical" : "warning";
  const count = working === 0 ? "is down" : `has ${working} of ${desired} tasks`;
  const isWork = isBatch(service) || worst?.mustComplete === true;
  const summary = `${name} ${isWork ? "cannot finish its work" : count}`;
  if (
    worst !== undefined &&
    failedSteps?.has(service.name) === true &&
    worst.verdict !== "starting"
  ) {
    // Services that are down because of it have their own conditions.
    const again = failedSteps.get(service.name) !== 0 && { remedy: runAgain(facts) };
    yield { code: "step-failed", severity: "warning", summary, ...explain(worst), ...again };
  } else if (
    worst !== undefined &&
    isTrouble(worst.verdict) &&
    working < desired &&
    !(isBatch(service) && isQueued(worst))
  )
    yield { code: worst.verdict, severity, summary, ...explain(worst) };
  // Such a task runs most of the time.
  else if (worst?.verdict === "keeps-failing")
    yield {
      code: worst.verdict,
      severity,
      summary: `${name} keeps failing, and has yet to last ${STEADY_MS / 1_000} s`,
      ...explain(worst),
    };
  else if (ended > 0) {
    const remedy = ended < desired ? null : advice("Run it again", "restart", name);
    const shared = { code: "service-ended", cause, remedy, diagnosis: logsOf(name) } as const;
    yield hasQuit(job, service)
      ? { ...shared, severity, summary }
      : { ...shared, severity: "info", summary: `${name} has ended` };
  } else if (service.lacksNodes === true) {
    const [diagnosis, none] = [advice("See the nodes", "node", "ls"), `${name} runs on no node`];
    yield { code: "no-node", severity: "warning", summary: none, cause, diagnosis };
  } else if (rollout?.state !== "running") {
    const late = tasks.find(({ verdict }) => verdict !== "stopping");
    if (late === undefined && working >= desired) return;
    yield {
      code: "starting",
      severity: "progress",
      summary: `${name} is ${isWork ? "not complete yet" : "starting"}`,
      cause: late === undefined ? cause : taskText(late, late.verdict),
    };
  }
}

/** Whether a task has exited with 0, although nothing says that its service runs only once. */
export function hasQuit(job: JobView, service: ServiceView | undefined): boolean {
  return Boolean(service?.ended) && service?.runsOnce !== true && job.status !== "complete";
}

/** Whether the task waits for room, which other work may free. */
export function isQueued({ isTooLarge, reason }: TaskFacts): boolean {
  if (isTooLarge === true || reason?.code !== "no-node-fits") return false;
  const taken = ["resource", "free-device", "host-port", "port-range", "claimed", "max-replicas"];
  return reason.excluded.some(({ filter }) => taken.includes(filter));
}

export function explain(task: Judged): Omit<Draft, "code" | "severity" | "summary"> {
  const { id, job, service, slot, state, verdict, forget, rescue, startedAt } = task;
  const attempts = advice("See its attempts", "ps", "--all", `${job}.${service}`);
  const placed = state === "unknown" ? DOCTOR : startedAt === null ? attempts : logsOf(id);
  const isDown = verdict === "task-failed" || verdict === "stopped-outside";
  const again = isDown ? advice("Start it again", "restart", slot) : null;
  return {
    cause: taskText(task, verdict),
    task: id,
    since: task.finishedAt ?? (state === "pending" ? task.createdAt : null),
    remedy: forget
      ? advice(
          "Bring its node or volume back. Only if the data is gone for good, start empty",
          ...forget,
        )
      : again,
    diagnosis: state === "pending" ? advice("See why no node takes it", "why", slot) : placed,
    ...(rescue && {
      cause: sentences(taskText(task, verdict), rescue.text),
      remedy: rescue.remedy,
    }),
  };
}

function* ofRuns(
  { job, failedRuns = [] }: JobFacts,
  service: ServiceView,
  tasks: readonly Judged[],
): Iterable<Draft> {
  const name = `${job.name}.${service.name}`;
  const { schedule, message } = service;
  const stuck = tasks.find(({ startedAt }) => startedAt === null);
  if (stuck !== undefined && isTrouble(stuck.verdict) && stuck.verdict !== "task-failed") {
    const summary = `The run of ${name} cannot begin`;
    yield { code: stuck.verdict, severity: "warning", summary, ...explain(stuck) };
  }
  const last = schedule?.runs.find(({ state }) => state !== "running");
  if (last?.state !== "failed" || schedule?.nextAt === null) return;
  const failed = failedRuns.find(({ id }) => last.tasks.includes(id));
  yield {
    code: "run-failed",
    severity: "warning",
    summary: `The last run of ${name} has ${last.isUnknown ? "an unknown outcome" : "failed"}`,
    cause: sentences(failed ? taskText(failed, "task-failed") : null, message),
    since: last.finishedAt,
    remedy: last.isUnknown ? null : advice("Run it again", "job", "trigger", name),
    diagnosis: logsOf(name),
  };
}

/** The logs of the service would be those of its old tasks. */
function culprit(job: JobView, { name, rollout }: ServiceView): Pick<Draft, "task" | "diagnosis"> {
  const task = rollout?.failedTask ?? null;
  const attempts = advice("See its attempts", "ps", "--all", `${job.name}.${name}`);
  return { task, diagnosis: task === null ? attempts : logsOf(task) };
}

function* ofRollout(facts: JobFacts, service: ServiceView): Iterable<Draft> {
  const { job } = facts;
  if (service.rollout === undefined) return;
  const { kind, state, message, failure, version, canary, conversion } = service.rollout;
  const [name, cause] = [`${job.name}.${service.name}`, sentences(failure, message)];
  if (state === "paused") {
    const summary = `The ${kind} of ${name} has failed, and is paused`;
    const ways = conversion === undefined ? null : waysAfter(job.name, conversion);
    const back =
      kind === "update" && ways === null
        ? wayBack(facts, cause)
        : withData(facts, sentences(cause, ways));
    const texts = { summary, ...back, ...culprit(job, service) };
    yield { code: "update-paused", severity: "critical", ...texts };
  } else if (canary?.state === "undecided") {
    yield {
      code: "canary-undecided",
      severity: "warning",
      summary: `The canary of ${name} has no verdict, so its update waits`,
      cause: sentences(canary.message, `\`orch rollback ${job.name}\` calls the update off`),
      remedy: advice("Go on without a verdict", "job", "promote", name),
    };
  } else if (state === "running") {
    const summary = `${name} gets version ${version}`;
    yield failure === null || kind === "rollback"
      ? { code: "updating", severity: "progress", summary, cause: message }
      : { code: "updating", severity: "warning", summary, cause, ...culprit(job, service) };
  }
}

/** The services that orch has rolled back by itself since the job had this version. */
export function rolledBackSince({ services }: JobView, version: number): readonly ServiceView[] {
  return services.filter(
    ({ rollout }) =>
      rollout?.kind === "rollback" && rollout.failure !== null && rollout.version > version,
  );
}

function* ofRollback(facts: JobFacts, clock: Clock): Iterable<Draft> {
  const { job, rollback, failedSteps, unguarded = [] } = facts;
  const back = rolledBackSince(job, job.deployment?.firstVersion ?? job.version - 1);
  const [first] = back;
  if (first === undefined || clock.isPast(parseIsoTime(job.updatedAt) + ROLLED_BACK_MS)) return;
  const states = new Set(back.map(({ rollout }) => rollout?.state));
  const tense = states.has("paused") ? "could not be" : states.has("running") ? "is being" : "was";
  const wentBack = rollback?.wentBack ?? back.map(({ name }) => name);
  const staysNew = rollback?.staysNew.filter((name) => !failedSteps?.has(name)) ?? [];
  const accept = ["rollback", job.name, "--to", String(job.version)];
  const undo = `If the update has changed the data, \`orch rollback ${job.name} --with-data\` returns it to ${utcText(facts.undoAtMs ?? 0)}`;
  const isStuck = states.has("paused");
  yield {
    code: "update-rolled-back",
    severity: "warning",
    summary: `The update of job ${job.name} has failed, and ${tense} rolled back`,
    cause: sentences(
      first.rollout?.failure ?? null,
      `The rollback covers ${listInWords(wentBack)}`,
      staysNew.length === 0 ? null : `The new version stays in ${listInWords(staysNew)}`,
      unguarded.length === 0
        ? null
        : `It also undoes the new logins or allowed addresses of ${listInWords(unguarded)}`,
      facts.undoAtMs === undefined || isStuck ? null : undo,
    ),
    since: job.updatedAt,
    // A failed step has its own condition and remedy.
    remedy: isStuck
      ? (withData(facts, "").remedy ?? null)
      : job.deployment && !failedSteps?.size && !states.has("running")
        ? advice("Deploy a fix, or accept what runs now", ...accept)
        : null,
    ...culprit(job, first),
  };
}
