import { type Job, serviceVersion } from "../../jobs/job.ts";
import { missingRollout } from "../../jobs/old-tasks.ts";
import { openRollout, type Rollout } from "../../jobs/rollout.ts";
import { serviceSchema } from "../../schemas/services/service.ts";
import { hasSameTasks } from "../../services/service-change.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import type { Task } from "../../tasks/task.ts";
import { type Earlier, fromHistory } from "./rollback-scope.ts";
import { canaryOf } from "./rollout-start.ts";
import { guardsData } from "../../job-snapshots/conversion.ts";

/**
 * Gives old tasks that have begun to serve a rollout, and an update their version to return to.
 * Returns false if neither is missing.
 */
export function beginLateRollout(
  tables: Tables,
  job: Job,
  service: ServiceSpec,
  change: Change,
): boolean {
  const { name } = service;
  const slots = tables.tasks.services(job.name).get(name)?.values() ?? [];
  const missing = missingRollout(job, service, slots, change.timeMs);
  if (missing === null) return false;
  const last = job.rollouts?.find((each) => each.service === name);
  const isUndone = job.undone?.version === serviceVersion(job, name);
  const kind = last?.kind ?? (isUndone ? "rollback" : "update");
  const { fallback } = missing;
  const from = fallback && kind === "update" ? versionOf(tables, job, service, fallback) : null;
  const rollout: Rollout = openRollout(job, name) ?? {
    service: name,
    kind,
    state: "running",
    startedAtMs: change.timeMs,
    from,
    ...(kind === "update" && guardsData(tables.data, job, service) && { keepsSlots: true }),
    failedSlots: [],
    failure: last?.kind === "rollback" ? last.failure : null,
  };
  // A canary cannot use a slot that has failed.
  const mayTry = from !== null && rollout.state === "running" && rollout.failedSlots.length === 0;
  const next = { ...rollout, from, ...(mayTry && canaryOf(service, from, last ?? null)) };
  const rollouts = [...(job.rollouts?.filter((each) => each !== last) ?? []), next];
  const message = `the ${kind} of ${name} goes slot by slot, because an old task serves`;
  tables.putJob({ ...job, rollouts, modifiedIndex: change.index }, change, name, message);
  return true;
}

/** A task's own spec lacks the later changes that restart nothing, such as those of its routes. */
function versionOf(tables: Tables, job: Job, service: ServiceSpec, task: Task): Earlier {
  const last = tables.history
    .of(job.name)
    .filter(({ version }) => version < serviceVersion(job, service.name))
    .findLast(({ services }) => services.some((each) => hasSameTasks(each, task.spec)));
  const earlier = fromHistory(tables, job, service, last?.version);
  // A later scaling may not fit it, and a snapshot with such a spec could not be read again.
  const isValid = earlier !== null && serviceSchema.safeParse(earlier.spec).success;
  return isValid ? earlier : { version: task.version, spec: task.spec };
}
