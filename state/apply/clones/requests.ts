import { type Fault, fault } from "../../../lib/errors.ts";
import { escapesOf } from "../../clones/escapes.ts";
import { openVerification } from "../../clones/proofs.ts";
import {
  barePlan,
  type Clone,
  type ClonePlan,
  deniedTo,
  isAtWork,
  isolationOf,
} from "../../data/clones.ts";
import type { CommandOf } from "../../command.ts";
import { missingJob } from "../../jobs/missing-job.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import { timetableKey } from "../../services/timetable.ts";
import { blank, type Change, type Tables } from "../../tables/tables.ts";
import { applyJobRestore, applyJobStop, beingRemoved } from "../jobs/jobs.ts";
import { busyFault, isolationFault, outsideFault } from "./guard.ts";
import { beginRemoval, CANCELLED } from "./steps.ts";
import { commandsOf, otherUsers, overlapFault } from "../../clones/overlaps.ts";
import { jobOfVolume } from "../../indexes.ts";
import { mayJoinOverlay } from "../../overlay/networks.ts";
import { anchorOf } from "../../data/ties.ts";
import { isTerminal } from "../../tasks/task.ts";

/* What users ask of clones. steps.ts takes them from there. */

/** Creates the job of a clone. It stays stopped until it has its data. */
export function applyCloneCreate(
  tables: Tables,
  { plan, spec, contents, stamp }: CommandOf<"clone-create">,
  change: Change,
): Outcome {
  const original = tables.jobs.rows.get(plan.of);
  if (original === undefined) return refused(missingJob(plan.of, tables.jobs.rows));
  const refusal =
    (original.removing ? beingRemoved(plan.of) : null) ??
    rivalFault(tables, plan) ??
    isolationFault(tables, plan, spec, () => true) ??
    overlapFault(tables.data, plan, spec);
  if (refusal !== null) return refused(refusal);
  const isRename = plan.purpose === "rename";
  const stopped = spec.services.map(({ name }) => name);
  const origin = isRename ? original.origin : null;
  const confinement = original.confinement && { trusted: [] };
  const outcome = applyJobRestore(
    tables,
    { kind: "job-restore", spec, stopped, version: 1, origin, contents, stamp, confinement },
    change,
    `was made from version ${plan.version} of ${plan.of}`,
  );
  const job = tables.jobs.rows.get(spec.name);
  if (outcome.kind === "refused" || job === undefined) return outcome;
  const { foundPaths } = original;
  const verifies = plan.purpose === "verify" && { verifies: plan.of };
  // Under its new name, a tied service begins on the machine that it needs.
  const [caller] = (isRename ? original.spec.services : []).flatMap(
    (each) => anchorOf(tables.data, original, each)?.node ?? [],
  );
  const places = { ...(foundPaths && { foundPaths }), ...(caller && { caller }) };
  tables.putJob({ ...job, ...places, ...verifies }, change, null, null);
  if (isRename) applyJobStop(tables, { kind: "job-stop", job: plan.of, service: null }, change);
  tables.clones.put(newClone(tables, plan, change));
  return outcome;
}

function newClone(tables: Tables, plan: ClonePlan, { index, timeMs }: Change): Clone {
  const { proof, doubt } = (plan.purpose === "verify" && tables.clones.rows.get(plan.name)) || {};
  const times = { index, createdAtMs: timeMs, phaseAtMs: timeMs, phaseIndex: index };
  const earlier = { ...(proof && { proof }), ...(doubt && { doubt }) };
  return { ...plan, ...times, ...earlier, phase: "queued", failure: null };
}

function rivalFault(tables: Tables, { name, of, purpose }: ClonePlan): Fault | null {
  const rivals = [name, of].flatMap((each) => tables.clones.rows.get(each) ?? []);
  const busy =
    (purpose === "verify" ? openVerification(tables.data) : undefined) ?? rivals.find(isAtWork);
  if (busy !== undefined) return busyFault(busy);
  const isClone = isolationOf(tables.data, name) !== undefined;
  if (isClone || tables.jobs.rows.has(name)) {
    const hint = `Choose another name${isClone ? `, or delete that clone with \`orch down -v ${name}\`` : ""}.`;
    return fault("conflict", `There is already a job "${name}", or its data`, hint, { job: name });
  }
  if (purpose !== "rename") return null;
  if (tables.repositories.rows.has(of)) {
    const hint = `Run \`orch git rm ${of}\` first, and \`orch git add ${name}\` afterwards.`;
    return fault("conflict", `Job "${of}" follows a repository`, hint, { job: of });
  }
  // The stop would interrupt a migration.
  const commands = commandsOf(tables.data, of).flatMap((each) => tables.tasks.ofJob(each.name));
  const isDeploying = tables.history.rows.get(of)?.deployment?.end === null;
  if (isDeploying || commands.some(({ state }) => !isTerminal(state))) {
    const message = `Job "${of}" is being deployed, or runs a one-off command`;
    return fault("conflict", message, "Try again afterwards.", { job: of });
  }
  if (isolationOf(tables.data, of) === undefined) return null;
  const message = `Job "${of}" is isolated, and would no longer be so under a new name`;
  return fault("conflict", message, `Use \`orch job clone ${of} ${name}\`.`, { job: of });
}

