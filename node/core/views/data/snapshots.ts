import type { JobView } from "../../../../contract/jobs/jobs.ts";
import type { JobSnapshotView, SnapshotRestoreView } from "../../../../contract/data/snapshots.ts";
import { sum } from "../../../../lib/collections.ts";
import { type Fault, fault } from "../../../../lib/errors.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { datasetsOf } from "../../../../state/data/dataset.ts";
import { recordsOf } from "../../../../state/data/orders.ts";
import {
  type DataOperation,
  isOpen,
  type KeptData,
  keyOf,
  siblingsOf,
  snapshotOperations,
} from "../../../../state/data/records.ts";
import { isReplicated } from "../../../../state/data/replicas.ts";
import {
  findSnapshot,
  isWithin,
  lackingData,
  restoreScope,
} from "../../../../state/job-snapshots/restore-scope.ts";
import {
  areAlike,
  recordsOfJob,
  releasesSince,
  replaceable,
  isOfEarlierUpdate,
  rollbackSnapshot,
  type Snapshot,
  snapshotsOf,
} from "../../../../state/job-snapshots/snapshots.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import {
  automaticRollback,
  differing,
  findVersion,
  type JobVersion,
  rollbackTarget,
} from "../../../../state/jobs/job-history.ts";
import type { VolumeRecord } from "../../../../state/tasks/volume.ts";
import type { Query } from "../../request.ts";
import { noSuchJob, ok, type QueryResult } from "../answer.ts";
import { dateOf } from "../date.ts";
import { fullNameOf, namesOf, placeOf, serviceNames } from "./names.ts";
import type { JobFacts } from "../../../../conditions/jobs.ts";
import type { CommandOf } from "../../../../state/command.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { isDemanded } from "../../../../state/data/verdict.ts";

type Asked = Extract<Query, { kind: "snapshot-plan" }>;

/** The snapshots of a removed job are listed too, so that a user can delete them. */
export function listSnapshots(state: ClusterState, job: string): QueryResult {
  const all = snapshotsOf(state, job);
  if (all.length === 0 && !state.jobs.has(job)) return noSuchJob(state, job);
  return ok(all.map((each) => snapshotView(state, each)));
}

function snapshotView(state: ClusterState, snapshot: Snapshot): JobSnapshotView {
  const { atMs, rows, completedSteps: _steps, ...rest } = snapshot;
  const job = state.jobs.get(snapshot.job);
  const saved = rows.flatMap((row) => state.volumes.get(keyOf(row)) ?? []);
  // Tasks can run well while the site answers only errors. The choice of an undo ignores this mark,
  // because a site may have recovered by itself, and an older snapshot would lose more writes.
  const hasFailed = state
    .versionsOf(snapshot.job)
    .some((each) => each.version === snapshot.version && each.hasFailed);
  return {
    ...rest,
    hasWorked: snapshot.hasWorked && !hasFailed,
    lacking: shortNames(state, job ? lackingData(state, job, atMs, saved) : []),
    at: dateOf(atMs, state),
    bytes: sum(rows.map(({ bytes }) => bytes ?? 0)),
    volumes: rows.map((row) => volumeOf(state, row)),
  };
}

function shortNames(
  state: ClusterState,
  records: readonly Pick<VolumeRecord, "name" | "slot" | "job">[],
): readonly string[] {
  return [...new Set(records.map((record) => namesOf(state, record).shortName))];
}

function volumeOf(state: ClusterState, row: KeptData): JobSnapshotView["volumes"][number] {
  return { ...namesOf(state, row), nodeName: placeOf(state, row.node).nodeName };
}

