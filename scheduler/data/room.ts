import { sum } from "../../lib/collections.ts";
import { spanInWords } from "../../lib/data-words.ts";
import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { CommandOf } from "../../state/command.ts";
import { nodeOfDropped } from "../../state/data/kept.ts";
import { isOpen, type KeptData, keyOf, operationsOn, WORK } from "../../state/data/records.ts";
import {
  AUTOMATIC,
  expendable,
  jobOfSnapshot,
  restoresOf,
  type Snapshot,
} from "../../state/job-snapshots/snapshots.ts";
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
  const jobs = state.keptData
    .terms(jobOfSnapshot)
    .toSorted()
    .filter((job) => restoresOf(state, job).length === 0)
    .map((job) => candidatesOf(state, job, now));
  const spareRows = Map.groupBy(
    jobs.flatMap(({ spare }) => spare.flatMap(({ rows }) => rows)),
    ({ node }) => node,
  );
  const causeOf = (row: KeptData): string | [] => {
    const shortage = shortageAt(state, row, now);
    if (shortage === null || state.keptData.hasAny(nodeOfDropped, row.node)) return [];
    // A capture costs nothing but time, so it goes first.
    if (idle.some(({ node }) => node === row.node)) return [];
    // An undo is worth more than some room that would not end the shortage.
    const spareBytes = sum((spareRows.get(row.node) ?? []).map(({ bytes }) => bytes ?? Infinity));
    return spareBytes >= shortage.bytes ? shortage.cause : [];
  };
  for (const { expired, spare } of jobs) {
    const next = expired.at(-1) ?? spare.findLast(({ rows }) => rows.flatMap(causeOf).length > 0);
    if (next === undefined) continue;
    const [cause] = expired.includes(next) ? [expiryOf(next, now)] : next.rows.flatMap(causeOf);
    const { job, id } = next;
    yield { kind: "snapshot-remove", job, id, ...(state.featureLevel >= 5 && { cause }) };
  }
}

function candidatesOf(
  state: ClusterState,
  job: string,
  now: Millis,
): ReturnType<typeof expendable> {
  const { expired, spare } = expendable(state, job, state.versionsOf(job), now);
  // Until a deployment has ended, its snapshot may be the only good data.
  const deployment = state.deploymentOf(job);
  const openFrom = deployment?.end === null ? deployment.firstVersion - 1 : Infinity;
  return { expired, spare: spare.filter(({ version }) => version < openFrom) };
}

function expiryOf({ atMs }: Snapshot, now: Millis): string {
  return now >= atMs + AUTOMATIC.ageMs
    ? `automatic snapshots expire after ${spanInWords(AUTOMATIC.ageMs)}`
    : `a job keeps its last ${AUTOMATIC.count} automatic snapshots`;
}

function crampedCapture({ hasCapture, lineage }: VolumeRecord): readonly string[] {
  return hasCapture && lineage?.isCramped ? ["yes"] : [];
}

/**
 * Says whether the disk of the row is almost full, or has had no room for a copy or backup since.
 * `bytes` is what it lacks, or 0 if that is not known.
 */
function shortageAt(
  state: ClusterState,
  row: KeptData,
  now: Millis,
): { readonly bytes: number; readonly cause: string } | null {
  const [record, node] = [state.volumes.get(keyOf(row)), state.nodes.get(row.node)];
  const disk = `the disk of ${node?.name ?? row.nodeName}`;
  const cause = `${disk} was almost full`;
  if (record?.node !== row.node) return node?.diskPressure ? { bytes: 0, cause } : null;
  if (record.lineage?.isCramped) return { bytes: record.lineage.shortageBytes ?? 0, cause };
  if (now < row.atMs + GRACE_MS) return null;
  const last = operationsOn(state, [row]).findLast(
    (each) => !isOpen(each) && ["copy", "backup"].includes(each.request.kind),
  );
  const result = last?.results.find((each) => each.node === row.node);
  const bytes = result?.failure?.details["lackingBytes"];
  if (last === undefined || typeof bytes !== "number" || last.phaseAtMs <= row.atMs) return null;
  return { bytes, cause: `${disk} had no room for a ${last.request.kind}` };
}
