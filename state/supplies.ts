import { ordersOf } from "./data/orders.ts";
import type { ClusterState } from "./cluster.ts";
import type { NodeId } from "./ids.ts";
import type { ServiceSpec } from "./spec.ts";
import { isTerminal, type Task } from "./tasks/task.ts";

/* What a worker may fetch (decision 0119). */

/** The fields of a service that name what a node fetches for it, besides secrets and configs. */
export type Supplies = Pick<
  ServiceSpec,
  "image" | "imagePin" | "pull" | "volumes" | "folders" | "seeds"
>;

/** Whether the task should run. A worker cannot prolong that by never reporting the task's end. */
export function isCurrent({ desired, state }: Task): boolean {
  return desired === "running" && !isTerminal(state);
}

/** The services of the node's current tasks, and those whose data it gets or mirrors. */
export function suppliesOn(state: ClusterState, node: NodeId): readonly Supplies[] {
  const specs = state.tasksOfNode(node).flatMap((task) => (isCurrent(task) ? task.spec : []));
  const arriving = ordersOf(state, node).flatMap((order) =>
    order.kind === "fetch" || order.kind === "mirror" ? order.services : [],
  );
  return [...new Set(specs), ...arriving];
}
