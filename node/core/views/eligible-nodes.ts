import { isEligible } from "../../../scheduler/placement/filter.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import type { ServiceSpec } from "../../../state/spec.ts";

/** The nodes that are up and may run the service, whether or not they have room now. */
export function eligibleNodes(
  state: ClusterState,
  service: ServiceSpec,
): readonly Pick<NodeRecord, "id" | "name">[] {
  return [...state.nodes.values()]
    .filter((node) => node.liveness === "ready" && isEligible(node, service))
    .map(({ id, name }) => ({ id, name }));
}
