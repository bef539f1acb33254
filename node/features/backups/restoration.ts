import type {
  DataPlanView,
  RestorationInput,
  RestorationView,
} from "../../../contract/data/backups.ts";
import { present } from "../../../lib/assert.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { unrecordedData } from "../../../state/data/coverage.ts";
import { usesOf } from "../../../state/data/protection.ts";
import {
  type DataOperation,
  isOpen,
  replacesData,
  keyOf,
  operationsOn,
  type VolumeId,
} from "../../../state/data/records.ts";
import type { VolumeRecord } from "../../../state/tasks/volume.ts";
import { normalRepository } from "./address.ts";
import { presentState, type TaskContext, write } from "./context.ts";
import { listSnapshots, openRepository, snapshotsToRestore } from "./repository.ts";
import { missingJobs, proxiesOf, requireFit, requireNoOwnData } from "./restore-checks.ts";
import {
  chooseBackup,
  isInUnknownSet,
  isLost,
  planDatasets,
  savedRecords,
} from "./restore-plan.ts";
import { belongsTo, type Lineage, type Snapshot, snapshotView } from "./snapshots.ts";
import {
  readState,
  restoreArtifacts,
  savedCredentials,
  type SavedState,
} from "./state-snapshot.ts";
import {
  accessTo,
  probeNodes,
  requireNoRival,
  rivalOf,
  storeTarget,
  type Target,
} from "./targets.ts";
import { adoptedRounds } from "./writers.ts";

/**
 * Does one step of `orch cluster restore --from`. Each step compares the cluster with the backup,
 * so it can be repeated. From `prepare` to `finish`, the target gets no backups.
 */
export async function restoreCluster(
  context: TaskContext,
  input: RestorationInput,
): Promise<RestorationView> {
  const [{ step, credentials }, repository] = [input, normalRepository(input.repository)];
  const access = await accessTo(context, repository, credentials);
  await openRepository(access);
  const listing = await listSnapshots(access);
  const snapshots = snapshotsToRestore(listing, input.snapshot ?? input.atMs);
  const state = await presentState(context);
  const own = [...state.backupTargets.values()].find((each) => each.repository === repository);
  const { snapshot, history, atMs, except } = chooseBackup(snapshots, own, input);
  const saved = await readState(access, snapshot);
  const records = savedRecords(state, saved.state, history);
  const old = present(
    saved.targets.find(({ target }) => target.name === saved.target),
    "a backup has its target",
  );
  const target = own ?? { ...settingsOf(old.target), repository };
  const lineage = own?.lineage ?? { cluster: state.clusterId, ancestors: [] };
  const untilMs = Math.max(Math.ceil(context.artifacts.dateMs), snapshots[0]?.dateMs ?? 0);
  const data = planData(state, saved.state, records, history);
  if (step === "plan" || step === "prepare") {
    requireNoRival(state, target);
    requireFit(state, saved.state);
    if (!belongsTo(lineage, snapshot)) requireNoOwnData(state, records);
  }
  if (step === "plan") context.attach(saved.lines);
  if (step === "prepare") {
    const { oldNodes, host } = await probeNodes(context, repository);
    await openRepository(access, oldNodes);
    // A cluster that only fetches one of its own jobs back keeps making backups.
    const isOwn = belongsTo(lineage, snapshot) && !own?.restoring;
    const restoring = isOwn ? null : { cluster: snapshot.cluster, atMs };
    const heir = isOwn ? lineage : heirOf(lineage, snapshot, untilMs, except);
    // If the target was removed, the backups may have the cluster's own id.
    const found = { onNode: host?.id, rounds: adoptedRounds(listing, heir.cluster) };
    await storeTarget(context, { ...target, ...found, lineage: heir, restoring }, credentials);
    await restoreArtifacts(context, access, saved);
  }
  if (step === "finish") {
    if (data.length + missingJobs(state, saved.state).length > 0) {
      const message = "The cluster still lacks jobs or data of the backup";
      throw new OrchError(fault("conflict", message, "Run the restore again."));
    }
    if (own?.restoring) await restoreOtherTargets(context, saved, untilMs);
    await storeTarget(context, { ...target, lineage, restoring: null }, credentials);
  }
  const unheld = saved.lacking.map((name) => ({ name, reason: "no node had it" }));
  return {
    snapshot: snapshotView(saved.state, snapshot),
    atMs,
    key: saved.key,
    records,
    data,
    uncovered: [...unrecordedData(saved.state), ...unheld],
    proxies: proxiesOf(state, saved.state).map(({ id, name }) => ({ id, name })),
    operations: step === "data" ? await requestData(context, target.name, data) : [],
  };
}

