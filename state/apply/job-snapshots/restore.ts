import { partialFault } from "../../../lib/data-words.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { datasetsOf } from "../../data/dataset.ts";
import { type DataOperation, keyOf, type SnapshotId } from "../../data/records.ts";
import {
  findSnapshot,
  pathUsersOf,
  restoreScope,
  type RestoreScope,
} from "../../job-snapshots/restore-scope.ts";
import { restoresOf, type Snapshot } from "../../job-snapshots/snapshots.ts";
import { inProgress, obstacleOf } from "../../data/verdict.ts";
import { missingJob } from "../../jobs/missing-job.ts";
import { type Outcome, refused } from "../../outcome.ts";
import { blank, type Change, type Tables } from "../../tables/tables.ts";
import { applyDataPrune } from "../data/kept-data.ts";
import { newOperation, queue, refusalOf, volumesOf } from "../data/requests.ts";
import { checkAgain } from "../jobs/deployments.ts";
import { beingRemoved, versionMismatch } from "../jobs/jobs.ts";
import { returnFault, returnTo } from "../jobs/verbs.ts";
import { clonesAtWork } from "../../data/clones.ts";
import { completeSteps } from "../data/completed-steps.ts";
import { isOutdated } from "../../jobs/rollout.ts";

/* A restore is a recovery on each node. The job gets its version when all tasks have stopped. */

export function applySnapshotRestore(
  tables: Tables,
  { job: name, id, shared, ifVersion, stamp, isPartial }: CommandOf<"snapshot-restore">,
  change: Change,
): Outcome {
  const [state, job] = [tables.data, tables.jobs.rows.get(name)];
  if (job === undefined) return refused(missingJob(name, tables.jobs.rows));
  if (job.removing) return refused(beingRemoved(name));
  if (ifVersion !== null && ifVersion !== job.version)
    return refused(versionMismatch(name, ifVersion, job.version));
  const open = restoresOf(state, name).find(({ phase }) => phase !== "install");
  if (open !== undefined) return refused(inProgress(open));
  const snapshot = findSnapshot(state, name, id);
  if ("code" in snapshot) return refused(snapshot);
  if (clonesAtWork(state).some((each) => each.snapshot === id))
    return refused(fault("conflict", `Snapshot ${id} is becoming a clone`, "Choose another one."));
  const scope = restoreScope(state, job, snapshot, shared);
  if ("code" in scope) return refused(scope);
  if (scope.lacking.length > 0 && !isPartial)
    return refused(
      partialFault(
        id,
        scope.lacking.map((each) => each.name),
      ),
    );
  const problem = isOfJob(tables, snapshot) ? returnFault(tables, job, snapshot.version) : null;
  if (problem !== null) return refused(problem);
  for (const operation of drafts(tables, snapshot, scope, change)) {
    const targets =
      "node" in operation.request && operation.request.node ? [operation.request.node] : [];
    const refusal = refusalOf(state, operation) ?? obstacleOf(state, { ...operation, targets });
    if (refusal !== null) return refused(refusal);
  }
  const author = { ...(stamp && { stamp }), ...(change.by !== undefined && { by: change.by }) };
  for (const operation of drafts(tables, snapshot, scope, change))
    queue(tables, { ...operation, author }, change);
  return { kind: "done", changed: true, version: change.index };
}

/** Whether the history has the version. If not, only the data returns, and the plan says so. */
function isOfJob(tables: Tables, { job, version }: SnapshotId): boolean {
  return tables.history.of(job).some((each) => each.version === version);
}

