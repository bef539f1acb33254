import type { FolderUse } from "../../../../contract/data/volumes.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { areNested, isKept } from "../../../../state/data/kept.ts";
import { IN_PLACE } from "../../../../state/data/records.ts";
import type { VolumeSpec } from "../../../../state/spec.ts";
import { isInHome, pathName } from "../../../../state/tasks/volume.ts";

/** Says what stands in the way of deleting a folder. `name` is `<job>:<path>`. */
export function folderUse(state: ClusterState, name: string): FolderUse {
  const job = name.slice(0, name.indexOf(":"));
  // A service that mounts the whole machine, such as a monitor, does not count.
  const touches = (other: string): boolean =>
    isInHome(job, other) && (other === name || areNested(other, name));
  const usedBy = [...state.jobs.values()].filter(({ spec }) =>
    spec.services.some(({ volumes }) =>
      volumes.flatMap(folderOf).some((path) => touches(pathName(job, path))),
    ),
  );
  const near = [
    ...state.volumes.values(),
    ...state.keptData.values().filter((row) => row.generation === IN_PLACE && isKept(state, row)),
  ].filter((each) => touches(each.name));
  const nodes = new Set(near.flatMap((each) => (each.name === name ? each.node : [])));
  const nested = near.filter((each) => each.name !== name && nodes.has(each.node));
  return {
    isInHome: isInHome(job, name),
    usedBy: usedBy.map((each) => each.name).toSorted(),
    nested: [...new Set(nested.map((each) => each.name))].toSorted(),
  };
}

function folderOf(mount: VolumeSpec): string | readonly string[] {
  if (mount.kind === "bind") return mount.source;
  return (mount.kind === "named" && mount.driver?.options["device"]) || [];
}
