import { z } from "zod";
import type { SnapshotChoice, SnapshotView } from "../../../contract/data/backups.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { isoTime } from "../../../lib/time.ts";
import { listInWords } from "../../../lib/words.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { BackupTarget, VolumeId } from "../../../state/data/records.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { provenanceSchema } from "../../../state/schemas/data/lineage.ts";
import { lineageSchema, roundsSchema } from "../../../state/schemas/services/protection.ts";
import { shortNameFor } from "../../core/views/data/names.ts";

/* What a snapshot says about itself, and which one counts. Lists have the newest first. */

export const savedPartSchema = z.object({
  id: z.string(),
  /** The path of the machine, if the part is one. */
  source: z.string().nullable(),
  /** Where the part is in the snapshot. */
  path: z.string(),
  bytes: z.number(),
  hasHoles: z.boolean(),
  /** Whether its machine had SELinux. */
  hasLabels: z.boolean().optional(),
});
export interface SavedPart extends DataOf<typeof savedPartSchema> {}

export const aboutSchema = lineageSchema.extend({
  dateMs: z.int().min(0),
  /** Null unless it has the cluster's state. */
  jobs: z.int().nullable(),
  volumes: z.array(z.object({ name: z.string(), slot: z.int(), sinceMs: z.int().optional() })),
  parts: z.array(savedPartSchema),
  provenance: provenanceSchema.optional(),
  isExtra: z.literal(true).optional(),
  /** Its round, and the earlier ones of its writer. Releases before feature level 4 have none. */
  round: z.string().optional(),
  earlier: roundsSchema.optional(),
  /** The rounds of other writers that a user has accepted. Only a state has them. */
  accepted: roundsSchema.optional(),
  bytes: z.number(),
});
export interface About extends DataOf<typeof aboutSchema> {}
export interface Lineage extends DataOf<typeof lineageSchema> {}

export interface Snapshot extends About {
  readonly id: string;
  /** The id of the small snapshot which says that this one is complete. */
  readonly receipt: string;
}

export function lineageOf({ name, lineage }: Pick<BackupTarget, "name" | "lineage">): Lineage {
  if (lineage !== undefined) return lineage;
  const message = `The repository of the backup target ${name} was never opened`;
  throw new OrchError(fault("conflict", message, "Run `orch backup add` again."));
}

export function hasVolume({ volumes }: About, { name, slot }: VolumeId): boolean {
  return volumes.some((each) => each.name === name && each.slot === slot);
}

/** Whether the cluster has made the snapshot, or one from which it was later restored. */
export function belongsTo({ cluster, ancestors }: Lineage, snapshot: About): boolean {
  const { dateMs, round = "" } = snapshot;
  return (
    snapshot.cluster === cluster ||
    ancestors.some(
      (each) =>
        each.cluster === snapshot.cluster &&
        dateMs <= each.untilMs &&
        !each.except?.includes(round),
    )
  );
}

export function isFromFailing(snapshot: About | undefined): boolean {
  return snapshot?.provenance?.hasWorked === false;
}

export function historyOf(
  all: readonly Snapshot[],
  lineage: Lineage,
  atMs: number = Infinity,
): readonly Snapshot[] {
  return all.filter((each) => belongsTo(lineage, each) && each.dateMs <= atMs);
}

/** Finds a cluster by the start of its id. Throws OrchError `not-found`. */
export function namedLineage(all: readonly Snapshot[], start: string): Lineage {
  const [first, second] = newestOfEach(all).filter(({ cluster }) => cluster.startsWith(start));
  if (first !== undefined && second === undefined) return first;
  const message = `"${start}" is not the id of one cluster in the repository`;
  throw new OrchError(fault("not-found", message, clustersHint(all)));
}

function newestOfEach(all: readonly Snapshot[]): readonly Snapshot[] {
  return [...Map.groupBy(all, ({ cluster }) => cluster).values()].flatMap((own) => own.slice(0, 1));
}

export function clustersHint(all: readonly Snapshot[]): string {
  const names = newestOfEach(all).map(
    (each) => `${each.cluster} (last on ${isoTime(each.dateMs)})`,
  );
  return all.length === 0
    ? ""
    : `Choose with --cluster ID. It has backups of ${listInWords(names)}.`;
}

/**
 * Returns the state from which a cluster is restored. A state without jobs counts only if there is
 * no other. It never guesses between two clusters, unless one has taken the place of the other.
 */
export function chooseState(all: readonly Snapshot[], { cluster, atMs }: SnapshotChoice): Snapshot {
  const states = (cluster === undefined ? all : historyOf(all, namedLineage(all, cluster))).filter(
    ({ jobs }) => jobs !== null,
  );
  const real = states.some(({ jobs }) => jobs) ? states.filter(({ jobs }) => jobs) : states;
  const latest = newestOfEach(real);
  const heads = latest.filter(
    (each) => !latest.some((heir) => heir !== each && belongsTo(heir, each)),
  );
  if (cluster === undefined && heads.length > 1) {
    const message = "The repository has backups of several clusters";
    throw new OrchError(fault("conflict", message, clustersHint(heads)));
  }
  const chosen = real.find(({ dateMs }) => dateMs <= (atMs ?? Infinity));
  if (chosen === undefined)
    throw noSnapshot("a cluster", real, "Check the address of the repository.");
  return chosen;
}

/** `later`: the snapshots that would do, but are too new. */
export function noSnapshot(what: string, later: readonly Snapshot[], hint: string): OrchError {
  const [oldest, message] = [later.at(-1), `The repository has no backup of ${what}`];
  return new OrchError(
    oldest === undefined
      ? fault("not-found", message, hint)
      : fault(
          "not-found",
          `${message} that is so old`,
          `The oldest is from ${isoTime(oldest.dateMs)}.`,
        ),
  );
}

export function snapshotView(
  state: ClusterState,
  { id, cluster, dateMs, jobs, volumes, bytes, provenance }: Snapshot,
): SnapshotView {
  const made = provenance && { version: provenance.version, hasWorked: provenance.hasWorked };
  const at = isoTime(dateMs);
  return { id, cluster, at, jobs, volumes: volumeViews(state, volumes), bytes, ...made };
}

export function volumeViews(
  state: ClusterState,
  volumes: readonly VolumeId[],
): SnapshotView["volumes"] {
  return volumes.map(({ name, slot }) => ({
    volume: name,
    slot,
    shortName: shortNameFor(state, name, slot),
  }));
}
