import type { MissingCopyView } from "../../../../contract/maintenance.ts";
import { sentences } from "../../../../lib/words.ts";
import {
  possibleMirrors,
  type Switch,
  switchesFrom,
} from "../../../../scheduler/maintenance/switches.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { isMirrored, recordsIn, setsOn, switchedSet } from "../../../../state/data/mirror-sets.ts";
import { operationsOn } from "../../../../state/data/records.ts";
import { isReady } from "../../../../state/data/verdict.ts";
import { isEmptying, type NodeRecord } from "../../../../state/nodes/node-record.ts";
import { mirrorView, titleOf, troubleText } from "../data/mirrors.ts";
import { namesOf } from "../data/names.ts";

/* Says what a drain does with the mirror sets of its node. */

export function switchText(state: ClusterState, { set, heir }: Switch): string {
  const last = operationsOn(state, recordsIn(state, set.id)).findLast(switchedSet);
  const failure = set.trouble?.fault ?? last?.failure;
  const when = isMirrored(set) && set.mirror?.node === heir.id ? "" : " when that has caught up";
  const tried = failure ? `; the last try has failed: ${failure.message}` : "";
  return `its data switches to the mirror on ${heir.name}${when}${tried}`;
}

/** Lists the sets that have yet to get two disks without the node. */
export function missingMirrors(state: ClusterState, node: NodeRecord): readonly MissingCopyView[] {
  const switches = isEmptying(node) ? switchesFrom(state, node) : [];
  return setsOn(state, node.id).flatMap((set): MissingCopyView | readonly MissingCopyView[] => {
    const records = recordsIn(state, set.id);
    const [[first], title] = [records, titleOf(state, records)];
    if (first === undefined) return [];
    const row = { ...namesOf(state, first), copies: 0, wanted: 1, remedy: null };
    if (set.owner === node.id) {
      const own = switches.find((each) => each.set === set);
      if (own === undefined) return [];
      const summary = `${node.name} still has the mirrored data of ${title}`;
      return {
        ...row,
        summary,
        cause: sentences(`Soon ${switchText(state, own)}`),
        isComing: true,
      };
    }
    const isMirror = set.mirror?.node === node.id;
    if (!isMirror && isMirrored(set)) return [];
    const hasNext = possibleMirrors(state, set).some(({ id }) => id !== node.id);
    if (!isEmptying(node) && (hasNext || !isMirror)) return [];
    const isComing = hasNext && isReady(state, set.owner);
    const prospect = isComing
      ? "The mirror is about to move"
      : "No other node can be the mirror now";
    const cause = sentences(
      isMirror ? prospect : mirrorView(state, set, {}).message,
      troubleText(state, set),
    );
    const summary = `${title} has one disk without ${node.name}`;
    return { ...row, summary, cause, isComing };
  });
}
