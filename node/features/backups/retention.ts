import { isoTime } from "../../../lib/time.ts";
import { type BackupTarget, keyOf } from "../../../state/data/records.ts";
import type { Snapshot } from "./snapshots.ts";

/*
 * restic's own rules would count incomplete snapshots, and cannot follow a volume from one dataset
 * to another.
 */

const EARLIER_LIVES = 3;
const DAY_MS = 86_400_000;
/** In UTC. Weeks begin on Monday, and the year 1970 began on a Thursday. */
const PERIODS = [
  ["last", ({ id }: Snapshot) => id],
  ["daily", ({ dateMs }: Snapshot) => Math.floor(dateMs / DAY_MS)],
  ["weekly", ({ dateMs }: Snapshot) => Math.floor((dateMs / DAY_MS + 3) / 7)],
  ["monthly", ({ dateMs }: Snapshot) => isoTime(dateMs).slice(0, 7)],
] as const;

/**
 * Returns the cluster's snapshots that no rule keeps. The rules count for each volume on its own,
 * and only periods with a backup count. A state keeps the data of its time.
 */
export function expired(
  all: readonly Snapshot[],
  cluster: string,
  keep: BackupTarget["keep"],
): readonly Snapshot[] {
  const own = all.filter((each) => each.cluster === cluster);
  const keptOf = (series: readonly Snapshot[]): readonly Snapshot[] =>
    PERIODS.flatMap(([rule, periodOf]) =>
      [...Map.groupBy<unknown, Snapshot>(series, periodOf).values()]
        .slice(0, keep[rule])
        .flatMap((period) => period.slice(0, 1)),
    );
  // A cluster whose jobs were all removed must not push out the backups that have them.
  const states = [own.filter(({ jobs }) => jobs), own.filter(({ jobs }) => jobs === 0)].flatMap(
    keptOf,
  );
  const kept = new Set<Snapshot | undefined>(states);
  const pairs = own.flatMap((snapshot) => snapshot.volumes.map((volume) => ({ volume, snapshot })));
  for (const group of Map.groupBy(pairs, ({ volume }) => keyOf(volume)).values()) {
    const series = group.map(({ snapshot }) => snapshot);
    for (const each of keptOf(series)) kept.add(each);
    // Backups of a volume that has begun anew must not push out the last one of its lost data.
    const lives = [...Map.groupBy(group, ({ volume }) => volume.sinceMs).values()];
    for (const [newest] of lives.slice(0, 1 + EARLIER_LIVES)) kept.add(newest?.snapshot);
    for (const state of states) kept.add(series.find(({ dateMs }) => dateMs <= state.dateMs));
  }
  return own.filter((each) => !kept.has(each));
}
