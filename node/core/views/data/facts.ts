import { isStep } from "../../../../state/jobs/steps.ts";
import { repositoryDrafts, unprovenConditions } from "../../../../conditions/backups.ts";
import { about, Clock } from "../../../../conditions/condition.ts";
import {
  type BackupFacts,
  type CopyFacts,
  lateBackup,
  type Schedule,
  stuckOrder,
  type VolumeFacts,
} from "../../../../conditions/data.ts";
import type { Condition } from "../../../../contract/conditions.ts";
import { volumesInWords } from "../../../../lib/data-words.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { copyMachines } from "../../../../scheduler/data/targets.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { datasetOf } from "../../../../state/data/dataset.ts";
import { copiesOf, keptOf, nodeOfDropped } from "../../../../state/data/kept.ts";
import { backupGap, snapshotGap } from "../../../../state/data/gaps.ts";
import { GLOBAL_HINT, GLOBAL_REASON, globalPaths } from "../../../../state/data/global-paths.ts";
import { isOnNetwork } from "../../../../state/data/path-survey.ts";
import { isPhantom } from "../../../../state/data/scaled-away.ts";
import { dropOrder, orderId } from "../../../../state/data/orders.ts";
import { protectionOf, wantsBackup } from "../../../../state/data/protection.ts";
import {
  type BackupTarget,
  type DataOperation,
  isOpen,
  replacesData,
  keyOf,
  openOperations,
  operationsOn,
  operationsWith,
  takesTurn,
} from "../../../../state/data/records.ts";
import { isReady, replicaOn } from "../../../../state/data/verdict.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import {
  beforeBranches,
  recordsOfJob,
  snapshotsOf,
} from "../../../../state/job-snapshots/snapshots.ts";
import type { VolumeRecord } from "../../../../state/tasks/volume.ts";
import { momentOf, namesOf, placeOf, volumeWords } from "./names.ts";
import { type DataContext, operationViews, progressOn } from "./operations.ts";
import { newestBackup, sourceOf } from "./rescue.ts";
import { pointsFor } from "./recovery-plan.ts";

/* Collects what the state knows for the rules of conditions/data.ts. */

export function volumeFacts(
  state: ClusterState,
  job: Job,
  timeMs: Millis,
  clock: Clock,
): readonly VolumeFacts[] {
  const hasSettings = job.spec.services.some(({ protection }) => protection !== undefined);
  const viewOf = operationViews(state, { manager: null, timeMs });
  const recorded = recordsOfJob(state, job).flatMap((record) => {
    if (isPhantom(state, record)) return [];
    const past = operationsOn(state, [record]);
    const replacement = past.filter(isOpen).findLast(replacesData) ?? past.findLast(replacesData);
    const moving =
      replacement && isOpen(replacement) && replacement.targets.every((id) => isReady(state, id))
        ? replacement
        : undefined;
    const returned = keptOf(state, record).find(
      ({ kind, isMoved, isPartial, node }) =>
        kind === "left" && !isMoved && !isPartial && isReady(state, node),
    );
    // While the owner is away, its own condition and that of its services say enough.
    const isDue = record.isUsed && isReady(state, record.node) && !record.lineage?.break;
    const sinceMs = Math.max(record.createdAtMs, job.updatedAtMs, replacement?.phaseAtMs ?? 0);
    const copies = isDue && hasSettings ? copyFacts(state, record, past, sinceMs) : null;
    const backups = [...state.backupTargets.values()].flatMap((target) => {
      if (!isDue || !wantsBackup(state, record, target.name)) return [];
      const atMs = record.backups?.find((each) => each.target === target.name)?.atMs ?? null;
      const tries = past.filter(
        ({ request }) => request.kind === "backup" && request.target === target.name,
      );
      return backupFacts(state, target, atMs, tries, sinceMs);
    });
    const undoneStep = undoneStepOf(state, job, past);
    const source = isDue && record.isMissing ? sourceOf(state, record, timeMs, clock) : null;
    const replaced = keptOf(state, record).findLast(({ remade }) => remade?.volume === record.name);
    const lineage = lineageFacts(state, record);
    const gap = gapFacts(state, record);
    const facts = [
      copies,
      backups[0],
      moving,
      returned,
      undoneStep,
      source,
      replaced,
      lineage,
      gap,
    ];
    if (!facts.some(Boolean)) return [];
    return {
      title: volumesInWords([namesOf(state, record)]),
      words: volumeWords(state, record),
      copies,
      backups,
      undoneStep,
      lineage,
      gap,
      missing: source ? { ...source, ...placeOf(state, record.node) } : undefined,
      replaced: replaced && momentOf(state, replaced),
      replacement: moving && viewOf(moving),
      returned: returned && { ...momentOf(state, returned), hasGoneBack: returned.hasGoneBack },
    };
  });
  return [...recorded, ...globalPathFacts(state, job)];
}

