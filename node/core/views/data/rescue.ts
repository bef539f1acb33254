import { advice, type Clock } from "../../../../conditions/condition.ts";
import type { Rescue } from "../../../../conditions/data.ts";
import { OPERATION_NOUNS, spanInWords } from "../../../../lib/data-words.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { sentences } from "../../../../lib/words.ts";
import {
  automaticPoints,
  automaticStart,
  type RecoveryPoint,
} from "../../../../scheduler/data/recovery.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { type Dataset, datasetOf } from "../../../../state/data/dataset.ts";
import { isUsersFolder, isKept, keptInPlace, keptOf } from "../../../../state/data/kept.ts";
import { BREAK_WORDS } from "../../../../state/data/lineage.ts";
import { awaited } from "../../../../state/data/orders.ts";
import { protectionOf, wantsBackup } from "../../../../state/data/protection.ts";
import { isTied } from "../../../../state/data/ties.ts";
import { isOpen, replacesData, operationsOn } from "../../../../state/data/records.ts";
import { isAvailable, isReady } from "../../../../state/data/verdict.ts";
import type { Task } from "../../../../state/tasks/task.ts";
import { recordsOfTask, usesData, type VolumeRecord } from "../../../../state/tasks/volume.ts";
import { placeOf, volumeWords } from "./names.ts";
import { awaitedRecord } from "./forget.ts";
import { clockTime } from "../reason.ts";
import { pointsFor } from "./recovery-plan.ts";
import { emptyStartAdvice } from "./empty-start.ts";
import { replicaOf } from "../../../../state/data/empty-start.ts";
import { failoverOf } from "./mirrors.ts";
import { switchedSet } from "../../../../state/data/mirror-sets.ts";

/* What helps a task that waits for its data, short of giving the data up. */

const PASSING: Rescue = { text: "", remedy: null, isPassing: true };

/** Returns advice for the end of a pending task's message, or null. It is cheap. */
export function rescueHint(state: ClusterState, task: Task): string | null {
  const record = awaitedRecord(state, task);
  if (record === undefined) return null;
  const failover = failoverOf(state, record);
  if (failover !== null)
    return failover.isPassing
      ? "its mirrored data returns by itself"
      : "its mirror has every confirmed write, and takes over when it is back";
  const words = volumeWords(state, record).join(" ");
  if (isAvailable(state, record)) return `\`orch volume move ${words} NODE\` moves the data`;
  if (!isReady(state, record.node) && replicaOf(state, record) !== null)
    return "its service has `recover: empty`";
  // What the data's own node has set aside is out of reach while that node is down.
  const away = isReady(state, record.node) ? null : record.node;
  if (keptOf(state, record).some(({ isPartial, node }) => !isPartial && node !== away))
    return `\`orch volume recover ${words}\` starts it from a copy`;
  if (newestBackup(state, record))
    return `\`orch volume restore ${words}\` starts it from a backup`;
  return unlistedBackup(state, record) === undefined
    ? null
    : `\`orch volume restore ${words}\` looks for a backup`;
}

/** Returns a target that may have the data, because a restored cluster lists no earlier backups. */
function unlistedBackup(state: ClusterState, record: VolumeRecord): string | undefined {
  return [...state.backupTargets.values()].find(
    ({ name, lineage, restoring }) =>
      (restoring || lineage?.ancestors.length) && wantsBackup(state, record, name),
  )?.name;
}

export function newestBackup(
  state: ClusterState,
  { backups = [] }: VolumeRecord,
): (typeof backups)[number] | undefined {
  return backups
    .filter(({ target }) => state.backupTargets.has(target))
    .toSorted((a, b) => b.atMs - a.atMs)[0];
}

