import type { SnapshotView } from "../../../contract/data/backups.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { isoTime } from "../../../lib/time.ts";
import type { BackupTarget } from "../../../state/data/records.ts";
import type { Listing } from "./repository.ts";
import { type About, lineageOf, type Snapshot } from "./snapshots.ts";

/*
 * A clone of a server, or one that has gone back to an older disk, writes under the same cluster
 * id. The log lists the cluster's own rounds. A new cluster has no such log, so each receipt also
 * names the earlier rounds of its writer. Lists of snapshots have the newest first.
 */

/** A state names all earlier rounds. There are many more receipts of data, so they name fewer. */
const EARLIER_OF_DATA = 100;

type Writer = Pick<BackupTarget, "name" | "lineage" | "rounds">;
type Origin = Pick<About, "round"> & { readonly cluster: string | undefined };

/** What a receipt says about its writer. */
export function signatureOf(
  target: Writer,
  content: "state" | "data",
): Pick<About, "cluster" | "ancestors" | "round" | "earlier" | "accepted"> {
  const { own = [], accepted = [] } = target.rounds ?? {};
  const [lineage, round, earlier] = [lineageOf(target), own.at(-1), own.slice(0, -1)];
  if (round === undefined) return lineage;
  return content === "state"
    ? { ...lineage, round, earlier, accepted }
    : { ...lineage, round, earlier: earlier.slice(-EARLIER_OF_DATA) };
}

/** Undefined unless the snapshot has the cluster's id, and another writer has made it. */
export function otherWriter(
  { lineage, rounds }: Writer,
  { cluster, round }: Origin,
): SnapshotView["otherWriter"] {
  if (round === undefined || cluster !== lineage?.cluster || rounds?.own.includes(round))
    return undefined;
  return rounds?.accepted.includes(round) ? "accepted" : "foreign";
}

export function roundsOf(snapshots: readonly Origin[]): readonly string[] {
  return [...new Set(snapshots.flatMap(({ round }) => round ?? []))];
}

/** Returns the last snapshot of each writer with this id, unless a later one has accepted it. */
export function lastOfWriters(all: readonly Snapshot[], cluster: string): readonly Snapshot[] {
  const signed = all.filter((each) => each.cluster === cluster && each.round !== undefined);
  const past = new Set(
    signed.flatMap(({ earlier = [], accepted = [] }) => earlier.concat(accepted)),
  );
  return [...Map.groupBy(signed, ({ round = "" }) => round)].flatMap(([round, snapshots]) =>
    past.has(round) ? [] : (snapshots.find(({ jobs }) => jobs !== null) ?? snapshots.slice(0, 1)),
  );
}

/** Leaves out the snapshots under its id that the writer of `last` had not made by then. */
export function lineOf(all: readonly Snapshot[], last: Snapshot): readonly Snapshot[] {
  const known = new Set([last.round, ...(last.earlier ?? [])]);
  return all.filter(({ cluster, round, earlier = [] }) => {
    if (cluster !== last.cluster || round === undefined) return true;
    if (known.has(round)) for (const each of earlier) known.add(each);
    return known.has(round);
  });
}

/**
 * Returns the snapshots up to `atMs`, with only one writer for this id. Throws OrchError `conflict`
 * rather than choose between two.
 */
export function ofOneWriter(
  all: readonly Snapshot[],
  cluster: string,
  atMs: number,
): readonly Snapshot[] {
  const lasts = lastOfWriters(all, cluster);
  const [first = all, ...others] = lasts.map((last) => lineOf(all, last));
  const until = (line: readonly Snapshot[]): readonly Snapshot[] =>
    line.filter(({ dateMs }) => dateMs <= atMs);
  const idsOf = (line: readonly Snapshot[]): string =>
    until(line)
      .map(({ id }) => id)
      .join();
  if (others.every((line) => idsOf(line) === idsOf(first))) return until(first);
  const lines = lasts.map(({ id, dateMs }) => `  --snapshot ${id.slice(0, 8)}  ${isoTime(dateMs)}`);
  const message = `Several writers have made backups of cluster ${cluster}, as a server and its clone do. Their last ones are:`;
  const hint = "Repeat the command with one of these flags. `restic snapshots` shows earlier ones.";
  const snapshots = lasts.map(({ id }) => id);
  throw new OrchError(fault("conflict", [message, ...lines].join("\n"), hint, { snapshots }));
}

/** Finds a snapshot by the start of its id. Throws OrchError `not-found`. */
export function namedSnapshot(all: readonly Snapshot[], start: string, what: string): Snapshot {
  const [first, second] = all.filter(({ id }) => id.startsWith(start));
  if (first !== undefined && second === undefined) return first;
  const message = `"${start}" is not the id of one snapshot of ${what}`;
  throw new OrchError(fault("not-found", message, "`orch backup ls NAME` shows the snapshots."));
}

/** A target that is added again has lost its rounds. Of several writers, it cannot tell its own. */
export function adoptedRounds(
  { snapshots, rows }: Pick<Listing, "snapshots" | "rows">,
  cluster: string,
): BackupTarget["rounds"] {
  const mine = snapshots.filter((each) => each.cluster === cluster);
  const lines = lastOfWriters(mine, cluster).map((last) => lineOf(mine, last));
  const common = mine.filter((each) => lines.every((line) => line.includes(each)));
  const accepted = common.find((each) => each.accepted !== undefined)?.accepted ?? [];
  const settled = new Set([...roundsOf(common), ...accepted]);
  const foreign = roundsOf(mine).filter((each) => !settled.has(each));
  // An upload that was cancelled has left no receipt.
  const own = roundsOf(rows.filter((each) => each.cluster === cluster)).filter(
    (each) => !foreign.includes(each) && !accepted.includes(each),
  );
  return { own, foreign, accepted };
}