/** No snapshot is taken for such a path, so it is a problem only with a backup target. */
function globalPathFacts(state: ClusterState, job: Job): readonly VolumeFacts[] {
  return (state.backupTargets.size === 0 ? [] : globalPaths(state, job, "backup")).map((path) => ({
    title: volumesInWords([namesOf(state, path)]),
    words: [path.name],
    copies: null,
    backups: [],
    replacement: undefined,
    returned: undefined,
    missing: undefined,
    replaced: undefined,
    undoneStep: undefined,
    gap: { lacking: "backup", reason: GLOBAL_REASON, hint: GLOBAL_HINT },
  }));
}

/** A path that its node has yet to survey needs no choice so far. */
function gapFacts(state: ClusterState, record: VolumeRecord): VolumeFacts["gap"] {
  if (record.survey === undefined && !isOnNetwork(record)) return undefined;
  const [ofBackups] = state.backupTargets
    .keys()
    .flatMap((name) => [backupGap(state, record, name)])
    .filter((each) => each !== null);
  const ofSnapshots = snapshotGap(state, record);
  const lacking = [ofBackups && "backup", ofSnapshots && "snapshot"].filter(Boolean).join(" or ");
  const reason = ofBackups ?? ofSnapshots;
  return reason === null ? undefined : { lacking, reason };
}

function lineageFacts(state: ClusterState, record: VolumeRecord): VolumeFacts["lineage"] {
  const { break: found, isReplaced, loss } = record.lineage ?? {};
  if ((found ?? isReplaced ?? loss) === undefined) return undefined;
  const dataset = datasetOf(state, record);
  const copy = pointsFor(state, record, dataset).find(({ isUsable }) => isUsable);
  // A snapshot shares the fate of its disk.
  const harmed = found === "older" || found === "unmounted" ? record.node : null;
  const all = snapshotsOf(state, record.job);
  const snapshot =
    found === undefined
      ? beforeBranches(state, all, record)[0]
      : all.find(
          ({ rows, isComplete }) =>
            isComplete && rows.some(({ name, node }) => name === record.name && node !== harmed),
        );
  const [backup, { dateOffsetMs }] = [newestBackup(state, record), state];
  return {
    nodeName: placeOf(state, record.node).nodeName,
    break: found,
    isReplaced,
    loss: loss && {
      ...loss,
      dataset: keyOf(dataset.records[0] ?? record),
      fromMs: loss.fromMs + dateOffsetMs,
      untilMs: loss.untilMs + dateOffsetMs,
    },
    copy: copy && momentOf(state, copy),
    backup: backup && { ...backup, atMs: backup.atMs + dateOffsetMs },
    snapshot: snapshot && {
      id: snapshot.id,
      job: snapshot.job,
      atMs: snapshot.atMs + dateOffsetMs,
    },
  };
}

/** A user who changes the job afterwards may have gone back to code that fits the data. */
function undoneStepOf(
  state: ClusterState,
  job: Job,
  past: readonly DataOperation[],
): string | undefined {
  const rescue = past.findLast(
    (each) => each.phase === "done" && replacesData(each) && each.request.kind !== "move",
  );
  if (rescue === undefined || rescue.phaseAtMs < job.updatedAtMs) return undefined;
  // A snapshot returns with the version whose steps it has had.
  if (rescue.request.kind === "recover" && rescue.request.snapshot) return undefined;
  const step = job.spec.services.find(({ name }) => {
    const last = state.tasksOfSlot(job.name, name, 1).at(-1);
    const endMs = last?.state === "complete" ? (last.finishedAtMs ?? 0) : 0;
    return endMs > rescue.dataAtMs && endMs < rescue.createdAtMs && isStep(job.spec, name);
  });
  return step && `${job.name}.${step.name}`;
}