/** Returns nothing if the task does not wait for data, or if the cluster has no other. */
export function rescueOf(
  state: ClusterState,
  task: Task,
  now: Millis,
  clock: Clock,
): Rescue | undefined {
  const { message, slot } = task;
  if (task.state !== "pending" || typeof message === "string") return undefined;
  if (message.code === "data-outdated") {
    const { volume: name, nodeName } = message;
    const node = state.findNode(nodeName);
    const rows = node === undefined ? [] : keptInPlace(state, { name, slot }, node.id);
    const purpose = rows.some(isUsersFolder)
      ? "orch does not delete these files. Move them away, or the task starts on them. Then run"
      : "Delete the outdated data, and start empty";
    const remedy = advice(purpose, "volume", "prune", name, "--node", nodeName);
    return rows.some((row) => isKept(state, row))
      ? { text: "", remedy, isPassing: false }
      : PASSING;
  }
  // An at-most-one task first waits for its predecessor, and after that for its data.
  const job = message.code === "replacement-delay" ? state.jobs.get(task.job) : undefined;
  const record = job
    ? recordsOfTask((key) => state.volumes.get(key), task).find(
        (each) => usesData(task, each) && isTied(state, each),
      )
    : awaitedRecord(state, task);
  if (record === undefined || isAvailable(state, record)) return undefined;
  const failover = failoverOf(state, record);
  if (failover !== null) return { ...failover, remedy: null };
  const replacements = operationsOn(state, [record]).filter(replacesData);
  const open = replacements.findLast(isOpen);
  // A switch that has failed has left the data as it was.
  const last = replacements.findLast((each) => switchedSet(each) === undefined);
  if (open && awaited(open).every((node) => isReady(state, node))) {
    const text = `A ${OPERATION_NOUNS[open.request.kind]} is under way`;
    return { text, remedy: null, isPassing: message.code === "data-held" };
  }
  // The data's own condition has the remedy.
  if (record.lineage?.break !== undefined)
    return { text: `It ${BREAK_WORDS[record.lineage.break]}`, remedy: null, isPassing: false };
  const empty = emptyStartAdvice(state, record, clock);
  if (empty !== null) return empty;
  const source = sourceOf(state, record, now, clock);
  if (source === null && !record.isPartial) return undefined;
  const text = sentences(
    record.isPartial
      ? `That cannot end, because ${record.nodeName} is gone with incomplete data`
      : null,
    last?.failure
      ? `The last ${OPERATION_NOUNS[last.request.kind]} has failed: ${last.failure.message}`
      : null,
    source?.text ?? "No other node has the data",
  );
  return { text, remedy: source?.remedy ?? null, isPassing: false };
}

export function sourceOf(
  state: ClusterState,
  record: VolumeRecord,
  now: Millis,
  clock: Clock,
): Omit<Rescue, "isPassing"> | null {
  const [words, backup] = [volumeWords(state, record), newestBackup(state, record)];
  const unlisted = backup ? undefined : unlistedBackup(state, record);
  if ((backup ?? unlisted) === undefined && keptOf(state, record).length === 0) return null;
  const dataset = datasetOf(state, record);
  const points = pointsFor(state, record, dataset).filter(({ doubt }) => doubt !== "missing");
  const [[best], usable] = [points, points.find(({ isUsable }) => isUsable)];
  const age = (atMs: Millis): string =>
    atMs === 0 ? "of unknown age" : `${clock.ageOf(atMs + state.dateOffsetMs)} old`;
  const place = ({ node, atMs, doubt }: RecoveryPoint): string =>
    `on ${placeOf(state, node).nodeName} and is ${age(atMs)}${doubt ? ` (${doubt})` : ""}`;
  const obstacle = best && isReady(state, best.node) ? "cannot run the services" : "is down";
  const text = sentences(
    best
      ? `The newest copy is ${place(best)}${best === usable ? "" : `, but that node ${obstacle}`}`
      : null,
    usable && usable !== best ? `The next one is ${place(usable)}` : null,
    backup && backup.atMs > (usable?.atMs ?? -1)
      ? `The newest backup is in ${backup.target} and is ${age(backup.atMs)}`
      : null,
    unlisted && !usable
      ? `${unlisted} may have a backup from before the cluster was restored. If it has none, \`orch volume forget ${words.join(" ")}\` starts empty`
      : null,
    usable ? automaticText(state, dataset, now, clock) : null,
  );
  const [from, verb] = usable ? ["copy", "recover"] : ["backup", "restore"];
  const remedy = advice(
    `Bring its node or volume back, or start from the ${from} and lose later writes`,
    "volume",
    verb,
    ...words,
  );
  return text === "" ? null : { text, remedy: usable || backup || unlisted ? remedy : null };
}

const REFUSALS = {
  unset: "`x-orch.recover` is not set for all data of these services",
  "owner-up": "the node is up",
  removed: "the node was removed, and its machine may join again",
  partial: "an earlier operation has not ended",
  unfenced: "a service that writes lacks `partition: at-most-one`, or its lost task does",
  stopped: "the services are stopped",
} as const;

function automaticText(state: ClusterState, dataset: Dataset, now: Millis, clock: Clock): string {
  const never = "There is no automatic recovery, because";
  const start = automaticStart(state, dataset);
  if (typeof start === "string") return `${never} ${REFUSALS[start]}`;
  const maxAgeMs = protectionOf(state, dataset.records).recover?.maxAgeMs ?? 0;
  const [point] = automaticPoints(state, dataset, Math.max(start, now));
  if (point === undefined || clock.isPast(point.atMs + maxAgeMs + 1 + state.dateOffsetMs))
    return `${never} no complete copy is within \`max_age\` (${spanInWords(maxAgeMs)}) when it is due`;
  return `Automatic recovery begins ${clock.isPast(start + state.dateOffsetMs) ? "shortly" : `at ${clockTime(start, state)}`}`;
}
