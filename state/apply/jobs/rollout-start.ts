import type { Millis } from "../../../lib/millis.ts";
import { same } from "../../equal.ts";
import type { Job } from "../../jobs/job.ts";
import { counts, isOutdated, openCanary, openRollout, type Rollout } from "../../jobs/rollout.ts";
import { isRunAgain, provesVersion, runsToEnd } from "../../jobs/old-tasks.ts";
import { serviceSchema } from "../../schemas/services/service.ts";
import { hasSameTasks } from "../../services/service-change.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isLive, type Task } from "../../tasks/task.ts";
import { withClearedVersions } from "./step-records.ts";
import { predates } from "../../replay-rules.ts";
import { guardsData } from "../../job-snapshots/conversion.ts";

/** What a new version of a job is for. */
export interface Intent {
  /** Only a `restart` also replaces the tasks that have the new spec already. */
  readonly kind: "update" | "rollback" | "restart";
  /** The failure that causes an automatic rollback. */
  readonly failure?: Rollout["failure"];
  /** Set for the Docker API, whose clients expect that only health checks judge an update. */
  readonly isOfSwarm?: boolean;
}

/**
 * Returns the new version of a job with a rollout for each running service that changes in it.
 * Tasks that already have the new spec get the new version here, so they are not restarted.
 */
export function startRollouts(
  tables: Tables,
  old: Job | undefined,
  job: Job,
  intent: Intent,
  change: Change,
): Job {
  if (old === undefined) return job;
  const next = withClearedVersions(tables, old, job);
  const earlier = new Map(old.spec.services.map((service) => [service.name, service]));
  const rollouts = job.spec.services.flatMap((service): Rollout | readonly [] => {
    const { name } = service;
    const before = earlier.get(name);
    if (before === undefined) return [];
    if (job.serviceVersions[name] !== job.version) return carriedOver(old, before, service) ?? [];
    const open = openRollout(old, name);
    const isSame = hasSameTasks(before, service);
    const isHeld = open !== null && openCanary(open) !== null && isSame && hasCanary(service);
    if (isHeld && old.stopped.includes(name)) return { ...open, canary: { slots: [] } };
    if (old.stopped.includes(name) || runsToEnd(job, service)) return [];
    if (intent.kind === "update" && isRunAgain(before, service)) return [];
    const since = tables.serviceRecords.of(job.name, name)?.createdVersion ?? 0;
    const slots = Array.from(tables.tasks.services(job.name).get(name)?.values() ?? [], (tasks) =>
      tasks.filter(({ version }) => version >= since),
    );
    const current = slots.flatMap((tasks) => tasks.slice(-1));
    // If an old task begins to serve later, `beginLateRollout` takes over.
    if (open === null && !current.some((task) => isLive(task) && task.state === "running"))
      return [];
    const from = lastWorking(old, before, current, change.timeMs);
    const isBack = !isSame && from !== null && hasSameTasks(from.spec, service);
    const kind = intent.kind === "rollback" || isBack ? "rollback" : "update";
    const isResumed = open?.state === "paused" && intent.kind === "update";
    const isCalledOff = kind === "rollback" && open !== null;
    if (!isSame || isResumed || isCalledOff)
      keepUnchanged(tables, slots.flat(), service, job.version, change);
    const keepsSlots =
      kind === "rollback"
        ? !predates(tables.cluster.featureLevel, "kept-slots")
        : guardsData(tables.data, job, service);
    return {
      service: name,
      kind,
      state: "running",
      startedAtMs: change.timeMs,
      ...(isBack && intent.kind !== "rollback" && { isSubmitted: true }),
      // An old version may no longer work, so a rollback from a settled one keeps that too.
      from: !isCalledOff && from?.spec.type === service.type ? from : null,
      ...(keepsSlots && { keepsSlots }),
      failedSlots: [],
      failure: intent.failure ?? null,
      ...(kind === "update" &&
        answersOf(tables, service, intent, open?.from === from ? open : null)),
      ...(kind === "update" &&
        current.some(counts) &&
        canaryOf(service, from, isSame ? open : null)),
    };
  });
  return rollouts.length === 0 && job.rollouts === undefined ? next : { ...next, rollouts };
}