function outcomeOf(tries: readonly DataOperation[]): Pick<Schedule, "isBusy" | "failure"> {
  const last = tries.findLast(({ phase }) => phase === "done" || phase === "failed");
  return { isBusy: tries.some(isOpen), failure: last?.failure ?? null };
}

function copyFacts(
  state: ClusterState,
  record: VolumeRecord,
  past: readonly DataOperation[],
  sinceMs: Millis,
): CopyFacts | null {
  const { copies: wanted, everyMs } = protectionOf(state, [record]);
  if (wanted === 0) return null;
  const first = past.find(takesTurn)?.request;
  const copies = copiesOf(state, record).filter(
    ({ node }) => node !== record.node && isReady(state, node),
  );
  // An upgrade gives copies to an anonymous volume inside a mount. It joins the mount's next one.
  const around = record.anonymous && copies.length === 0 ? datasetOf(state, record).records : [];
  const nextMs = around.flatMap((each) => copiesOf(state, each)).map(({ atMs }) => atMs + everyMs);
  return {
    wanted,
    everyMs,
    sinceMs: Math.max(sinceMs, ...nextMs) + state.dateOffsetMs,
    timesMs: copies.map(({ atMs }) => atMs + state.dateOffsetMs),
    waitsFor: first?.kind === "backup" ? first.target : null,
    machines: () => copyMachines(state, record).length,
    isBesideReplicas:
      copies.length > 0 && copies.every(({ node }) => replicaOn(state, [record], node) !== null),
    ...outcomeOf(
      past.filter(({ request, source }) => request.kind === "copy" && source === record.node),
    ),
  };
}

/** A target without a schedule is never late. */
function backupFacts(
  { dateOffsetMs }: ClusterState,
  { name: target, everyMs, createdAtMs, restoring, repository }: BackupTarget,
  savedAtMs: Millis | null,
  tries: readonly DataOperation[],
  wantedAtMs: Millis,
): readonly BackupFacts[] {
  const atMs = savedAtMs === null ? null : savedAtMs + dateOffsetMs;
  const sinceMs = Math.max(wantedAtMs, createdAtMs) + dateOffsetMs;
  if (everyMs === null) return [];
  const restoreFrom = restoring ? repository : null;
  return [{ target, everyMs, atMs, sinceMs, restoreFrom, ...outcomeOf(tries) }];
}

/** The conditions that belong to no job. Some follow from reports that are not in the state. */
export function clusterDataConditions(
  state: ClusterState,
  context: DataContext,
): readonly Condition[] {
  const clock = new Clock(context.timeMs + state.dateOffsetMs);
  const late = [...state.backupTargets.values()]
    .flatMap((target) => {
      const tries = operationsWith(state, target.name).filter(({ source }) => source === null);
      return backupFacts(state, target, target.savedAtMs, tries, 0);
    })
    .flatMap((backup) => Array.from(lateBackup("the cluster's state", backup, clock)));
  const stuck = [...state.nodes.values()].flatMap((node) => stuckOn(state, node, context));
  const repositories = repositoryDrafts([...state.backupTargets.values()]);
  const unproven = unprovenConditions([...state.clones.values()], state.dateOffsetMs);
  return [...stuck, ...about("cluster", "", [...repositories, ...late.slice(0, 1)]), ...unproven];
}

function stuckOn(
  state: ClusterState,
  { id, name, liveness }: NodeRecord,
  context: DataContext,
): readonly Condition[] {
  if (liveness !== "ready" || !context.dataReports?.(id).length) return [];
  const orders = [
    ...openOperations(state, id)
      .filter(({ phase }) => phase === "install")
      .map((each) => ["install", orderId(each), each.volumes] as const),
    ...state.keptData
      .where(nodeOfDropped, id)
      .map((row) => ["drop", dropOrder(row).id, [row]] as const),
  ];
  for (const [kind, order, volumes] of orders) {
    const trouble = progressOn(context, id, order)?.trouble;
    if (trouble === undefined) continue;
    const title = volumesInWords(volumes.map((each) => namesOf(state, each)));
    return about("node", name, [stuckOrder(name, kind, title, trouble)]);
  }
  return [];
}
