import { type Fault, fault } from "../../../lib/errors.ts";
import type { Command, CommandOf } from "../../command.ts";
import { type DataOperation, type DataRequest, isOpen, keyOf } from "../../data/records.ts";
import {
  awaitedSnapshots,
  coveredRecords,
  replaceable,
  restoresOf,
  type Snapshot,
} from "../../job-snapshots/snapshots.ts";
import { areWorking } from "../../data/provenance.ts";
import { isDemanded, JOB_REMOVED, verdictOn } from "../../data/verdict.ts";
import { type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { drop } from "../data/kept-data.ts";
import {
  beginSnapshot,
  heldBackTask,
  identitiesOf,
  makeDue,
  saveTheRest,
  skipSnapshot,
} from "../data/snapshot-requests.ts";
import { advanceAll, endOperation } from "../data/steps.ts";
import { takeStep } from "../step.ts";
import { deployedJob, endDeployment } from "../jobs/deployments.ts";
import { returnTo } from "../jobs/verbs.ts";
import { stopTask } from "../stop-task.ts";
import { noteDeletion, switchVersion } from "./restore.ts";
import { sum } from "../../../lib/collections.ts";
import { sentences } from "../../../lib/words.ts";
import { applyJobStop } from "../jobs/jobs.ts";
import { isStep } from "../../jobs/steps.ts";
import { predates } from "../../replay-rules.ts";
import { hasSwarmMeaning } from "../../jobs/job.ts";
import { lackOfSnapshot } from "../../job-snapshots/requirement.ts";
import { rememberImages } from "../jobs/kept-images.ts";
import { same } from "../../equal.ts";

/* Where snapshots and the versions of a job meet. */

const ENDS_OPERATIONS: ReadonlySet<Command["kind"]> = new Set([
  "data-step",
  "mirror-step",
  "data-cancel",
  "data-request",
  "snapshot-restore",
]);

/** Applies a command. A new version of a job may get a snapshot, and must not meet a restore. */
export function withSnapshots(
  tables: Tables,
  command: Command,
  change: Change,
  apply: () => Outcome,
): Outcome {
  const hasData =
    tables.volumes.rows.size > 0 && !predates(tables.cluster.featureLevel, "job-snapshots");
  if (!hasData) return apply();
  const name = deployedJob(command) ?? "";
  const old = tables.jobs.rows.get(name);
  const restore = old && restoresOf(tables.data, old.name).find(({ phase }) => phase !== "install");
  if (old && restore) {
    const hint = `Wait for its end, or run \`orch volume cancel ${restore.volumes[0]?.name}\`.`;
    return refused(fault("conflict", `A snapshot of job "${old.name}" is being restored`, hint));
  }
  const required = ENDS_OPERATIONS.has(command.kind)
    ? tables.dataOperations.rows.where(openRequired, "yes")
    : [];
  if (command.kind === "job-remove") return noteRemoval(tables, command.job, change, apply);
  const outcome = apply();
  for (const [, [first]] of Map.groupBy(required, ({ index }) => index))
    if (first !== undefined) followRequired(tables, first.id, change);
  // A restored job gets its data afterwards.
  const job = command.kind === "job-restore" ? undefined : tables.jobs.rows.get(name);
  if (old && job && job.version > old.version && command.kind !== "service-put")
    rememberImages(tables, old, job.spec);
  const isRollback = command.kind === "job-rollback" || command.kind === "service-rollback";
  if (job && command.kind === "job-put" && command.skipsSnapshot && outcome.kind === "done")
    skipSnapshot(tables, job, change);
  else if (job && job.version > (old?.version ?? 0)) {
    const isOfSwarm = hasSwarmMeaning(job) || command.kind.startsWith("service-");
    const isStrict = tables.cluster.featureLevel >= 5 && !isOfSwarm;
    beginSnapshot(tables, { old, job, isRollback, isStrict }, change);
  }
  if (command.kind === "deployment-end" && outcome.kind === "done" && outcome.changed)
    makeDue(tables, command.job, change);
  return outcome;
}

/** `orch down` and `orch run` can be an update too, so the data remembers its job. */
function noteRemoval(tables: Tables, name: string, change: Change, remove: () => Outcome): Outcome {
  const job = tables.jobs.rows.get(name);
  if (job === undefined || job.removing) return remove();
  const records = coveredRecords(tables.data, job);
  const images = identitiesOf(
    job.spec,
    (each) =>
      awaitedSnapshots(tables.data, name, each.name).length > 0 ||
      heldBackTask(tables, job, each) !== undefined,
  );
  const lastJob = {
    version: job.version,
    images,
    hasWorked: areWorking(tables.data, records, change.timeMs),
  };
  const outcome = remove();
  if (outcome.kind === "done") rememberImages(tables, job, null);
  for (const key of outcome.kind === "done" ? records.map(keyOf) : []) {
    const record = tables.volumes.rows.get(key);
    if (record !== undefined && !record.lastJob?.isSnapshotOwed)
      tables.putVolume({ ...record, lastJob }, change, null);
  }
  return outcome;
}

function openRequired(operation: DataOperation): readonly string[] {
  const { request } = operation;
  return request.kind === "snapshot" && request.isRequired && isOpen(operation) ? ["yes"] : [];
}

/** A required snapshot may fail, be cancelled, or give way to a restore. */
function followRequired(tables: Tables, id: string, change: Change): void {
  const operation = tables.dataOperations.rows.get(id);
  if (operation === undefined) return;
  const { request, phase, failure, provenance } = operation;
  if (request.kind !== "snapshot" || (phase !== "failed" && phase !== "cancelled")) return;
  // Some data can never be captured, such as that of a node without root. Its job must get updates.
  if (failure?.code === "invalid" && !isDemanded(tables.data, operation))
    return saveTheRest(tables, operation, request, change);
  const why = failure ?? fault("conflict", "It was cancelled", "");
  callOff(tables, request, why, provenance?.hasWorked === true, change);
}

/** Applies the step of an operation, with what it means for the job of a snapshot. */
export function applyDataStep(
  tables: Tables,
  step: CommandOf<"data-step">,
  change: Change,
): Outcome {
  const stored = tables.dataOperations.rows.get(step.operation);
  if (stored?.phase !== step.phase || !isOpen(stored)) return UNCHANGED;
  const { request, phase } = stored;
  // The job has been run again since the proposal, and this failure would call its release off.
  const isBack = request.kind === "snapshot" && tables.jobs.rows.has(request.snapshot.job);
  if (tables.cluster.featureLevel >= 5 && isBack && same(step.failure, JOB_REMOVED))
    return UNCHANGED;
  const operation = phase === "queued" ? { ...stored, targets: step.targets } : stored;
  const restored = request.kind === "recover" && phase === "stop" ? request.snapshot : undefined;
  return takeStep({
    failure: step.failure,
    verdict: () => verdictOn(tables.data, operation, change.timeMs),
    advance: () =>
      (restored && switchVersion(tables, restored, operation, change)) ??
      advanceAll(tables, operation, change),
    fail: (failure) => {
      const lacksRoom = request.kind === "snapshot" && failure.code === "too-large";
      if (!lacksRoom || !makesRoom(tables, stored, request, change))
        endOperation(tables, stored, failure, change);
    },
  });
}

type Request = Extract<DataRequest, { kind: "snapshot" }>;

/** Deletes the job's automatic snapshots on the node, and lets the new one begin again. */
function makesRoom(
  tables: Tables,
  operation: DataOperation,
  { snapshot: { job } }: Request,
  change: Change,
): boolean {
  if (operation.phase !== "precopy") return false;
  const earlier = replaceable(tables.data, tables.history.of(job), operation);
  const last = earlier.at(-1);
  if (last === undefined || !mayFitInstead(operation, earlier)) return false;
  for (const row of last.rows) drop(tables, row, change);
  if (tables.cluster.featureLevel >= 5)
    noteDeletion(tables, last, "a newer snapshot needed its room", change);
  tables.dataOperations.put({
    ...operation,
    phase: "queued",
    phaseAtMs: change.timeMs,
    results: [],
  });
  return true;
}

/** The node says how much room it lacks. Nothing is deleted for a snapshot that cannot fit. */
function mayFitInstead({ results, source }: DataOperation, earlier: readonly Snapshot[]): boolean {
  const lacking = results[0]?.failure?.details["lackingBytes"];
  const rows = earlier.flatMap((each) => each.rows).filter(({ node }) => node === source);
  return typeof lacking === "number" && sum(rows.map(({ bytes }) => bytes ?? 0)) >= lacking;
}

/** Ends a deployment that must not go on without its snapshot. No new task has touched the data. */
function callOff(
  tables: Tables,
  { snapshot, awaiting }: Request,
  why: Fault,
  hasWorked: boolean,
  change: Change,
): void {
  const job = tables.jobs.rows.get(snapshot.job);
  if (job === undefined || job.removing) return;
  for (const task of tables.tasks.ofJob(job.name))
    if (awaiting.includes(task.service) && task.released === null)
      stopTask(tables, task, "its snapshot has failed", change);
  const { version } = snapshot;
  const services = tables.history.of(job.name).find((each) => each.version === version)?.services;
  // The user has gone back meanwhile, so the present version needs no snapshot.
  const isBack = job.version > version + 1 && same(services, job.spec.services);
  const isOwed = coveredRecords(tables.data, job).some(({ lastJob }) => lastJob !== undefined);
  if (tables.cluster.featureLevel >= 5 && isBack && !isOwed) return;
  const { message, hint } =
    tables.cluster.featureLevel >= 5
      ? lackOfSnapshot(why)
      : { ...why, message: `The file requires a snapshot, and that has failed: ${why.message}` };
  const cause = sentences(
    message,
    hint,
    awaiting.some((name) => isStep(job.spec, name))
      ? "The job goes back as with `orch rollback`, so its earlier steps run again"
      : null,
  );
  const index = tables.history.rows.get(job.name)?.deployment?.index ?? 0;
  const failure = { code: "update-rolled-back", cause, task: null } as const;
  endDeployment(
    tables,
    { kind: "deployment-end", job: job.name, index, jobIndex: job.modifiedIndex, failure },
    change,
  );
  tables.history.mark(job.name, snapshot.version + 1, job.version, true);
  const reason = `returns to version ${snapshot.version}, because the snapshot has failed`;
  if (returnTo(tables, job, snapshot.version, reason, change).kind !== "refused") return;
  applyJobStop(tables, { kind: "job-stop", job: job.name, service: null }, change);
  // The job keeps the new version, so its data must remember that this needs a snapshot.
  const earlier = services && identitiesOf({ ...job.spec, services }, () => false);
  const allowed = identitiesOf(job.spec, ({ name }) => awaiting.includes(name));
  for (const record of coveredRecords(tables.data, job)) {
    const images = [...new Set([...(earlier ?? record.lastJob?.images ?? []), ...allowed])];
    tables.volumes.put({
      ...record,
      lastJob: { version, images, hasWorked, isSnapshotOwed: true },
    });
  }
}