/** Each gets its id when it is read, so read the next one only after this one is queued. */
function* drafts(
  tables: Tables,
  { id, job, version, completedSteps }: Snapshot,
  { returning }: RestoreScope,
  change: Change,
): Iterable<DataOperation> {
  const state = tables.data;
  const snapshot = { id, job, version, ...(completedSteps && { completedSteps }) };
  const { spec, stopped = [] } = state.jobs.get(job) ?? {};
  // Otherwise the release that has spoiled the data could start on its only good copy.
  const mayConsume = isOfJob(tables, snapshot) || stopped.length === spec?.services.length;
  for (const group of Map.groupBy(
    returning,
    ({ row, record }) => `${row.node} ${record.node}`,
  ).values()) {
    const [first] = group;
    if (first === undefined) continue;
    const records = group.map(({ record }) => record);
    // Other jobs that use a returning path stop too.
    const sharers = records.flatMap((record) =>
      pathUsersOf(state, record).flatMap((user) => user.record ?? []),
    );
    const rest = [...datasetsOf(state, [...records, ...sharers])]
      .flatMap(([, dataset]) => dataset.records)
      .filter((each) => !records.includes(each));
    // A later image may declare other anonymous volumes.
    const covered = volumesOf(state, records, true).map((volume) => {
      const saved = group.find(({ row }) => keyOf(row) === keyOf(volume))?.row.parts ?? [];
      const isLacking = ({ id: part }: { readonly id: string }): boolean =>
        !saved.some((each) => each.id === part);
      return Object.assign({}, volume, {
        parts: volume.parts.some(isLacking) ? saved : volume.parts,
      });
    });
    const { name: volume, slot, node, generation, atMs: dataAtMs } = first.row;
    const request = {
      kind: "recover",
      volume,
      slot,
      node,
      generation,
      despiteOwner: true,
      snapshot,
      ...(mayConsume && { mayConsume }),
    } as const;
    const volumes = [...covered, ...volumesOf(state, rest, false)];
    const scope = { source: first.record.node, volumes, generation, dataAtMs };
    yield newOperation(tables, { request, isScheduled: false }, scope, change);
  }
}

/** These words are in the cause of each version that a restore has made. */
export const WITH_DATA = "with the data of snapshot";

/** Gives the job the version of the snapshot whose data is about to be put in place. */
export function switchVersion(
  tables: Tables,
  snapshot: SnapshotId,
  { author }: DataOperation,
  change: Change,
): Fault | null {
  const job = tables.jobs.rows.get(snapshot.job);
  if (job === undefined || job.removing) return fault("conflict", "The job was removed", "");
  const version = isOfJob(tables, snapshot) ? snapshot.version : job.version;
  const cause = `returns to version ${version} ${WITH_DATA} ${snapshot.id}`;
  const outcome = returnTo(
    tables,
    job,
    version,
    cause,
    { ...change, by: author?.by },
    author?.stamp,
  );
  if (outcome.kind === "refused") return outcome.fault;
  const next = tables.jobs.rows.get(job.name) ?? job;
  // Such a task would be taken back with its node, and use the restored data with other code.
  for (const task of tables.cluster.featureLevel >= 5 ? tables.tasks.ofJob(job.name) : [])
    if (task.state === "lost" && task.spec.type === "service" && isOutdated(next, task))
      tables.putTask({ ...task, desired: "stopped", modifiedIndex: change.index }, change, null);
  if (version === snapshot.version)
    completeSteps(tables, next, snapshot.completedSteps ?? [], change);
  if (next.stopped.length < next.spec.services.length)
    checkAgain(tables, next, change, outcome.changed);
  return null;
}

export function applySnapshotRemove(
  tables: Tables,
  { job, id, cause }: CommandOf<"snapshot-remove">,
  change: Change,
): Outcome {
  const snapshot = findSnapshot(tables.data, job, id);
  if ("code" in snapshot) return refused(snapshot);
  const kept = snapshot.rows.map(({ name, slot, node, generation }) => ({
    volume: name,
    slot,
    node,
    generation,
  }));
  const outcome = applyDataPrune(tables, { kind: "data-prune", kept }, change);
  if (outcome.kind === "done") noteDeletion(tables, snapshot, cause, change);
  return outcome;
}

/** `cause` completes "because". There is none if a user has asked for the deletion. */
export function noteDeletion(
  tables: Tables,
  { job, id, version }: SnapshotId,
  cause: string | undefined,
  change: Change,
): void {
  const message = `snapshot ${id} was deleted${cause === undefined ? "" : `, because ${cause}`}`;
  change.events.push({ ...blank(change, "job"), job, message });
  if (cause !== undefined) tables.history.noteLostSnapshot(job, version, { id, cause });
}
