import { isTied } from "../../../../state/data/ties.ts";
import { fault } from "../../../../lib/errors.ts";
import { didYouMean } from "../../../../lib/suggest.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { withoutPhantoms } from "../../../../state/data/scaled-away.ts";
import { dataOfTask, nameOfVolume } from "../../../../state/indexes.ts";
import { isTerminal } from "../../../../state/tasks/task.ts";
import { usesData, type VolumeRecord } from "../../../../state/tasks/volume.ts";
import { dateOf } from "../date.ts";
import { compare, ok, type QueryContext, type QueryResult } from "../answer.ts";
import { namesOf, placeOf } from "./names.ts";
import type { VolumeId } from "../../../../state/data/records.ts";
import type { VolumeView } from "../../../../contract/data/volumes.ts";
import { lacksData, setOf } from "../../../../state/data/mirror-sets.ts";
import { mirrorView } from "./mirrors.ts";

/**
 * Lists where data is, sorted by name and slot. `volume`: only the data with this name, or null.
 */
export function listVolumes(state: ClusterState, volume: string | null): QueryResult {
  const { volumes } = state;
  const records =
    volume === null
      ? withoutPhantoms(state, [...volumes.values()]).filter((each) => isTied(state, each))
      : volumes.where(nameOfVolume, volume);
  if (volume !== null && records.length === 0) return noSuchVolume(state, volume);
  return ok(records.toSorted(byNameAndSlot).map((record) => volumeView(state, record)));
}

export function byNameAndSlot(a: VolumeId, b: VolumeId): number {
  return compare(a.name, b.name) || a.slot - b.slot;
}

export function noSuchVolume(state: ClusterState, volume: string): QueryResult {
  const names = [...state.volumes.values()].flatMap((each) => [
    each.name,
    namesOf(state, each).shortName,
  ]);
  // A Compose file has the name without its job.
  const whole = names.findLast((name) =>
    ["_", ".", ":", ":./"].some((mark) => name.endsWith(mark + volume)),
  );
  const hint = didYouMean(whole ?? volume, new Set(names), "orch volume ls");
  const message = `The cluster has no record of a volume "${volume}"`;
  return { kind: "refused", fault: fault("not-found", message, hint, { volume }) };
}

export function volumeView(
  state: ClusterState,
  record: VolumeRecord,
  context: Pick<QueryContext, "dataReports"> = {},
): VolumeView {
  const { name, slot, job, createdAtMs } = record;
  const [node, set] = [state.nodes.get(record.node), setOf(state, record)];
  const near = record.anonymous
    ? state.tasksOfSlot(job, record.anonymous.service, slot)
    : state.tasks.where(dataOfTask, name);
  const tasks = near.filter(
    (task) => task.node === record.node && !isTerminal(task.state) && usesData(task, record),
  );
  return {
    name,
    slot,
    job,
    ...placeOf(state, record.node, record.nodeName),
    isMissing:
      record.isMissing === true || (record.isUsed && node !== undefined && lacksData(node, record)),
    isUsed: record.isUsed,
    ...(record.mirrorSet !== undefined && { mirrorSet: record.mirrorSet }),
    ...(set && { mirror: mirrorView(state, set, context) }),
    tasks: tasks.map(({ id }) => id),
    createdAt: dateOf(createdAtMs, state),
  };
}
