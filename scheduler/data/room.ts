import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { CommandOf } from "../../state/command.ts";
import { nodeOfDropped } from "../../state/data/kept.ts";
import { isOpen, type KeptData, keyOf, operationsOn, WORK } from "../../state/data/records.ts";
import { expendable, jobOfSnapshot, restoresOf } from "../../state/job-snapshots/snapshots.ts";
import type { VolumeRecord } from "../../state/tasks/volume.ts";

/* Deletes what protects data, when it is old or takes room that services need. */

/** Damage often shows only after a release, so no copy or backup takes its room for this long. */
const GRACE_MS = 3_600_000;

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
    lacksRoom(state, row, now) &&
    !idle.some(({ node }) => node === row.node) &&
    !state.keptData.hasAny(nodeOfDropped, row.node);
  for (const job of state.keptData.terms(jobOfSnapshot).toSorted()) {
    if (restoresOf(state, job).length > 0) continue;
    const { expired, spare } = expendable(state, job, state.versionsOf(job), now);
    // Until a deployment has ended, its snapshot may be the only good data.
    const deployment = state.deploymentOf(job);
    const openFrom = deployment?.end === null ? deployment.firstVersion - 1 : Infinity;
    const next =
      expired.at(-1) ??
      spare.findLast(({ rows, version }) => version < openFrom && rows.some(isInTheWay));
    if (next !== undefined) yield { kind: "snapshot-remove", job, id: next.id };
  }
}

function crampedCapture({ hasCapture, lineage }: VolumeRecord): readonly string[] {
  return hasCapture && lineage?.isCramped ? ["yes"] : [];
}

/** Whether the disk of the row is almost full, or has had no room for a copy or backup since. */
function lacksRoom(state: ClusterState, row: KeptData, now: Millis): boolean {
  const record = state.volumes.get(keyOf(row));
  if (record?.node !== row.node) return Boolean(state.nodes.get(row.node)?.diskPressure);
  if (record.lineage?.isCramped) return true;
  if (now < row.atMs + GRACE_MS) return false;
  const last = operationsOn(state, [row]).findLast(
    (each) => !isOpen(each) && ["copy", "backup"].includes(each.request.kind),
  );
  const isRefused = last?.results.some(
    ({ node, failure }) => node === row.node && failure?.details["lackingBytes"],
  );
  return isRefused === true && (last?.phaseAtMs ?? 0) > row.atMs;
}
