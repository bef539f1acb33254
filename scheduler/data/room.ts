import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { CommandOf } from "../../state/command.ts";
import { nodeOfDropped } from "../../state/data/kept.ts";
import { isOpen, type KeptData, keyOf, operationsOn, WORK } from "../../state/data/records.ts";
import { expendable, jobOfSnapshot, restoresOf } from "../../state/job-snapshots/snapshots.ts";
import type { VolumeRecord } from "../../state/tasks/volume.ts";

/* Deletes what protects data, when it is old or takes room that services need. */

export function* dueDeletions(
  state: ClusterState,
  now: Millis,
): Iterable<CommandOf<"snapshot-remove" | "data-prune">> {
  const idle = state.volumes
    .where(crampedCapture, "yes")
    .filter((record) => !operationsOn(state, [record]).some(isOpen));
  for (const { name: volume, slot, node } of idle)
    yield { kind: "data-prune", kept: [{ volume, slot, node, generation: WORK }] };
  // A capture costs nothing but time, so it goes first.
  const isInTheWay = (row: KeptData): boolean =>
    lacksRoom(state, row) &&
    !idle.some(({ node }) => node === row.node) &&
    !state.keptData.hasAny(nodeOfDropped, row.node);
  for (const job of state.keptData.terms(jobOfSnapshot).toSorted()) {
    if (restoresOf(state, job).length > 0) continue;
    const { expired, spare } = expendable(state, job, state.versionsOf(job), now);
    const next = expired.at(-1) ?? spare.findLast(({ rows }) => rows.some(isInTheWay));
    if (next !== undefined) yield { kind: "snapshot-remove", job, id: next.id };
  }
}

function crampedCapture({ hasCapture, lineage }: VolumeRecord): readonly string[] {
  return hasCapture && lineage?.isCramped ? ["yes"] : [];
}

/** Whether the disk of the row is almost full, or has had no room for a copy or backup since. */
function lacksRoom(state: ClusterState, row: KeptData): boolean {
  const record = state.volumes.get(keyOf(row));
  if (record?.node !== row.node) return Boolean(state.nodes.get(row.node)?.diskPressure);
  const last = operationsOn(state, [row]).findLast(
    (each) => !isOpen(each) && ["copy", "backup"].includes(each.request.kind),
  );
  const isRefused = last?.results.some(
    ({ node, failure }) => node === row.node && failure?.details["lackingBytes"],
  );
  return (
    record.lineage?.isCramped === true || (isRefused === true && (last?.phaseAtMs ?? 0) > row.atMs)
  );
}
