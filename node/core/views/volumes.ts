import { isTied } from "../../../state/data/protection.ts";
import { fault } from "../../../lib/errors.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { dataOfTask, nameOfVolume } from "../../../state/tables/indexes.ts";
import { lacksVolume, usesData, type VolumeRecord } from "../../../state/tasks/volume.ts";
import { dateOf } from "./date.ts";
import type { QueryResult } from "./answer.ts";
import type { VolumeView } from "../../../contract/volumes.ts";

/**
 * Lists where data is, sorted by name and slot. `volume`: only the data with this name, or null.
 */
export function listVolumes(state: ClusterState, volume: string | null): QueryResult {
  const { volumes } = state;
  const records =
    volume === null
      ? [...volumes.values()].filter((each) => isTied(state, each))
      : volumes.where(nameOfVolume, volume);
  if (volume !== null && records.length === 0) {
    const hint = didYouMean(
      volume,
      new Set([...volumes.values()].flatMap(nameOfVolume)),
      "orch volume ls",
    );
    const message = `The cluster has no record of a volume "${volume}"`;
    return { kind: "refused", fault: fault("not-found", message, hint, { volume }) };
  }
  const views = records.map((record) => volumeView(state, record));
  return {
    kind: "ok",
    body: views.toSorted((a, b) =>
      a.name === b.name ? a.slot - b.slot : a.name < b.name ? -1 : 1,
    ),
  };
}

function volumeView(state: ClusterState, record: VolumeRecord): VolumeView {
  const { name, slot, job, createdAtMs } = record;
  const node = state.nodes.get(record.node);
  const tasks = state.tasks
    .where(dataOfTask, name)
    .filter((task) => task.node === record.node && usesData(task, record));
  return {
    name,
    slot,
    job,
    node: record.node,
    nodeName: node?.name ?? record.nodeName,
    nodeStatus: node === undefined ? "removed" : node.leaving ? "leaving" : node.liveness,
    isMissing: record.isUsed && node !== undefined && lacksVolume(node, name),
    isUsed: record.isUsed,
    tasks: tasks.map(({ id }) => id),
    createdAt: dateOf(createdAtMs, state),
  };
}