export function restorePlan(state: ClusterState, asked: Asked): QueryResult {
  const job = state.jobs.get(asked.job);
  if (job === undefined) return noSuchJob(state, asked.job);
  const snapshot = choose(state, job, asked);
  if ("code" in snapshot) return { kind: "refused", fault: snapshot };
  const shared = asked.shared.map((name) => fullNameOf(state, name) ?? name);
  const scope = restoreScope(state, job, snapshot, shared);
  if ("code" in scope) return { kind: "refused", fault: scope };
  const versions = state.versionsOf(job.name);
  const isEarlier = isOfEarlierUpdate(state, versions, snapshot);
  const failed = isEarlier ? undefined : automaticRollback(versions)?.failed;
  const target = versions.find(({ version }) => version === snapshot.version);
  const [present, earlier] = [job.spec.services, target?.services ?? job.spec.services];
  const datasets = datasetsOf(
    state,
    scope.returning.map(({ record }) => record),
  );
  const own = present.filter((each) => !isReplicated(each) && !job.stopped.includes(each.name));
  const services = [
    ...own.map(({ name }) => `${job.name}.${name}`),
    ...[...datasets].flatMap(([, dataset]) => serviceNames(dataset)),
  ];
  return ok({
    snapshot: snapshotView(state, snapshot),
    fromVersion: job.version,
    laterVersion: failed ?? job.version,
    toVersion: target?.version ?? null,
    releases: releasesSince(versions, snapshot),
    changed: [...new Set([...differing(present, earlier), ...differing(earlier, present)])],
    changesProtection: protectionText(present) !== protectionText(earlier),
    volumes: scope.returning.map(({ row }) => volumeOf(state, row)),
    moving: scope.returning.flatMap(({ row, record }) =>
      row.node === record.node ? [] : volumeOf(state, row),
    ),
    staying: scope.staying.map(({ record, jobs }) =>
      Object.assign(namesOf(state, record), { jobs }),
    ),
    lacking: shortNames(state, scope.lacking),
    services: [...new Set(services)].toSorted(),
  } satisfies SnapshotRestoreView);
}

function protectionText(services: Job["spec"]["services"]): string {
  return JSON.stringify(services.flatMap(({ protection }) => protection ?? []));
}

function choose(state: ClusterState, job: Job, { snapshot, to }: Asked): Snapshot | Fault {
  const versions = state.versionsOf(job.name);
  if (snapshot !== null) {
    const found = findSnapshot(state, job.name, snapshot);
    const own = versions.filter(({ lostSnapshot }) => lostSnapshot?.id === snapshot);
    return "code" in found ? withLoss(found, own) : found;
  }
  const named = to === null ? undefined : findVersion(job.name, versions, to);
  if (named !== undefined && "code" in named) return named;
  const found = rollbackSnapshot(state, job, versions, named);
  if (found !== undefined) return found;
  const target = named ?? rollbackTarget(versions, job);
  const what = target === undefined ? "an earlier version" : `version ${target.version}`;
  const hint =
    snapshotsOf(state, job.name).length > 0
      ? `\`orch snapshot ls ${job.name}\` lists the others, and \`orch snapshot restore\` returns to one.`
      : "`orch volume restore` uses a backup, and `orch volume recover` a copy.";
  const message = `Job "${job.name}" has no snapshot from ${what}, so nothing was changed`;
  // Without `to`, the code may have gone back already, and only the data is to follow it.
  const wanted = [target, named ?? versions.at(-1)];
  return withLoss(
    fault("not-found", message, hint, { job: job.name, snapshot: null }),
    versions.filter(({ services }) => wanted.some((it) => it && areAlike(it.services, services))),
  );
}

/** Adds why the cluster has deleted the last snapshot of these versions. */
function withLoss(missing: Fault, versions: readonly JobVersion[]): Fault {
  const { version, lostSnapshot: lost } = versions.findLast((each) => each.lostSnapshot) ?? {};
  if (lost === undefined) return missing;
  const loss = `Snapshot ${lost.id} of version ${version} was deleted, because ${lost.cause}.`;
  return { ...missing, hint: `${loss} ${missing.hint}` };
}

