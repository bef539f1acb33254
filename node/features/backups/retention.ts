import { isoTime } from "../../../lib/time.ts";
import { gradeOf } from "../../../state/data/provenance.ts";
import { type BackupTarget, keyOf } from "../../../state/data/records.ts";
import type { Listing } from "./repository.ts";
import { isFromFailing, lineageOf, type Snapshot } from "./snapshots.ts";
import { lastOfWriters, lineOf, otherWriter } from "./writers.ts";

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
 * and only periods with a backup count. A state keeps the data of its time. Extra snapshots age
 * out among the others, but push none of them out.
 */
export function expired(
  all: readonly Snapshot[],
  cluster: string,
  keep: BackupTarget["keep"],
): readonly Snapshot[] {
  const own = all.filter((each) => each.cluster === cluster);
  const byRules = (series: readonly Snapshot[]): readonly Snapshot[] =>
    PERIODS.flatMap(([rule, periodOf]) =>
      [...Map.groupBy<unknown, Snapshot>(series, periodOf).values()]
        .slice(0, keep[rule])
        .flatMap((period) => period.slice(0, 1)),
    );
  const keptOf = (series: readonly Snapshot[]): readonly Snapshot[] =>
    [series, series.filter(({ isExtra }) => !isExtra)].flatMap(byRules);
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
    for (const life of [group, ...lives.slice(0, 1 + EARLIER_LIVES)]) {
      const ends = [life[0]?.snapshot, lastMade(life.map(({ snapshot }) => snapshot))];
      for (const each of ends) kept.add(each);
      if (ends.some(isFromFailing))
        for (const grade of [1, 2])
          kept.add(
            life.find(({ snapshot: { provenance } }) => provenance && gradeOf(provenance) >= grade)
              ?.snapshot,
          );
    }
    for (const state of states) kept.add(series.find(({ dateMs }) => dateMs <= state.dateMs));
  }
  return own.filter((each) => !kept.has(each));
}

/** If the date has jumped back between two rounds, the later one has the earlier date. */
function lastMade(series: readonly Snapshot[]): Snapshot | undefined {
  let [last] = series;
  for (const each of series) if (each.earlier?.includes(last?.round ?? "")) last = each;
  return last;
}

/** Returns the ids, in restic's sense, that the cluster may forget at this date. */
export function toForget(
  { snapshots, remains }: Pick<Listing, "snapshots" | "remains">,
  target: Pick<BackupTarget, "name" | "lineage" | "rounds" | "keep">,
  dateMs: number,
): readonly string[] {
  const { cluster } = lineageOf(target);
  const isForeign = (each: Parameters<typeof otherWriter>[1]): boolean =>
    otherWriter(target, each) === "foreign";
  // A clone also counts on the snapshots from before it was made.
  const lasts = lastOfWriters(snapshots, cluster).filter(isForeign);
  const shared = new Set(lasts.flatMap((last) => lineOf(snapshots, last)));
  // After the date has jumped back, the snapshots that were made last would seem to be old.
  const past = snapshots.filter((each) => each.dateMs <= dateMs && !isForeign(each));
  const own = past.filter((each) => otherWriter(target, each) === undefined);
  // Accepted snapshots age out among the cluster's own, but push none of them out.
  const gone = [
    ...expired(own, cluster, target.keep),
    ...expired(past, cluster, target.keep).filter((each) => otherWriter(target, each)),
  ];
  return [
    ...gone.flatMap((each) => (shared.has(each) ? [] : [each.receipt, each.id])),
    ...remains.flatMap((each) => (each.cluster === cluster && !isForeign(each) ? each.id : [])),
  ];
}
