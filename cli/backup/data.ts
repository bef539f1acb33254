import type { ClusterState } from "../../state/cluster.ts";
import { dataMounts, type VolumeRecord } from "../../state/tasks/volume.ts";

export interface RestorableData {
  /** The records that make restored services wait for their data. */
  readonly records: readonly VolumeRecord[];
  /** The services that may start without their data. */
  readonly unplaced: readonly { readonly job: string; readonly warning: string }[];
}

/**
 * Says where the data of a backup's services is. A backup of data format 1 has no ids of engines,
 * so a service would wait for ever for a node that has a new id. For such a backup, `members` has
 * the ids of the cluster's nodes, and only their records count. It is null for all others.
 */
export function restorableData(
  state: ClusterState,
  members: ReadonlySet<string> | null,
): RestorableData {
  const all = [...state.volumes.values()].map((record) => ({
    ...record,
    engineId: state.nodes.get(record.node)?.engineId ?? record.engineId,
  }));
  const lost = all.filter(({ node }) => members?.has(node) === false);
  const unplaced = [...state.jobs.values()].flatMap(({ name: job, spec }) =>
    spec.services.flatMap((service) => {
      const places = dataMounts(job, service).flatMap(({ name }) =>
        lost.filter((each) => each.name === name).map((each) => `${name} on ${each.nodeName}`),
      );
      const warning = `Service ${job}.${service.name} may start on another node with empty volumes, because this older backup cannot say which node now has its data. It had ${places.join(", ")}. Add a constraint on node.name to run it where its data is.`;
      return places.length === 0 ? [] : { job, warning };
    }),
  );
  return { records: all.filter(({ node }) => members?.has(node) !== false), unplaced };
}
