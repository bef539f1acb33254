import { listInWords } from "../../../../lib/words.ts";
import { misplaced } from "../../../../scheduler/data/mirror-moves.ts";
import { copyMachines, suits } from "../../../../scheduler/data/targets.ts";
import { possibleMirrors } from "../../../../scheduler/maintenance/switches.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { datasetOf, datasetsOf } from "../../../../state/data/dataset.ts";
import { isMirrored, setOf } from "../../../../state/data/mirror-sets.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { recordsOfJob } from "../../../../state/job-snapshots/snapshots.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import type { VolumeRecord } from "../../../../state/tasks/volume.ts";
import type { ViewContext } from "../answer.ts";
import { titleOf } from "./mirrors.ts";
import { placeOf, serviceNames } from "./names.ts";

/** Without these, no note names a round trip. */
export type Distances = Partial<Pick<ViewContext, "manager" | "rttMs">>;

/** Says which data will move into or out of the job's mirror, and what a new mirror will cost. */
export function mirrorNotes(state: ClusterState, job: Job, context: Distances): readonly string[] {
  const all = misplaced(state);
  if (all.length + state.mirrorSets.size === 0) return [];
  const records = recordsOfJob(state, job);
  const moving = records.filter((record) => all.includes(record));
  const byWay = Map.groupBy(moving, ({ mirrorSet }) => (mirrorSet ? "out of" : "into"));
  const moves = Array.from(byWay, ([way, own]) => {
    const services = new Set([...datasetsOf(state, own)].flatMap(([, each]) => serviceNames(each)));
    return `After the deployment, ${titleOf(state, own)} will move ${way} the mirror, with a restart of ${listInWords([...services])}.`;
  });
  const staying = records.find((record) => record.mirrorSet && !moving.includes(record));
  const [record, set] = [staying ?? byWay.get("into")?.[0], staying && setOf(state, staying)];
  if (record === undefined || (set !== undefined && isMirrored(set))) return moves;
  return [...moves, ...costOf(state, record, context)];
}

/** A node measures only its own round trips. Those between two others are at most their sum. */
function costOf(
  state: ClusterState,
  record: VolumeRecord,
  { manager, rttMs }: Distances,
): readonly string[] {
  const mirrors = likelyMirrors(state, record);
  if (mirrors.length === 0)
    return ["No other node can be the mirror now, so the data has one disk."];
  const timeTo = (id: NodeId): number => rttMs?.(id) ?? (id === manager ? 0 : Infinity);
  const worstMs = timeTo(record.node) + Math.max(...mirrors.map(timeTo));
  if (worstMs === Infinity) return [];
  const isExact = mirrors.length === 1 && [record.node, ...mirrors].some((id) => id === manager);
  const [owner, ms] = [placeOf(state, record.node).nodeName, Math.max(1, Math.round(worstMs))];
  const time = `${isExact && worstMs >= 1 ? "about" : "up to about"} ${ms} ms`;
  return [
    `Each commit will wait for the mirror's disk and for a round trip from ${owner}, which takes ${time}.`,
  ];
}

function likelyMirrors(state: ClusterState, record: VolumeRecord): readonly NodeId[] {
  const set = setOf(state, record);
  if (set?.mirror) return [set.mirror.node];
  if (set !== undefined)
    return possibleMirrors(state, set)
      .slice(0, 1)
      .map(({ id }) => id);
  const [dataset, home] = [datasetOf(state, record), state.nodes.get(record.node)?.datacenter];
  const able = copyMachines(state, record, dataset).filter((node) => suits(state, dataset, node));
  const near = able.filter(({ datacenter }) => datacenter === home);
  return (near.length > 0 ? near : able).map(({ id }) => id);
}
