import type { TaskView } from "../../contract/tasks.ts";
import { everyTaskProcess } from "../fixtures/orch-process.ts";
import type { ProcessCluster } from "../fixtures/process-cluster.ts";

/**
 * Finds the processes that belong to no live task of the cluster, with the shells that started
 * them. This includes processes of nodes that have left.
 */
export async function orphans(cluster: ProcessCluster): Promise<string[]> {
  const [node] = cluster.nodes;
  if (node === undefined) return [];
  const tasks = await node.get<readonly TaskView[]>("/v1/tasks");
  const named = new Map<string, string | null>(tasks.map(({ id, node: on }) => [id, on]));
  return everyTaskProcess(cluster.ids)
    .filter(({ task, node: on }) => named.get(task) !== on)
    .map(({ pid, task, slot, node: on }) => `process ${pid} of ${slot} (${task}) on ${on}`);
}
