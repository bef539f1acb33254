import type { OperationView } from "../../../../contract/data/volume-data.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { usersOfPath } from "../../../../state/data/path-users.ts";
import { pathOf } from "../../../../state/data/protection.ts";
import { type DataOperation, replacesData } from "../../../../state/data/records.ts";
import { placeOf, volumeWords } from "./names.ts";

/** Names the services that mount a path which goes to another node, and are not among `taken`. */
export function stayingUsers(
  state: ClusterState,
  operation: DataOperation,
  taken: readonly string[],
): Pick<OperationView, "leftBehind"> {
  const { request, source, targets, volumes, phase } = operation;
  const target = targets[0] ?? ("node" in request ? request.node : null);
  if (!replacesData(operation) || phase === "failed" || phase === "cancelled") return {};
  if (source === null || target === null || target === source) return {};
  const [from, to] = [source, target].map((node) => placeOf(state, node).nodeName);
  const users = volumes.flatMap((volume) => {
    const path = volume.isCovered ? pathOf(volume) : null;
    return path === null ? [] : usersOfPath(state, path, source);
  });
  const all = users.flatMap(({ job, service: { name }, path, record }) => {
    const service = `${job.name}.${name}`;
    if (taken.includes(service)) return [];
    const untie =
      record === undefined
        ? ""
        : `run \`orch stop ${job.name}\` and \`orch volume forget ${volumeWords(state, record).join(" ")}\`, move or recover any other data of the service, `;
    return {
      service,
      path,
      message: `${service} also mounts ${path}, and stays with the old files on ${from}`,
      hint: `To let it use the files on ${to}, ${untie}give it the constraint \`node.hostname == ${to}\`, and run its job again.`,
    };
  });
  const leftBehind = [...new Map(all.map((each) => [each.message, each])).values()];
  return leftBehind.length === 0 ? {} : { leftBehind };
}