/** Restores a job from a backup. If it is isolated, the services that would escape stay stopped. */
export function applyIsolatedRestore(
  tables: Tables,
  command: CommandOf<"job-restore">,
  change: Change,
): Outcome {
  const { spec, isolation, otherName: of } = command;
  if (isolation === undefined) {
    const outcome = applyJobRestore(tables, command, change);
    if (outcome.kind === "done" && of !== undefined && !tables.clones.rows.has(spec.name)) {
      const rename = newClone(tables, barePlan({ name: spec.name, of, purpose: "rename" }), change);
      tables.clones.put({ ...rename, phase: "done", isPast: true });
    }
    return outcome;
  }
  if (tables.jobs.rows.has(spec.name) && isolationOf(tables.data, spec.name) === undefined) {
    const message = `Job "${spec.name}" already exists, and is not isolated`;
    return refused(fault("conflict", message, "Try the restore in a new cluster."));
  }
  const plan = { ...barePlan({ name: spec.name, ...isolation }), ...isolation };
  const stopped = spec.services
    .filter((each) => command.stopped.includes(each.name) || escapesOf(each).length > 0)
    .map(({ name }) => name);
  const refusal = isolationFault(tables, plan, spec, (name) => !stopped.includes(name));
  if (refusal !== null) return refused(refusal);
  const outcome = applyJobRestore(tables, { ...command, stopped }, change);
  if (outcome.kind === "done")
    tables.clones.put({ ...newClone(tables, plan, change), phase: "done" });
  return outcome;
}

export function applyCloneFail(
  tables: Tables,
  { plan, failure }: CommandOf<"clone-fail">,
  change: Change,
): Outcome {
  const old = tables.clones.rows.get(plan.name);
  if (old !== undefined && old.phase !== "gone") return refused(busyFault(old));
  const doubt = { atMs: change.timeMs, failure };
  tables.clones.put({ ...newClone(tables, plan, change), phase: "gone", failure, doubt });
  const message = `its backup could not be verified: ${failure.message}`;
  change.events.push({ ...blank(change, "job"), job: plan.of, message });
  return CHANGED;
}

export function applyCloneRemove(
  tables: Tables,
  { job, check }: CommandOf<"clone-remove">,
  change: Change,
): Outcome {
  const clone = isolationOf(tables.data, job);
  if (check !== undefined && (clone?.index !== check.index || clone.phase !== "check"))
    return UNCHANGED;
  if (clone === undefined || clone.purpose === "trial") return refused(noClone(job));
  if (clone.phase === "stop" || clone.phase === "remove") return UNCHANGED;
  for (const { name } of isAtWork(clone) ? [] : tables.volumes.rows.where(jobOfVolume, job))
    for (const user of otherUsers(tables.data, job, name)) {
      const hint = `\`orch down ${job}\` removes the clone, and keeps its data.`;
      return refused(fault("conflict", `Job "${user.name}" uses ${name}`, hint, { job }));
    }
  const cancelled = isAtWork(clone) ? CANCELLED : null;
  beginRemoval(tables, clone, check === undefined ? cancelled : check.failure, change);
  return CHANGED;
}

export function applyCloneAllow(
  tables: Tables,
  { job: name, permissions, isAllowed }: CommandOf<"clone-allow">,
  change: Change,
): Outcome {
  const [clone, job] = [isolationOf(tables.data, name), tables.jobs.rows.get(name)];
  if (job === undefined) return refused(missingJob(name, tables.jobs.rows));
  if (clone === undefined) return refused(noClone(name));
  if (isAtWork(clone)) return refused(busyFault(clone));
  const others = clone.allowed.filter((each) => !permissions.includes(each));
  const allowed = [...new Set([...others, ...(isAllowed ? permissions : [])])];
  if (allowed.length === clone.allowed.length) return UNCHANGED;
  const next = { ...clone, allowed };
  const runs = (service: string): boolean => !job.stopped.includes(service);
  const isOutside = job.spec.services.some((each) => mayJoinOverlay(each) && !each.overlay);
  if (isOutside && !allowed.includes("outbound")) return refused(outsideFault(name));
  const refusal = isAllowed ? null : isolationFault(tables, next, job.spec, runs);
  if (refusal !== null) return refused(refusal);
  if (clone.purpose === "trial" && deniedTo(next).length === 0) tables.clones.remove(name);
  else tables.clones.put(next);
  const message = `${isAllowed ? "is" : "is no longer"} allowed: ${permissions.join(", ")}`;
  // Without its timing, a schedule gets its next date anew.
  for (const service of permissions.includes("schedules") ? job.spec.services : []) {
    const old = tables.timetables.rows.get(timetableKey(name, service.name));
    if (old && old.timing !== null)
      tables.timetables.put({ ...old, timing: null, nextDateMs: null, revision: old.revision + 1 });
  }
  tables.putJob({ ...job, modifiedIndex: change.index }, change, null, message);
  return CHANGED;
}

function noClone(job: string): Fault {
  return fault("conflict", `Job "${job}" is no clone`, "`orch job clone` makes one.", { job });
}
