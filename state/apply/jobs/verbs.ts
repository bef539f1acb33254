import { type Fault, fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { same } from "../../equal.ts";
import { slotName } from "../../ids.ts";
import { type Job, retryingAll, withoutFailures } from "../../jobs/job.ts";
import { findVersion, type JobVersion, rollbackTarget } from "../../jobs/job-history.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import { problemOf } from "../../schemas/data-of.ts";
import { jobSpecSchema } from "../../schemas/jobs/job.ts";
import { serviceOfStep } from "../../services/pre-start.ts";
import { isGlobal, mayHaveSlot } from "../../services/slots.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isSuccessor, isTerminal, type Task } from "../../tasks/task.ts";
import { joinOverlay, withMorePorts } from "../overlay/job-overlay.ts";
import { beingRemoved, find, noSuchTask, serviceVersions, versionMismatch } from "./jobs.ts";
import { keeping, markKept } from "../tasks/resume.ts";
import { stopTask } from "../stop-task.ts";
import { removedFile } from "../configs/pins.ts";
import { type Intent, startRollouts } from "./rollout-start.ts";
import { withClearedVersions } from "./step-records.ts";
import { checkStandalone, checkSwarmNames } from "../swarm/names.ts";
import { checkModes } from "./checks.ts";
import { escapeFault } from "../../clones/escapes.ts";
import { isolationOf } from "../../data/clones.ts";
import { withImpliedSharing } from "../../data/replicas.ts";

type Verb = CommandOf<"job-scale" | "job-restart" | "job-rollback">;

/** The next version of a job. */
interface Draft extends Pick<Job, "spec" | "stopped"> {
  readonly kind: Intent["kind"];
  /** The services whose tasks are replaced even if their spec is the same. */
  readonly renewed: readonly string[];
  readonly cause: string;
  /** The version whose code it has, if that is not the present one. */
  readonly from?: number;
}

/** Scales, restarts or rolls back a job. Each makes a new version. Stopped services stay so. */
export function applyJobVerb(tables: Tables, command: Verb, change: Change): Outcome {
  const old = find(tables, command.job, command.kind === "job-restart" ? command.service : null);
  if ("code" in old) return refused(old);
  if (old.removing) return refused(beingRemoved(old.name));
  if (command.ifVersion !== null && command.ifVersion !== old.version)
    return refused(versionMismatch(old.name, command.ifVersion, old.version));
  const draft = draftOf(tables, old, command);
  if ("code" in draft) return refused(draft);
  const outcome = putDraft(tables, old, draft, command.stamp, change);
  const job = tables.jobs.rows.get(old.name);
  if (command.kind === "job-restart" && job !== undefined && job !== old) {
    // Services that depend on these with `restart: true` restart too.
    const names = Object.keys(job.serviceVersions).filter(
      (name) => job.serviceVersions[name] === job.version && !job.stopped.includes(name),
    );
    markKept(tables, job, names, command.keepsContainers === true, change);
  }
  return outcome;
}

/** Returns why the job cannot return to this version, or null. */
export function returnFault(tables: Tables, job: Job, version: number): Fault | null {
  const draft = rolledBack(tables, job, version);
  return "code" in draft ? draft : checkModes(job, draft.spec);
}

/** Rolls the job back, and also ends the open rollouts of services that have this version. */
export function returnTo(
  tables: Tables,
  job: Job,
  version: number,
  cause: string,
  change: Change,
  stamp?: Verb["stamp"],
): Outcome {
  const draft = rolledBack(tables, job, version);
  if ("code" in draft) return refused(draft);
  const renewed = (job.rollouts ?? []).flatMap((each) =>
    each.state === "done" ? [] : each.service,
  );
  return putDraft(tables, job, { ...draft, renewed, cause }, stamp, change);
}

function putDraft(
  tables: Tables,
  old: Job,
  draft: Draft,
  own: Verb["stamp"],
  change: Change,
): Outcome {
  const { stopped, kind, renewed, cause } = draft;
  const spec = withImpliedSharing(tables.data, old, draft.spec);
  const problem = checkModes(old, spec);
  if (problem !== null) return refused(problem);
  if (renewed.length === 0 && same(spec, old.spec))
    return { kind: "done", changed: false, version: old.version };
  const version = old.version + 1;
  // The tasks that serve have never run after the steps of the failed version.
  const ignoresSteps = kind === "rollback" && tables.history.of(old.name).at(-1)?.isMixed === true;
  const job: Job = {
    ...retryingAll(kind === "rollback" ? withoutFailures(old) : old),
    version,
    spec,
    stopped,
    serviceVersions: serviceVersions(tables, old, spec, version, renewed, ignoresSteps),
    updatedAtMs: change.timeMs,
    modifiedIndex: change.index,
  };
  const started = startRollouts(tables, old, job, { kind }, change);
  const stamp = tables.history.stampFrom(old.name, draft.from ?? old.version, own);
  tables.putJob(started, change, null, `version ${version} ${cause}`, stamp);
  return { kind: "done", changed: true, version };
}

function draftOf(tables: Tables, job: Job, command: Verb): Draft | Fault {
  if (command.kind === "job-restart") return restarted(job, command.service);
  if (command.kind === "job-rollback") return rolledBack(tables, job, command.to);
  return scaled(tables, job, new Map(Object.entries(command.replicas)));
}

function scaled(tables: Tables, job: Job, counts: ReadonlyMap<string, number>): Draft | Fault {
  for (const name of counts.keys()) {
    const found = find(tables, job.name, name);
    if ("code" in found) return found;
  }
  const services: ServiceSpec[] = [];
  for (const service of job.spec.services) {
    const replicas = counts.get(service.name) ?? replicasOfStep(service, counts);
    const problem = replicas === undefined ? null : checkScale(job.name, service, replicas);
    if (problem !== null) return problem;
    services.push(replicas === undefined ? service : { ...service, replicas });
  }
  // A snapshot with a spec that is not valid could not be read again.
  const wrong = problemOf(jobSpecSchema, { ...job.spec, services });
  if (wrong !== null)
    return fault(
      "invalid",
      `Job "${job.name}" cannot be scaled: ${wrong}`,
      "Choose another number.",
      { job: job.name },
    );
  const parts = [...counts].map(([name, count]) => `${name} to ${count}`);
  const cause = `scales ${parts.length > 3 ? `${parts.length} services` : parts.join(", ")}`;
  return {
    spec: withMorePorts(tables, job, { ...job.spec, services }, [...counts.keys()]),
    stopped: job.stopped,
    kind: "update",
    renewed: [],
    cause,
  };
}

/** A step of `pre_start` has no replica if its service had none. It needs one when that changes. */
export function replicasOfStep(
  step: ServiceSpec,
  counts: ReadonlyMap<string, number>,
): 1 | undefined {
  const owner = serviceOfStep(step.name);
  return owner !== step.name && step.replicas === 0 && (counts.get(owner) ?? 0) > 0 ? 1 : undefined;
}

export function checkScale(job: string, service: ServiceSpec, replicas: number): Fault | null {
  const { name, options, networks = [] } = service;
  const refusal = (why: string, hint: string): Fault =>
    fault("conflict", `${job}.${name} cannot be scaled to ${replicas}, because ${why}`, hint, {
      job,
      service: name,
    });
  if (isGlobal(service))
    return refusal(
      "it has one task on each node",
      `Choose its nodes with constraints, or run \`orch stop ${job}.${name}\`.`,
    );
  if (replicas <= 1) return null;
  const hint = "Remove it from the file, and run the job again.";
  if (options.containerName !== undefined) return refusal("it has a container_name", hint);
  const isFixed = networks.some(
    (each) => (each.ipv4Address ?? each.ipv6Address ?? each.macAddress) !== undefined,
  );
  return isFixed ? refusal("it has a fixed address", hint) : null;
}

function restarted({ name: job, spec, stopped }: Job, service: string | null): Draft | Fault {
  const names = service === null ? spec.services.map(({ name }) => name) : [service];
  const renewed = names.filter((name) => !stopped.includes(name));
  if (renewed.length === 0) return isStopped(job, service);
  return { spec, stopped, kind: "restart", renewed, cause: `restarts ${service ?? "the job"}` };
}

function isStopped(job: string, service: string | null): Fault {
  const target = service === null ? job : `${job}.${service}`;
  const message = `Nothing was restarted, because ${target} is stopped`;
  return fault("conflict", message, `Run \`orch start ${target}\`.`, { job, service });
}

function rolledBack(tables: Tables, job: Job, to: number | null): Draft | Fault {
  const versions = tables.history.of(job.name);
  const target = to === null ? rollbackTarget(versions, job) : findVersion(job.name, versions, to);
  if (target === undefined) {
    const message = `Job "${job.name}" has no earlier version that differs and has not failed`;
    const hint = `\`orch job history ${job.name}\` lists its versions, and --to chooses any of them.`;
    return fault("conflict", message, hint, { job: job.name });
  }
  if ("code" in target) return target;
  const { services, version } = target;
  const isAllStopped = job.stopped.length === job.spec.services.length;
  const stopped = services
    .map(({ name }) => name)
    .filter((name) => isAllStopped || job.stopped.includes(name));
  const clone = isolationOf(tables.data, job.name);
  const running = services.filter(({ name }) => !stopped.includes(name));
  const spec =
    (clone && escapeFault(clone, running)) ??
    checkFiles(tables, job.name, target) ??
    checkStandalone(job, { ...job.spec, services }) ??
    checkSwarmNames(tables, { ...job.spec, services }) ??
    joinOverlay(tables, job, { ...job.spec, services }, { stopped });
  if ("code" in spec) return spec;
  const cause = `returns to version ${version}`;
  return { spec, stopped, kind: "rollback", renewed: [], cause, from: version };
}

function checkFiles(tables: Tables, job: string, { services, version }: JobVersion): Fault | null {
  const file = removedFile(tables, job, services);
  if (file === undefined) return null;
  const message = `Job "${job}" cannot return to version ${version}, because its ${file.kind} "${file.name}" was removed`;
  const hint = "Choose another version with --to, or run the Compose file of that version.";
  return fault("conflict", message, hint, { job, version, [file.kind]: file.name });
}

/** Stops the current task of a slot, and lets the scheduler replace it. It may have ended. */
export function applyTaskRestart(
  tables: Tables,
  command: CommandOf<"task-restart">,
  change: Change,
): Outcome {
  const task = tables.tasks.all.get(command.task);
  if (task === undefined) return refused(noSuchTask(command.task));
  const job = tables.jobs.rows.get(task.job);
  if (job?.stopped.includes(task.service) === true)
    return refused(isStopped(task.job, task.service));
  const service = job?.spec.services.find(({ name }) => name === task.service);
  const slot = tables.tasks.ofSlot(task.job, task.service, task.slot);
  const isNewest = slot.at(-1) === task;
  const isPastRun = service?.schedule !== undefined && isTerminal(task.state);
  if (service === undefined || !mayHaveSlot(service, task.slot) || !isNewest || isPastRun) {
    const message = `Task ${task.id} is not the current task of ${slotName(task.job, task.service, task.slot)}`;
    const hint = `\`orch ps ${task.job}\` shows the current tasks.`;
    return refused(fault("conflict", message, hint, { task: task.id }));
  }
  if (task.mustRestart === true) return UNCHANGED;
  // If a step fails the second time, that must not take back the release that it has let start.
  if (job !== undefined && task.state === "complete") {
    const next = withClearedVersions(tables, job, job);
    if (!same(job, next))
      tables.putJob({ ...next, modifiedIndex: change.index }, change, null, null);
  }
  // A move or an update that is under way knows its tasks by their ids.
  const isSettled = task.movedFrom === undefined && !slot.some(isSuccessor);
  const isKept = command.keepsContainers === true && isSettled;
  const marked: Task = { ...(job ? keeping(job, task, isKept) : task), mustRestart: true };
  const reason =
    command.cause === undefined
      ? "restarted by a user"
      : "the relay of its Docker socket has ended";
  if (!stopTask(tables, marked, reason, change)) tables.putTask(marked, change, reason);
  return CHANGED;
}