/** What the old cluster had found says nothing about this one's nodes and rounds. */
function settingsOf({ name, repository, everyMs, verifyEveryMs, keep }: Target): Target {
  return { name, repository, everyMs, verifyEveryMs, keep };
}

function heirOf(
  own: Lineage,
  { cluster, ancestors }: Lineage,
  untilMs: number,
  except: readonly string[],
): Lineage {
  const last = { cluster, untilMs, ...(except.length > 0 && { except }) };
  const all = [...own.ancestors, ...ancestors, last];
  const byId = new Map(all.map((each) => [each.cluster, each]));
  byId.delete(own.cluster);
  return { cluster: own.cluster, ancestors: [...byId.values()] };
}

/** Until a job is restored, only the backup knows its datasets. */
function planData(
  state: ClusterState,
  saved: ClusterState,
  records: readonly VolumeRecord[],
  history: readonly Snapshot[],
): readonly DataPlanView[] {
  const engines = new Set([...state.nodes.values()].flatMap(({ engineId }) => engineId ?? []));
  const [now, later]: [VolumeRecord[], VolumeRecord[]] = [[], []];
  for (const record of records) {
    const own = state.volumes.get(keyOf(record));
    if (own !== undefined && usesOf(state, own).length > 0) {
      if (isLost(state, own) || own.isPartial) now.push(own);
    } else if (usesOf(saved, record).some(({ job }) => !state.jobs.has(job.name))) {
      const hasHeir = !state.nodes.has(record.node) && engines.has(record.engineId ?? "");
      if (isLost(state, own ?? record) && (!hasHeir || isInUnknownSet(state, record)))
        later.push(saved.volumes.get(keyOf(record)) ?? record);
    }
  }
  return [...planDatasets(state, now, history), ...planDatasets(saved, later, history)];
}

function replacementOf(state: ClusterState, volume: VolumeId): DataOperation | undefined {
  return operationsOn(state, [volume]).find((each) => isOpen(each) && replacesData(each));
}

/** A dataset that lacks a volume is left waiting, because that volume would start empty. */
async function requestData(
  context: TaskContext,
  target: string,
  data: readonly DataPlanView[],
): Promise<readonly number[]> {
  const indexes: number[] = [];
  for (const {
    snapshot,
    volumes: [first, ...others],
    lacking,
  } of data) {
    if (snapshot === null || first === undefined || lacking.length > 0) continue;
    const state = await presentState(context);
    const record = state.volumes.get(keyOf({ name: first.volume, slot: first.slot }));
    // An earlier run's restore may have ended since the plan was made.
    if (record === undefined || !(isLost(state, record) || record.isPartial)) continue;
    const from = { target, snapshot: snapshot.id, dateMs: Date.parse(snapshot.at) };
    const request = { kind: "restore", ...first, others, node: null, ...from } as const;
    const index =
      replacementOf(state, record)?.index ??
      (await write(context, { kind: "data-request", request, isScheduled: false }));
    if (index !== null) indexes.push(index);
  }
  return indexes;
}

async function restoreOtherTargets(
  context: TaskContext,
  saved: SavedState,
  untilMs: number,
): Promise<void> {
  for (const entry of saved.targets) {
    const [{ target }, state] = [entry, await presentState(context)];
    if (
      target.name === saved.target ||
      state.backupTargets.has(target.name) ||
      rivalOf(state, target)
    )
      continue;
    const lineage = heirOf(
      { cluster: state.clusterId, ancestors: [] },
      target.lineage ?? saved.snapshot,
      untilMs,
      target.rounds?.foreign.concat(target.rounds.accepted) ?? [],
    );
    await storeTarget(
      context,
      { ...settingsOf(target), lineage, restoring: null },
      savedCredentials(saved.key, entry),
    );
  }
}
