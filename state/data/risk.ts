import { doubtAbout } from "./doubt.ts";
import { isKept, keptOf } from "./kept.ts";
import { type DataState, type KeptData, keyOf } from "./records.ts";
import { isAvailable } from "./verdict.ts";

/** What a user risks by deleting kept data. Null if the volume has all of its writes. */
export function riskOf(state: DataState, row: KeptData): "only" | "newest" | "other-writes" | null {
  if (row.kind === "work" || !isKept(state, row)) return null;
  const record = state.volumes.get(keyOf(row));
  if (!record?.isUsed || !isAvailable(state, record)) {
    const all = keptOf(state, row).filter((other) => isSubstitute(state, other, row));
    if (all[0]?.atMs === row.atMs) return all.length === 1 ? "only" : "newest";
  }
  // The volume has grown out of its own copies, and out of what a move has left.
  const isEarlier = row.kind === "copy" || row.isLastGood === true || row.isMoved === true;
  return isEarlier && row.atMs >= (record?.createdAtMs ?? 0) ? null : "other-writes";
}

/** Partial data cannot be recovered, and a node that is down may never return. */
function isSubstitute(state: DataState, other: KeptData, row: KeptData): boolean {
  if (doubtAbout(state, other) !== null && doubtAbout(state, row) === null) return false;
  const isReady = ({ node }: KeptData): boolean => state.nodes.get(node)?.liveness === "ready";
  return (!other.isPartial || row.isPartial === true) && (isReady(other) || !isReady(row));
}

/** Whether this may be the best data of a volume that still exists. */
export function isLastResort(state: DataState, row: KeptData): boolean {
  const risk = riskOf(state, row);
  return (
    state.volumes.has(keyOf(row)) &&
    (row.snapshot !== undefined || risk === "only" || risk === "newest")
  );
}
