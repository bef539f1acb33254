import { fault } from "../../../lib/errors.ts";
import { sentences } from "../../../lib/words.ts";
import type { Command, CommandOf } from "../../command.ts";
import { recordsOf } from "../../data/orders.ts";
import { isOpen, type TakeOver } from "../../data/records.ts";
import { GO } from "../../data/step.ts";
import { busyTakeOvers, composeOrderId, openTakeOver } from "../../data/take-overs.ts";
import { jobOfVolume } from "../../indexes.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import { blank, type Change, type Tables } from "../../tables/tables.ts";
import { takeOverVerdict } from "../../take-over/verdict.ts";
import { dropCapture } from "../data/kept-data.ts";
import { volumesOf } from "../data/requests.ts";
import { makeDue } from "../data/snapshot-requests.ts";
import { endOperation } from "../data/steps.ts";
import { deployedJob } from "../jobs/deployments.ts";
import { applyJobStop } from "../jobs/jobs.ts";
import { applyJobRemove } from "../jobs/removal.ts";
import { takeStep } from "../step.ts";

/** Returns the outcome of a command that concerns an open take-over. Null for all others. */
export function applyToTakeOver(tables: Tables, command: Command, change: Change): Outcome | null {
  if (tables.takeOvers.rows.size === 0) return null;
  if (command.kind === "data-result") return applyResult(tables, command, change);
  const job = deployedJob(command) ?? (command.kind === "one-off-create" ? command.job : "");
  if (openTakeOver(tables.data, job) === undefined) return null;
  // A user whose connection has broken repeats the command, and only wants to follow it.
  if (command.kind === "job-put" && command.compose?.isTakeOver === true)
    return { kind: "done", changed: false, version: tables.jobs.rows.get(job)?.version ?? 0 };
  const hint = `Wait for its end. \`orch stop ${job}\` calls it off, and Compose runs again.`;
  return refused(fault("conflict", `Job "${job}" is being taken over from Compose`, hint, { job }));
}

function applyResult(
  tables: Tables,
  { node, order, result: { failure } }: CommandOf<"data-result">,
  change: Change,
): Outcome | null {
  const open = busyTakeOvers(tables.data).find(
    (each) => each.node === node && composeOrderId(each) === order,
  );
  if (open === undefined || !["stop", "resume", "done"].includes(open.phase)) return null;
  const cause = failure && sentences(failure.message, failure.hint);
  const { isRemovalDue, ...rest } = open;
  if (isRemovalDue) tables.takeOvers.put({ ...rest, ...(cause && { removalFailure: cause }) });
  else if (open.phase === "resume")
    enter(tables, { ...open, phase: "failed", ...(cause && { resumeFailure: cause }) }, change);
  else if (cause === undefined) enter(tables, { ...open, phase: "snapshot" }, change);
  else enter(tables, { ...open, phase: "undo", failure: { cause, task: null } }, change);
  return CHANGED;
}

export function applyTakeOverStep(
  tables: Tables,
  { job, from, to, failure }: CommandOf<"take-over-step">,
  change: Change,
): Outcome {
  const open = openTakeOver(tables.data, job);
  if (open?.phase !== from) return UNCHANGED;
  const unresumed = to === "failed" && failure !== null && { resumeFailure: failure.cause };
  const removal =
    to === "done" && tables.cluster.featureLevel >= 5 && ({ isRemovalDue: true } as const);
  const next = { ...open, phase: to, failure: open.failure ?? failure, ...unresumed, ...removal };
  const move = (): void => enter(tables, next, change);
  // Release 0.4.0 takes the step unchecked. A preview skips the phases in which a node must answer.
  const isChecked = tables.cluster.featureLevel >= 5 && !(from === "prepare" && to === "start");
  const verdict = () => (isChecked ? takeOverVerdict(tables.data, open, change.timeMs) : GO);
  return takeStep({ failure, verdict, advance: move, fail: move });
}

function enter(tables: Tables, takeOver: TakeOver, change: Change): void {
  const { job, phase, snapshot, startedAtMs } = takeOver;
  putTakeOver(tables, { ...takeOver, phaseAtMs: change.timeMs }, change);
  const operation = tables.dataOperations.rows.get(snapshot ?? "");
  if (operation !== undefined && isOpen(operation) && phase === "snapshot") {
    // The anonymous data has moved to the job's volumes.
    const volumes = volumesOf(tables.data, recordsOf(tables.data, operation), true);
    tables.dataOperations.put({ ...operation, volumes });
    makeDue(tables, job, change);
  }
  if (phase !== "undo" && phase !== "failed") return;
  if (operation !== undefined && isOpen(operation))
    endOperation(tables, operation, "cancelled", change);
  if (phase === "undo")
    return void applyJobStop(tables, { kind: "job-stop", job, service: null }, change);
  // The data is Compose's again, so that the next try begins as the first one did.
  for (const record of tables.volumes.rows.where(jobOfVolume, job))
    if (record.createdAtMs === startedAtMs) {
      dropCapture(tables, record, change);
      tables.removeVolume(record, change, null);
    }
  applyJobRemove(tables, { kind: "job-remove", job, force: true }, change);
}

export function putTakeOver(tables: Tables, takeOver: TakeOver, change: Change): void {
  const { job, node } = takeOver;
  tables.takeOvers.put(takeOver);
  tables.jobChanges.add(job);
  change.events.push({ ...blank(change, "job"), job, node, message: takeOverText(takeOver) });
}

/** Says where a take-over stands, for events and clients. */
export function takeOverText({ phase, nodeName, failure, resumeFailure }: TakeOver): string {
  const containers = `Compose's containers on ${nodeName}`;
  const outcome =
    resumeFailure === undefined
      ? `${containers} are as they were before`
      : `${containers} could not all be started again: ${resumeFailure}`;
  return {
    prepare: `the take-over is being prepared, while ${containers} go on`,
    stop: `${containers} are stopping`,
    snapshot: `${containers} have stopped`,
    start: "its tasks are starting with Compose's data",
    done: `it has been taken over from Compose on ${nodeName}`,
    undo: `the take-over is being undone: ${failure?.cause}`,
    resume: `${containers} are starting again`,
    failed: `the take-over has failed, and ${outcome}`,
  }[phase];
}
