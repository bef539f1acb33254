import type { ClusterState } from "../../state/cluster.ts";
import { setsOn, switchOf } from "../../state/data/mirror-sets.ts";
import type { MirrorSet } from "../../state/data/records.ts";
import { isAvoided } from "../../state/nodes/degradation.ts";
import { isEmptying, type NodeRecord } from "../../state/nodes/node-record.ts";
import type { Task } from "../../state/tasks/task.ts";
import { datasetIn, mirrorCandidates } from "../data/mirrors.ts";

/* Says which mirrored data can leave its node by a switch, so that its tasks count as movable. */

export interface Switch {
  readonly set: MirrorSet;
  /** The mirror, or the node that will first become the mirror. */
  readonly heir: NodeRecord;
  readonly tasks: readonly Task[];
}

/** The nodes that could become the mirror, also one that rests after a failure. */
export function possibleMirrors(state: ClusterState, set: MirrorSet): readonly NodeRecord[] {
  return mirrorCandidates(state, set, Infinity);
}

/** Returns the sets that the node hands over when it goes. */
export function switchesFrom(state: ClusterState, node: NodeRecord): readonly Switch[] {
  return setsOn(state, node.id).flatMap((set) => {
    if (set.owner !== node.id || node.liveness !== "ready") return [];
    const { records, tasks } = datasetIn(state, set);
    if (records.length === 0 || records.some(({ mirrorSet }) => mirrorSet !== set.id)) return [];
    const mirror = set.mirror ? state.nodes.get(set.mirror.node) : undefined;
    const stays = mirror?.liveness === "ready" && !isEmptying(mirror) && !set.mirror?.isDismissed;
    const heir = stays ? mirror : possibleMirrors(state, set)[0];
    const isUnderWay = switchOf(state, set) !== undefined;
    return heir === undefined || (isAvoided(heir) && !isUnderWay) ? [] : { set, heir, tasks };
  });
}

/** Whether a leaving node should stay, because it has yet to hand over a set or its mirror. */
export function awaitsMirrors(state: ClusterState, node: NodeRecord): boolean {
  const isReplaced = (set: MirrorSet): boolean =>
    set.mirror?.node === node.id && (!set.isMounted || possibleMirrors(state, set).length > 0);
  return switchesFrom(state, node).length > 0 || setsOn(state, node.id).some(isReplaced);
}
