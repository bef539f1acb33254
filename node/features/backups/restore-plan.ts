import type {
  DataPlanView,
  SnapshotChoice,
  VolumeChoice,
  VolumePlanView,
} from "../../../contract/data/backups.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { datasetOf, datasetsOf } from "../../../state/data/dataset.ts";
import { isHostFolder, usesOf } from "../../../state/data/protection.ts";
import { type BackupTarget, keyOf } from "../../../state/data/records.ts";
import { isReady } from "../../../state/data/verdict.ts";
import { nodeOfVolume } from "../../../state/indexes.ts";
import { isIrreplaceable } from "../../../state/data/path-survey.ts";
import { type VolumeRecord } from "../../../state/tasks/volume.ts";
import { volumeWords } from "../../core/views/data/names.ts";
import {
  chooseState,
  clustersHint,
  hasVolume,
  historyOf,
  isFromFailing,
  lineageOf,
  namedLineage,
  noSnapshot,
  type Snapshot,
  snapshotView,
  volumeViews,
} from "./snapshots.ts";
import {
  lastOfWriters,
  lineOf,
  namedSnapshot,
  ofOneWriter,
  otherWriter,
  roundsOf,
} from "./writers.ts";
import { isDenied } from "../../../state/data/clones.ts";
import { lacksData, setOf } from "../../../state/data/mirror-sets.ts";

/* Decides which data a restore takes from which snapshot. */

const RECENT_MS = 7 * 86_400_000;

function planOf(
  state: ClusterState,
  records: readonly VolumeRecord[],
  snapshot: Snapshot | undefined,
): DataPlanView {
  const saved = records.filter((each) => snapshot !== undefined && hasVolume(snapshot, each));
  return {
    snapshot: snapshot === undefined ? null : snapshotView(state, snapshot),
    volumes: volumeViews(state, saved),
    lacking: volumeViews(
      state,
      records.filter((each) => !saved.includes(each)),
    ),
  };
}

export function recordNamed(state: ClusterState, name: string, slot: number): VolumeRecord {
  const record = state.volumes.get(keyOf({ name, slot }));
  if (record !== undefined) return record;
  const message = `The cluster has no record of a volume "${name}" for replica ${slot}`;
  throw new OrchError(fault("not-found", message, "`orch volume ls` shows the volumes."));
}

/** Returns the name of the target with the record's latest backup, or of the only one. */
export function usualTarget(state: ClusterState, { name, backups = [] }: VolumeRecord): string {
  const names = [...state.backupTargets.keys()];
  const found =
    names.length === 1 ? names[0] : backups.toSorted((a, b) => b.atMs - a.atMs)[0]?.target;
  if (found !== undefined) return found;
  const hint =
    names.length === 0
      ? "Add its repository with `orch backup add`."
      : "Choose a target with --from NAME.";
  throw new OrchError(fault("not-found", `The cluster knows of no backup of ${name}`, hint));
}

/** Returns the last snapshot before each recent time that the volume began anew. */
function beforeNewBeginning(
  own: readonly Snapshot[],
  record: VolumeRecord,
  nowMs: number,
): readonly Snapshot[] {
  const starts = own.map(
    ({ volumes }) => volumes.find((each) => keyOf(each) === keyOf(record))?.sinceMs,
  );
  return own.filter((_, index) => {
    const nextMs = starts[index - 1];
    return nextMs !== undefined && nextMs !== starts[index] && nowMs - nextMs < RECENT_MS;
  });
}

