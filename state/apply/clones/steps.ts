import { type Fault, fault } from "../../../lib/errors.ts";
import { type Clone, isAtWork } from "../../data/clones.ts";
import { cloneVerdict } from "../../clones/verdict.ts";
import type { CommandOf } from "../../command.ts";
import { type Outcome, UNCHANGED } from "../../outcome.ts";
import { blank, type Change, type Tables } from "../../tables/tables.ts";
import { checkAgain } from "../jobs/deployments.ts";
import { applyJobStop, startJob } from "../jobs/jobs.ts";
import { applyJobRemove } from "../jobs/removal.ts";
import { takeStep } from "../step.ts";
import { captureOriginal, deleteData, endFilling, fillClone } from "./data.ts";
import { commandsOf } from "../../clones/overlaps.ts";

/* A clone either gets all its data and starts, or is removed with all that it has got. */

export const CANCELLED: Fault = fault("conflict", "A user has removed it", "");

/** Called before a job is removed, after which nothing would know an unfinished clone's data. */
export function cancelClone(tables: Tables, job: string, change: Change): boolean {
  const clone = tables.clones.rows.get(job);
  if (clone === undefined || !isAtWork(clone) || clone.phase === "remove") return false;
  if (clone.phase !== "stop") beginRemoval(tables, clone, CANCELLED, change);
  advance(tables, tables.clones.rows.get(job) ?? clone, change);
  return true;
}

export function applyCloneStep(
  tables: Tables,
  { job, index, phase }: CommandOf<"clone-step">,
  change: Change,
): Outcome {
  const clone = tables.clones.rows.get(job);
  if (clone?.index !== index || clone.phase !== phase) return UNCHANGED;
  return takeStep({
    verdict: () => cloneVerdict(tables.data, clone, change.timeMs),
    advance: () => advance(tables, clone, change),
    fail: (failure) => beginRemoval(tables, clone, failure, change),
  });
}

function advance(tables: Tables, clone: Clone, change: Change): Fault | null {
  const { name, phase, source, data } = clone;
  const enter = (next: Clone["phase"], changes: Partial<Clone> = {}): null =>
    putPhase(tables, { ...clone, ...changes }, next, change);
  if (phase === "queued" && source.kind === "now" && data.some(({ isInPlace }) => !isInPlace))
    return (
      captureOriginal(tables, clone, change) ??
      enter("snapshot", { snapshot: change.index, dataAtMs: change.timeMs })
    );
  if (phase === "queued" || phase === "snapshot")
    return fillClone(tables, clone, change) ?? enter("data");
  if (phase === "data") {
    endFilling(tables, clone, change);
    const refusal = start(tables, name, clone, `starts with the data of ${clone.of}`, change);
    return refusal ?? enter(clone.purpose === "verify" ? "check" : "done");
  }
  if (phase === "stop") {
    deleteData(tables, clone, change);
    tables.removeJobSecret("env", name, change);
    if (tables.jobs.rows.has(name))
      applyJobRemove(tables, { kind: "job-remove", job: name, force: true }, change);
    return enter("remove");
  }
  if (phase === "remove") return enter("gone");
  const isRenamed = clone.purpose === "rename" && phase === "done" && !clone.isPast;
  if (isRenamed && tables.cluster.featureLevel >= 5) return enter("done", { isPast: true });
  tables.clones.remove(name);
  return null;
}

function putPhase(tables: Tables, clone: Clone, phase: Clone["phase"], change: Change): null {
  tables.clones.put({ ...clone, phase, phaseAtMs: change.timeMs, phaseIndex: change.index });
  tables.jobChanges.add(clone.name);
  return null;
}

function start(
  tables: Tables,
  name: string,
  { stopped }: Clone,
  how: string,
  change: Change,
): Fault | null {
  const job = tables.jobs.rows.get(name);
  if (job === undefined || job.removing || job.stopped.length < job.spec.services.length)
    return null;
  const outcome = startJob(tables, job, stopped, how, change, undefined);
  if (outcome.kind === "refused") return outcome.fault;
  if (outcome.changed) checkAgain(tables, tables.jobs.rows.get(name) ?? job, change, true);
  return null;
}

/** `failure` is null if a verification has passed, or if a user deletes a complete clone. */
export function beginRemoval(
  tables: Tables,
  clone: Clone,
  failure: Fault | null,
  change: Change,
): void {
  const { name, of, purpose } = clone;
  endFilling(tables, clone, change);
  if (tables.jobs.rows.has(name))
    applyJobStop(tables, { kind: "job-stop", job: name, service: null }, change);
  for (const { name: job } of commandsOf(tables.data, name))
    applyJobRemove(tables, { kind: "job-remove", job, force: true }, change);
  if (purpose === "rename") start(tables, of, clone, "keeps its name", change);
  const judged = purpose === "verify" ? withVerdict(clone, failure, change) : clone;
  putPhase(tables, { ...judged, failure }, "stop", change);
  const what = { verify: "its backup", rename: "its new name", clone: `its clone ${name}` };
  if (purpose === "trial" || (failure === null && purpose !== "verify")) return;
  const message = `${what[purpose]} ${failure ? `has failed: ${failure.message}` : "was proven"}`;
  change.events.push({ ...blank(change, "job"), job: of, message });
}

function withVerdict(clone: Clone, failure: Fault | null, { timeMs: atMs }: Change): Clone {
  const { doubt: _doubt, ...rest } = clone;
  if (failure !== null) return { ...rest, doubt: { atMs, failure } };
  const [tookMs, omitted] = [
    atMs - clone.createdAtMs,
    [...clone.without, ...clone.stopped, ...clone.empty],
  ];
  return { ...rest, proof: { atMs, tookMs, dataAtMs: clone.dataAtMs ?? 0, omitted } };
}
