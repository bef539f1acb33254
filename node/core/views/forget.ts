import type { ClusterState } from "../../../state/cluster.ts";
import type { Task } from "../../../state/tasks/task.ts";
import { volumeKey } from "../../../state/tasks/volume.ts";
import { mayBeLost } from "./reason.ts";

/** Returns the arguments of the orch command that lets a pending task start without lost data. */
export function forgetArguments(
  state: ClusterState,
  { state: taskState, message, slot }: Task,
): readonly string[] | null {
  if (taskState !== "pending" || typeof message === "string") return null;
  if (message.code !== "data-elsewhere" && message.code !== "data-missing") return null;
  if (message.code === "data-elsewhere" && !mayBeLost(message.exclusion)) return null;
  const { volume, nodeName } = message;
  // A slot without a record uses the first replica's data, or a volume that was found on a node.
  const record =
    state.volumes.get(volumeKey(volume, slot)) ?? state.volumes.get(volumeKey(volume, 1));
  const isMeant = record && (state.nodes.get(record.node)?.name ?? record.nodeName) === nodeName;
  return ["volume", "forget", volume, "--slot", String(isMeant ? record.slot : slot)];
}