/** Returns the volume's snapshots that count for this choice, and the one to restore. */
export function chooseData(
  all: readonly Snapshot[],
  target: BackupTarget,
  record: VolumeRecord,
  { cluster, snapshot: id, atMs = Infinity }: SnapshotChoice,
): { readonly snapshot: Snapshot; readonly history: readonly Snapshot[] } {
  const having = all.filter((each) => hasVolume(each, record));
  if (id !== undefined) {
    const snapshot = namedSnapshot(having, id, record.name);
    return { snapshot, history: historyOf(lineOf(having, snapshot), snapshot) };
  }
  const lineage = cluster === undefined ? lineageOf(target) : namedLineage(all, cluster);
  const isOwn = lineage.cluster === lineageOf(target).cluster;
  const counted = historyOf(having, lineage).filter((each) => !otherWriter(target, each));
  const line = new Set(isOwn ? all : ofOneWriter(all, lineage.cluster, atMs));
  const history = counted.filter((each) => line.has(each));
  const snapshot = history.find(({ dateMs }) => dateMs <= atMs);
  if (snapshot !== undefined) return { snapshot, history };
  const hint = having.some((each) => otherWriter(target, each))
    ? `Another writer has made some. Choose one of \`orch backup ls ${target.name}\` with --snapshot ID.`
    : clustersHint(having);
  throw noSnapshot(`this cluster's ${record.name}`, counted, hint);
}

/** Without their owner, the services can start only if all their data goes to another node. */
export function planVolume(
  state: ClusterState,
  record: VolumeRecord,
  {
    target,
    all,
    nowMs,
  }: { readonly nowMs: number; readonly target: BackupTarget; readonly all: readonly Snapshot[] },
  choice: VolumeChoice,
): VolumePlanView {
  const { snapshot, history } = chooseData(all, target, record, choice);
  const isChosen = (choice.atMs ?? choice.snapshot) !== undefined;
  const { records, services } = datasetOf(state, record);
  const needed = records.filter(
    (each) =>
      each === record ||
      each.name.startsWith(`${record.name}/`) ||
      each.isPartial ||
      (each.isUsed && !isReady(state, record.node)),
  );
  const own = history.filter((each) => each.cluster === lineageOf(target).cluster);
  const earlier = isChosen ? [] : beforeNewBeginning(own, record, nowMs);
  const working = isFromFailing(snapshot)
    ? history.find((each) => each.dateMs < snapshot.dateMs && !isFromFailing(each))
    : undefined;
  const foreign = all.find(
    (each) => !isChosen && hasVolume(each, record) && otherWriter(target, each) === "foreign",
  );
  const left = records.filter((each) => each.isUsed && !needed.includes(each));
  const untouched = needed.filter(
    (each) => isHostFolder(state, each) && !hasVolume(snapshot, each),
  );
  const others = needed.filter((each) => !untouched.includes(each));
  // After a break, the cluster knows only what the folder was before.
  const fixed = others.filter(
    (each) => isIrreplaceable(each) && isReady(state, each.node) && !each.lineage?.break,
  );
  return {
    ...planOf(state, others, snapshot),
    ...(fixed.length > 0 && { irreplaceable: volumeViews(state, fixed) }),
    untouched: volumeViews(state, untouched),
    snapshot: snapshotView(state, snapshot),
    earlier: earlier.map((each) => snapshotView(state, each)),
    ...(working && { working: snapshotView(state, working) }),
    ...(foreign && { foreign: snapshotView(state, foreign) }),
    left: left.flatMap((each) => {
      const restore = ["volume", "restore", ...volumeWords(state, each), "--from", target.name];
      const command = hasVolume(snapshot, each)
        ? [...restore, "--snapshot", snapshot.id.slice(0, 8)]
        : null;
      return volumeViews(state, [each]).map((view) => Object.assign({ command }, view));
    }),
    target: target.name,
    services: services.map(({ job, service }) => `${job.name}.${service.name}`),
  };
}

export interface ChosenBackup {
  /** The state. */
  readonly snapshot: Snapshot;
  /** The snapshots from which data may come. */
  readonly history: readonly Snapshot[];
  readonly atMs: number;
  /** The rounds of other writers with the state's id. */
  readonly except: readonly string[];
}