/** Says what has become of the snapshot of the job's last deployment. */
export function deploymentSnapshot(state: ClusterState, { name }: Job): Pick<JobView, "snapshot"> {
  const { firstVersion = Infinity, index = Infinity } = state.deploymentOf(name) ?? {};
  // The snapshot of a service that was held back has an earlier version.
  const isOwn = (operation: DataOperation, version: number): boolean =>
    version + 1 >= firstVersion || operation.index >= index;
  const last = snapshotOperations(state, name).findLast(
    (each) =>
      each.request.kind !== "snapshot" ||
      (each.request.awaiting.length > 0 && isOwn(each, each.request.snapshot.version)),
  );
  // A restore is a deployment without a snapshot.
  if (last?.request.kind !== "snapshot" || isOpen(last)) return {};
  const cancelled = last.phase === "cancelled" ? fault("conflict", "It was cancelled", "") : null;
  const omitted = omittedBy(state, name, [last, ...siblingsOf(state, last)]);
  return { snapshot: { id: last.index, failure: last.failure ?? cancelled, omitted } };
}

/** Names the job's data that was there when these operations began, and that they do not save. */
function omittedBy(
  state: ClusterState,
  name: string,
  operations: readonly DataOperation[],
): readonly string[] {
  const [job, saved] = [state.jobs.get(name), operations.flatMap((each) => recordsOf(state, each))];
  const omitted = (job ? recordsOfJob(state, job) : [])
    .filter(({ isUsed, createdAtMs }) => isUsed && createdAtMs <= (operations[0]?.createdAtMs ?? 0))
    .filter((record) => !saved.some((outer) => isWithin(record, outer)));
  return shortNames(state, omitted);
}

export function snapshotFacts(
  state: ClusterState,
  job: Job,
): Pick<JobFacts, "undoAtMs" | "snapshotFailure"> {
  if (state.keptData.size + state.dataOperations.size === 0) return {};
  const versions = state.versionsOf(job.name);
  const undo = rollbackSnapshot(state, job, versions, undefined);
  const isAdvised = undo?.isAutomatic && !isOfEarlierUpdate(state, versions, undo);
  return {
    undoAtMs: isAdvised ? undo.atMs + state.dateOffsetMs : undefined,
    snapshotFailure: deploymentSnapshot(state, job).snapshot?.failure?.message,
  };
}

/** Describes the snapshot that a submission would ask for. The API asks whether it fits. */
export function plannedSnapshot(
  before: ClusterState,
  command: CommandOf<"job-put">,
  timeMs: Millis,
): object {
  if (before.volumes.size === 0 && command.compose === undefined) return {};
  const [after, job] = [before.copy(), command.spec.name];
  after.apply(before.lastIndex + 1, { command, timeMs, key: null, since: null });
  const operations = snapshotOperations(after, job).filter(({ index }) => index > before.lastIndex);
  const request = operations[0]?.request;
  if (request?.kind !== "snapshot") return {};
  const nodes = operations.flatMap((operation) => {
    const { source: id, volumes } = operation;
    if (id === null) return [];
    const earlier = replaceable(before, after.versionsOf(job), operation);
    const rows = earlier.flatMap((each) => each.rows).filter(({ node }) => node === id);
    const captured = volumes.map((each) => before.volumes.get(keyOf(each)));
    const spareBytes = sum(
      [...rows, ...captured.filter((each) => each?.hasCapture)].map((each) => each?.bytes ?? 0),
    );
    const parts = volumes.flatMap((each) => each.parts);
    return { id, name: placeOf(before, id).nodeName, parts, spareBytes };
  });
  const volumes = operations.flatMap((each) => each.volumes);
  const names = volumes.map((each) => namesOf(after, each).shortName);
  return {
    snapshot: {
      volumes: names,
      omitted: omittedBy(after, job, operations),
      isRequired: request.isRequired,
      isDemanded: operations.some((each) => isDemanded(after, each)),
      nodes,
    },
  };
}
