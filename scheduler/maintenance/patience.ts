import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { isEmptying, type NodeRecord } from "../../state/nodes/node-record.ts";
import type { Reason } from "../../state/tasks/reason.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";

/** How long the service waits for this node or its engine. Nobody waits for a drained node. */
export function patienceMs(service: ServiceSpec | undefined, node: NodeRecord): number {
  return isEmptying(node) ? 0 : (service?.replaceAfterMs ?? 0);
}

/**
 * Says why and until when a slot stays empty because of `replace_after`. Null if it may get a task.
 * `tasks` are all tasks of the slot.
 */
export function waitForLostNode(
  state: ClusterState,
  tasks: readonly Task[],
  now: Millis,
): { readonly reason: Reason; readonly untilMs: Millis } | null {
  const last = tasks.findLast(({ node }) => node !== null);
  if (last?.state !== "lost" || last.node === null || last.desired === "stopped") return null;
  const node = state.nodes.get(last.node);
  if (node?.liveness !== "down") return null;
  const service = state.jobs.get(last.job)?.spec.services.find(({ name }) => name === last.service);
  const afterMs = patienceMs(service, node);
  const untilMs = (last.finishedAtMs ?? 0) + afterMs;
  if (afterMs === 0 || untilMs <= now) return null;
  return { reason: { code: "replace-after", nodeName: node.name, afterMs }, untilMs };
}
