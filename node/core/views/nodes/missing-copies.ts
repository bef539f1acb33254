import { advice } from "../../../../conditions/condition.ts";
import type { MissingCopyView } from "../../../../contract/maintenance.ts";
import { volumesInWords } from "../../../../lib/data-words.ts";
import { sentences } from "../../../../lib/words.ts";
import { dueFor } from "../../../../scheduler/data/due.ts";
import { copyMachines } from "../../../../scheduler/data/targets.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { copiesOf, isKept, nodeOfKept } from "../../../../state/data/kept.ts";
import { protectionOf } from "../../../../state/data/protection.ts";
import { isOpen, keyOf, operationsOn, takesTurn } from "../../../../state/data/records.ts";
import { isAvailable } from "../../../../state/data/verdict.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { isEmptying, type NodeRecord } from "../../../../state/nodes/node-record.ts";
import type { VolumeRecord } from "../../../../state/tasks/volume.ts";
import { namesOf, placeOf, volumeWords } from "../data/names.ts";
import { failoverOf } from "../data/mirrors.ts";

/** A copy that is due within this time is worth a wait. It covers the rest between operations. */
const SOON_MS = 60_000;

type Prospect = Pick<MissingCopyView, "isComing" | "cause" | "remedy">;

/**
 * Lists the volumes that would lack copies without the node: those of which it has a copy, and
 * those that have moved away from it.
 */
export function missingCopies(state: ClusterState, node: NodeRecord): readonly MissingCopyView[] {
  const rows = state.keptData
    .where(nodeOfKept, node.id)
    .filter((row) => (row.kind === "copy" || row.kind === "left") && isKept(state, row));
  return [...new Set(rows.map(keyOf))].toSorted().flatMap((key) => {
    const record = state.volumes.get(key);
    if (record === undefined || record.node === node.id || !record.isUsed) return [];
    const holders = copiesOf(state, record).map((copy) => copy.node);
    const isHeld = holders.includes(node.id);
    // A copy that a user has made by hand has no setting.
    const wanted = protectionOf(state, [record]).copies || Number(isHeld);
    const others = new Set(holders.filter((id) => id !== node.id && id !== record.node));
    const safe = state.nodes
      .inOrder(others)
      .flatMap((each) => (each.liveness === "ready" && !isEmptying(each) ? each.id : []));
    if (safe.length >= wanted) return [];
    const [names, copies] = [namesOf(state, record), safe.length];
    const title = volumesInWords([names]);
    const summary =
      isHeld && copies === 0
        ? `${node.name} still has the last copy of ${title}`
        : `${title} has ${copies} of ${wanted} copies without ${node.name}`;
    const { cause, ...prospect } = prospectOf(state, record, node, safe);
    return { ...names, copies, wanted, summary, cause: sentences(cause), ...prospect };
  });
}

function prospectOf(
  state: ClusterState,
  record: VolumeRecord,
  node: NodeRecord,
  safe: readonly NodeId[],
): Prospect {
  const words = volumeWords(state, record);
  if (failoverOf(state, record)?.isPassing) return coming("A new copy waits for the mirrored data");
  if (!isAvailable(state, record))
    return never(
      `No copy can be made while the data on ${placeOf(state, record.node).nodeName} is out of reach`,
      advice("Bring it back, or start from a copy", "volume", "recover", ...words),
    );
  if (copyMachines(state, record).every(({ id }) => id === node.id || safe.includes(id)))
    return never("No further machine can take a copy. Add a full member, or bring one back");
  if (!isEmptying(node))
    return never(
      `${node.name} is not drained`,
      advice("Wait for new copies", "node", "drain", node.name),
    );
  const past = operationsOn(state, [record]);
  const tries = past.filter(
    ({ request, source }) => request.kind === "copy" && source === record.node,
  );
  if (tries.some(isOpen)) return coming("A new copy is under way");
  const now = advice("Copy it now", "volume", "copy", ...words);
  if (protectionOf(state, [record]).copies === 0) return never("No setting asks for a copy", now);
  const failure = tries.at(-1)?.failure;
  if (failure)
    return never(sentences(`The last try has failed: ${failure.message}`, failure.hint), now);
  if (past.some(takesTurn)) return coming("A new copy waits for other work on the data");
  const [due] = dueFor(state, [record], state.timeMs + SOON_MS);
  return due ? coming("A new copy is about to begin") : never("No new copy is due soon", now);
}

function coming(cause: string): Prospect {
  return { isComing: true, cause, remedy: null };
}

function never(cause: string, remedy: Prospect["remedy"] = null): Prospect {
  return { isComing: false, cause, remedy };
}