/** Chooses what a cluster is restored from. `own` is its target for the repository, if any. */
export function chooseBackup(
  all: readonly Snapshot[],
  own: BackupTarget | undefined,
  choice: SnapshotChoice,
): ChosenBackup {
  const named = choice.snapshot === undefined ? null : namedSnapshot(all, choice.snapshot, "orch");
  // An earlier step of this restore may have decided against another writer.
  const refused = new Set(own?.lineage?.ancestors.flatMap(({ except = [] }) => except));
  const counted = named
    ? lineOf(all, named)
    : all.filter((each) => !(own && otherWriter(own, each)) && !refused.has(each.round ?? ""));
  const atMs = named?.dateMs ?? choice.atMs ?? own?.restoring?.atMs ?? counted[0]?.dateMs ?? 0;
  const cluster = named?.cluster ?? choice.cluster ?? own?.restoring?.cluster;
  const guess = chooseState(counted, { atMs, cluster });
  const line = ofOneWriter(counted, guess.cluster, atMs);
  const snapshot = chooseState(line, { atMs, cluster: guess.cluster });
  const ofCluster = all.filter((each) => each.cluster === snapshot.cluster);
  // The writer's own later rounds stay, so that a volume can still be restored from them.
  const [only, rival] = lastOfWriters(ofCluster, snapshot.cluster)
    .map((last) => lineOf(ofCluster, last))
    .filter((each) => each.includes(snapshot));
  const kept = new Set(roundsOf(only && !rival ? only : line));
  const except = roundsOf(ofCluster).filter((round) => !kept.has(round));
  return { snapshot, history: historyOf(line, snapshot), atMs, except };
}

/** Returns the records that keep the tasks of restored jobs from starting without their data. */
export function savedRecords(
  state: ClusterState,
  saved: ClusterState,
  history: readonly Snapshot[],
): readonly VolumeRecord[] {
  const known = new Set(history.flatMap(({ volumes }) => volumes.map(keyOf)));
  return [...saved.volumes.values()].flatMap((old) => {
    const { isPartial, anonymous, ...record } = old;
    const mayHaveData = old.isUsed || old.cause !== undefined || known.has(keyOf(old));
    if (!mayHaveData || usesOf(saved, old).every(({ job }) => job.removing)) return [];
    if (isDenied(saved, old.job, "backups")) return [];
    const engineId = saved.nodes.get(old.node)?.engineId ?? old.engineId;
    // Machines from one image have the same engine id, but not the volumes.
    const isClone = [...state.nodes.values()].some(
      (node) =>
        node.engineId === engineId &&
        saved.volumes
          .where(nodeOfVolume, old.node)
          .some((each) => each.isUsed && lacksData(node, each)) &&
        !saved.volumes
          .where(nodeOfVolume, old.node)
          .some((each) => node.volumes?.includes(each.name)),
    );
    const tied = anonymous && { anonymous: { ...anonymous, isTied: true } };
    return { ...record, ...tied, engineId: isClone || isPartial ? null : engineId };
  });
}

/** A restored cluster does not know which image of a mirror set has the newest data. */
export function isInUnknownSet(state: ClusterState, record: VolumeRecord): boolean {
  return record.mirrorSet !== undefined && setOf(state, record) === undefined;
}

/** A member that is only down may still have newer data. */
export function isLost(state: ClusterState, record: VolumeRecord): boolean {
  const owner = state.nodes.get(record.node);
  if (isInUnknownSet(state, record)) return true;
  return owner === undefined || (record.isUsed && lacksData(owner, record));
}

/** The volumes of a dataset come from one snapshot, so that they fit together. */
export function planDatasets(
  state: ClusterState,
  lost: readonly VolumeRecord[],
  history: readonly Snapshot[],
): readonly DataPlanView[] {
  const wanted = new Set(lost);
  return [...datasetsOf(state, lost)].map(([, dataset]) => {
    const records = dataset.records.filter((each) => wanted.has(each));
    return planOf(
      state,
      records,
      history.find((snapshot) => records.some((each) => hasVolume(snapshot, each))),
    );
  });
}
