import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { datasetsOf } from "../../state/data/dataset.ts";
import { isMirrored, recordsIn, setOf } from "../../state/data/mirror-sets.ts";
import { mirrorChange } from "../../state/data/protection.ts";
import {
  type DataRequest,
  isOpen,
  type MirrorSet,
  operationsOn,
} from "../../state/data/records.ts";
import { isAvailable } from "../../state/data/verdict.ts";
import { nameOfVolume } from "../../state/indexes.ts";
import { byService } from "../../state/jobs/service-index.ts";
import { isInFirstStart } from "../../state/jobs/first-start.ts";
import { isAvoided } from "../../state/nodes/degradation.ts";
import { isEmptying, type NodeRecord } from "../../state/nodes/node-record.ts";
import { allDataNames, type VolumeRecord } from "../../state/tasks/volume.ts";
import { datasetIn } from "./mirrors.ts";
import { hasRoom } from "./targets.ts";

/* Finds the moves that `mirror` asks for: into a set, out of it, and away from a node that goes. */

/** Each try may stop the services, so a failure is not repeated quickly. */
const RETRY_MS = { change: 300_000, switch: 30_000 } as const;

export function* dueMirrorMoves(state: ClusterState, now: Millis): Iterable<DataRequest> {
  for (const set of state.mirrorSets.values()) {
    const [record] = recordsIn(state, set.id);
    if (record === undefined || set.mirror === null) continue;
    if (!wantsSwitch(state, set) && !isStranded(state, set)) continue;
    if (isRested(state, [record], RETRY_MS.switch, now, true))
      yield { ...moveOf(record), node: set.mirror.node };
  }
  for (const [record, { records, services, tasks }] of datasetsOf(state, misplaced(state))) {
    const isDeploying = services.some(({ job }) => state.deploymentOf(job.name)?.end === null);
    if (isDeploying || tasks.some(isInFirstStart) || !isAvailable(state, record)) continue;
    if (isRested(state, records, RETRY_MS.change, now, false))
      yield { ...moveOf(record), isMirrored: record.mirrorSet === undefined };
  }
}

function moveOf({ name: volume, slot }: VolumeRecord): Extract<DataRequest, { kind: "move" }> {
  return { kind: "move", volume, slot, node: null, paths: [] };
}

/** Whether the owner should hand the set over to its mirror now. */
export function wantsSwitch(state: ClusterState, set: MirrorSet): boolean {
  const mirror = set.mirror && state.nodes.get(set.mirror.node);
  const owner = state.nodes.get(set.owner);
  if (!isMirrored(set) || owner?.liveness !== "ready" || !mirror) return false;
  return isGoing(owner) && !isGoing(mirror);
}

/** Whether the owner runs none of the services, and only the mirror's node could. */
function isStranded(state: ClusterState, set: MirrorSet): boolean {
  const mirror = set.mirror && state.nodes.get(set.mirror.node);
  const owner = state.nodes.get(set.owner);
  if (!isMirrored(set) || owner?.liveness !== "ready" || !mirror || isGoing(mirror)) return false;
  const dataset = datasetIn(state, set);
  const isIdle =
    dataset.tasks.length === 0 &&
    owner.engineLostAtMs === null &&
    !hasRoom(state, dataset, owner.id);
  return isIdle && hasRoom(state, dataset, mirror.id);
}

function isGoing(node: NodeRecord): boolean {
  return isEmptying(node) || node.shutdown !== undefined || isAvoided(node);
}

/** Returns the records that are not where the setting `mirror` of their services wants them. */
export function misplaced(state: ClusterState): readonly VolumeRecord[] {
  const inSets = [...state.mirrorSets.keys()].flatMap((id) => recordsIn(state, id));
  const asked = state.volumes.where(nameOfVolume, ...state.jobs.terms(mirroredData));
  return [...new Set([...inSets, ...asked])].filter(
    (record) =>
      mirrorChange(state, record) !== null &&
      (record.mirrorSet === undefined || setOf(state, record) !== undefined),
  );
}

const mirroredData = byService((service, name) =>
  service.protection?.some(({ mirror }) => mirror)
    ? [...allDataNames({ name, services: [service] })]
    : [],
);

/** A switch need not wait for a copy or a backup, because a move cancels these. */
function isRested(
  state: ClusterState,
  records: readonly VolumeRecord[],
  retryMs: number,
  now: Millis,
  isSwitch: boolean,
): boolean {
  const past = operationsOn(state, records).filter(
    ({ request: { kind } }) => !isSwitch || (kind !== "copy" && kind !== "backup"),
  );
  const last = past.findLast(({ request }) => request.kind === "move");
  if (past.some(isOpen)) return false;
  return last === undefined || last.phase === "done" || now >= last.phaseAtMs + retryMs;
}
