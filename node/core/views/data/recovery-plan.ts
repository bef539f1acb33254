import type { RecoveryView } from "../../../../contract/data/volume-data.ts";
import { keptInWords } from "../../../../lib/data-words.ts";
import { type Fault, fault } from "../../../../lib/errors.ts";
import type { Millis } from "../../../../lib/millis.ts";
import {
  possibleUsers,
  type RecoveryPoint,
  recoveryPoints,
} from "../../../../scheduler/data/recovery.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { type Dataset, datasetOf } from "../../../../state/data/dataset.ts";
import { keptOf } from "../../../../state/data/kept.ts";
import { isHostFolder } from "../../../../state/data/protection.ts";
import { IN_PLACE } from "../../../../state/data/records.ts";
import { isAvailable, isReady } from "../../../../state/data/verdict.ts";
import { leaseMsOf, replacementDelayMs } from "../../../../state/nodes/lease.ts";
import { volumeKey, type VolumeRecord } from "../../../../state/tasks/volume.ts";
import type { Query } from "../../request.ts";
import { noSuchNode, ok, type QueryResult } from "../answer.ts";
import { momentOf, namesOf, placeOf, serviceNames, volumeWords } from "./names.ts";
import { dateOf } from "../date.ts";
import { noSuchVolume } from "./volumes.ts";

type Asked = Extract<Query, { kind: "recovery-plan" }>;

/** Returns the data from which this record could be recovered, the best first. */
export function pointsFor(
  state: ClusterState,
  record: VolumeRecord,
  dataset: Dataset,
): readonly RecoveryPoint[] {
  return recoveryPoints(state, dataset).filter(({ lacks }) => !lacks.includes(record));
}

export function recoveryPlan(state: ClusterState, asked: Asked, now: Millis): QueryResult {
  const record = state.volumes.get(volumeKey(asked.volume, asked.slot));
  if (record === undefined) return noSuchVolume(state, asked.volume);
  if (asked.from !== null && !state.findNode(asked.from)) return noSuchNode(state, asked.from);
  const dataset = datasetOf(state, record);
  const points = pointsFor(state, record, dataset);
  const despiteOwner = dataset.records.every((each) => isAvailable(state, each));
  const point = choose(state, asked, { record, points, despiteOwner }, now);
  if ("code" in point) return { kind: "refused", fault: point };
  const owner = state.nodes.get(record.node);
  const downAtMs = owner?.liveness === "down" ? owner.livenessAtMs : null;
  const leaseMs = leaseMsOf(state.tasksOfNode(record.node));
  const isFenced = possibleUsers(state, dataset).every(
    ({ service: { partition, stopGraceMs } }) =>
      partition === "at-most-one" &&
      now >= (downAtMs ?? now) + replacementDelayMs(stopGraceMs, leaseMs),
  );
  const good = points.find((each) => each.isLastGood && each.atMs < point.atMs);
  return ok({
    owner: placeOf(state, record.node, record.nodeName),
    despiteOwner,
    mayStillRun: !isFenced && (owner?.liveness !== "ready" || owner.engineLostAtMs !== null),
    lostUntil: downAtMs === null ? null : dateOf(downAtMs, state),
    from: momentOf(state, point),
    volumes: dataset.records.map((each) =>
      Object.assign(namesOf(state, each), { isCovered: !point.lacks.includes(each) }),
    ),
    untouched: untouchedBy(state, dataset, point),
    services: serviceNames(dataset),
    newer: points.filter(({ atMs }) => atMs > point.atMs).map((each) => momentOf(state, each)),
    ...(good && { lastGood: momentOf(state, good) }),
  } satisfies RecoveryView);
}

/** An install clears no folder of the machine for which it has no data. */
function untouchedBy(
  state: ClusterState,
  { records }: Dataset,
  { node, generation }: RecoveryPoint,
): RecoveryView["untouched"] {
  return records.flatMap((record) => {
    if (record.node === node || !isHostFolder(state, record)) return [];
    const there = keptOf(state, record).filter((row) => row.node === node);
    if (there.some((row) => row.generation === generation && !row.isPartial)) return [];
    const left = there.find((row) => row.generation === IN_PLACE);
    return { ...namesOf(state, record), left: left ? momentOf(state, left) : null };
  });
}

interface Choices {
  readonly record: VolumeRecord;
  readonly points: readonly RecoveryPoint[];
  readonly despiteOwner: boolean;
}

function choose(
  state: ClusterState,
  { from, generation }: Asked,
  { record, points, despiteOwner }: Choices,
  now: Millis,
): RecoveryPoint | Fault {
  const words = volumeWords(state, record);
  const [name] = words;
  const refuse = (code: Fault["code"], message: string, hint: string): Fault => {
    const lines = points.map((each) => choiceText(state, each, now));
    const text =
      lines.length === 0 ? message : [`${message}. The cluster keeps:`, ...lines].join("\n  ");
    return fault(code, text, hint, { choices: points.map((each) => momentOf(state, each)) });
  };
  const pick = "To start from one of these, add its flags.";
  if (despiteOwner && from === null) {
    const message = `${name} needs no recovery, because its node ${placeOf(state, record.node).nodeName} is up`;
    return refuse("conflict", message, points.length === 0 ? "" : pick);
  }
  if (points.length === 0) {
    const hint = record.backups?.length
      ? `\`orch volume restore ${words.join(" ")}\` takes it from its backup.`
      : `Bring its node back. Only if the data is gone for good, start empty with \`orch volume forget ${words.join(" ")}\`.`;
    return refuse("not-found", `No node has a copy of ${name}`, hint);
  }
  const node = from === null ? undefined : state.findNode(from)?.id;
  const meant = points.filter(
    (each) =>
      each.node === (node ?? each.node) && each.generation === (generation ?? each.generation),
  );
  if (meant.length === 0) return refuse("not-found", `There is no such data of ${name}`, pick);
  // A former owner soon gets a new copy too, so the newest is often not what the user means.
  if (from !== null && meant.filter(({ isLastGood }) => !isLastGood).length > 1)
    return refuse("conflict", `${from} has several versions of ${name}`, pick);
  const hint =
    "Bring the node back, end its drain, move another replica's data away from it, or change the constraints of the services.";
  return (
    meant.find(({ isUsable }) => isUsable) ??
    refuse("conflict", `The services of ${name} cannot run where the data is`, hint)
  );
}

function choiceText(state: ClusterState, point: RecoveryPoint, now: Millis): string {
  const view = momentOf(state, point);
  const obstacle = isReady(state, point.node) ? "cannot run the services" : "is down";
  const text = `--from ${view.nodeName} --generation ${view.generation}: ${keptInWords(view, now + state.dateOffsetMs)}`;
  return point.isUsable ? text : `${text}, but the node ${obstacle}`;
}
