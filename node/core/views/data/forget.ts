import type { ClusterState } from "../../../../state/cluster.ts";
import type { Task } from "../../../../state/tasks/task.ts";
import {
  dataMounts,
  isSharedByReplicas,
  volumeKey,
  type VolumeRecord,
} from "../../../../state/tasks/volume.ts";
import { mayBeLost } from "../reason.ts";
import { failoverOf } from "./mirrors.ts";

/** Returns the record of the data for which a pending task waits. */
export function awaitedRecord(
  state: ClusterState,
  { state: taskState, message, slot: own, job, spec }: Task,
): VolumeRecord | undefined {
  if (taskState !== "pending" || typeof message === "string") return undefined;
  if (
    message.code !== "data-elsewhere" &&
    message.code !== "data-missing" &&
    message.code !== "data-held"
  )
    return undefined;
  const { volume, nodeName } = message;
  const shared = dataMounts(job, { ...spec, volumes: spec.volumes.filter(isSharedByReplicas) });
  const slot = shared.some(({ name }) => name === volume) ? 1 : own;
  // A slot without a record uses the first replica's data, or a volume that was found on a node.
  const record =
    state.volumes.get(volumeKey(volume, slot)) ?? state.volumes.get(volumeKey(volume, 1));
  const isMeant = record && (state.nodes.get(record.node)?.name ?? record.nodeName) === nodeName;
  return isMeant ? record : undefined;
}

/** Returns the arguments of the orch command that lets a pending task start without lost data. */
export function forgetArguments(state: ClusterState, task: Task): readonly string[] | null {
  const { message } = task;
  if (task.state !== "pending" || typeof message === "string") return null;
  if (message.code !== "data-elsewhere" && message.code !== "data-missing") return null;
  if (message.code === "data-elsewhere" && !mayBeLost(message.exclusion)) return null;
  const record = awaitedRecord(state, task);
  if (record !== undefined && failoverOf(state, record) !== null) return null;
  // The data has another owner by now, so the command would give up the wrong data.
  if (record === undefined && state.volumes.has(volumeKey(message.volume, task.slot))) return null;
  const { slot } = record ?? task;
  return ["volume", "forget", message.volume, "--slot", String(slot)];
}