/** `earlier`: the update that is taken over. The tasks that have given its answers may be gone. */
function answersOf(
  { cluster }: Tables,
  { routes }: ServiceSpec,
  { isOfSwarm }: Intent,
  earlier: Rollout | null,
): Pick<Rollout, "answers"> {
  if (predates(cluster.featureLevel, "release-answers")) return {};
  // From level 5 on, a service without routes may be judged as a backend.
  if (routes === undefined && cluster.featureLevel < 5) return {};
  if (isOfSwarm === true) return { answers: { old: [] } };
  const { old = [] } = earlier?.answers ?? {};
  return old.length === 0 ? {} : { answers: { old } };
}

/** A restart needs no canary. `alike`: the open rollout, if it has brought the same tasks. */
export function canaryOf(
  service: ServiceSpec,
  from: Rollout["from"],
  alike: Rollout | null,
): Pick<Rollout, "canary"> {
  if (alike?.canary?.outcome !== undefined) return { canary: alike.canary };
  const isNew = from?.spec.type === service.type && !hasSameTasks(from.spec, service);
  return isNew && hasCanary(service) ? { canary: { slots: [] } } : {};
}

function hasCanary({ canary, routes }: ServiceSpec): boolean {
  return canary !== undefined && routes !== undefined;
}

/** A canary with other terms begins again. Without the key, its user no longer wants to wait. */
function withTerms(rollout: Rollout, before: ServiceSpec, service: ServiceSpec): Rollout {
  const canary = openCanary(rollout);
  if (canary === null || (hasCanary(service) && same(before.canary, service.canary)))
    return rollout;
  const next = hasCanary(service) ? { slots: [] } : ({ ...canary, outcome: "promoted" } as const);
  return { ...rollout, canary: next };
}

/** Returns the rollout of a service whose tasks stay. A rollback will not undo a later scaling. */
function carriedOver(old: Job, before: ServiceSpec, service: ServiceSpec): Rollout | null {
  const found = old.rollouts?.find((each) => each.service === before.name) ?? null;
  const { replicas } = service;
  const rollout = found && withTerms(found, before, service);
  if (rollout === null || rollout.from === null || replicas === before.replicas) return rollout;
  const spec = { ...rollout.from.spec, replicas };
  // A snapshot with a spec that is not valid could not be read again.
  if (!serviceSchema.safeParse(spec).success) return rollout;
  return { ...rollout, from: { ...rollout.from, spec } };
}

/** Returns the version to which a failed update returns. Null if the service does not work now. */
function lastWorking(
  old: Job,
  spec: ServiceSpec,
  tasks: readonly Task[],
  now: Millis,
): Rollout["from"] {
  const open = openRollout(old, spec.name);
  const works = (task: Task): boolean => !isOutdated(old, task) && provesVersion(task, now);
  // A service that goes back with another one has the other's failure, but works itself.
  const hasFailed =
    open !== null &&
    open.failure !== null &&
    (open.state === "paused" || open.failedSlots.length > 0);
  // A user has turned away from the version that a working rollback replaces.
  if (open !== null && open.from !== null && (open.kind === "update" || hasFailed)) {
    const live = tasks.filter(isLive);
    const isThrough = live.length >= Math.max(1, spec.replicas) && live.every(works);
    if (!isThrough || hasFailed) return open.from;
  }
  return open?.kind === "rollback" || tasks.some(works) ? { version: old.version, spec } : null;
}

function keepUnchanged(
  tables: Tables,
  tasks: readonly Task[],
  service: ServiceSpec,
  version: number,
  change: Change,
): void {
  const specs = [...new Set(tasks.map(({ spec }) => spec))];
  const unchanged = new Set(specs.filter((spec) => hasSameTasks(spec, service)));
  for (const task of tasks) {
    const mayRun = isLive(task) || task.state === "lost";
    if (!mayRun || task.trial !== undefined || !unchanged.has(task.spec)) continue;
    // The index of a lost task says in which downtime of its node it was lost.
    const modifiedIndex = isLive(task) ? change.index : task.modifiedIndex;
    tables.putTask({ ...task, version, modifiedIndex }, change, null);
  }
}
