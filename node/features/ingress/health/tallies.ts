import { sum } from "../../../../lib/collections.ts";
import { tallyId } from "../../../../state/ingress/answers.ts";
import { sumTallies, type Tallies, type Tally } from "../../../../state/jobs/canary.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import type { Pool } from "../haproxy/maps.ts";
import type { Growth } from "./growth.ts";

/* Adds up what the new and the old tasks of canaries and releases have answered. It does no I/O. */

/** The time before a release is remembered as about so many requests. */
const CALM_REQUESTS = 400;

type Counts = Omit<Growth, "waiting" | "unanswered">;
const NOTHING: Counts = { requests: 0, errors: 0, rejected: 0 };

export interface Counted {
  readonly tallies: Tallies;
  /** The last requests of each pool outside a release. */
  readonly calm: ReadonlyMap<string, Counts>;
  /** For each release, how many of its service's tasks are new. */
  readonly shares: ReadonlyMap<string, string>;
}

export const NOT_COUNTED: Counted = { tallies: new Map(), calm: new Map(), shares: new Map() };

/** The canaries and releases of these pools. */
export function trialsOf(pools: ReadonlyMap<string, Pool>): ReadonlySet<string> {
  const rows = [...pools.values()].flatMap(({ tasks }) => [...tasks.values()]);
  return new Set(rows.flatMap(({ canary, release }) => [canary?.id ?? [], release ?? []].flat()));
}

export function afterGrowth(
  before: Counted,
  pools: ReadonlyMap<string, Pool>,
  growthOf: (pool: string, server: string) => Growth,
): Counted {
  const trials = trialsOf(pools);
  const kept = new Map([...before.tallies].filter(([id]) => trials.has(id.split("/")[0] ?? "")));
  const [calm, shares] = [new Map<string, Counts>(), new Map<string, string>()];
  const added: (readonly [string, Tally])[] = [];
  for (const [pool, { tasks, routes }] of pools) {
    const rows = [...tasks.values()];
    const side = (isMeant: (row: EndpointRow) => boolean): Counts =>
      total([...tasks].flatMap(([name, row]) => (isMeant(row) ? growthOf(pool, name) : [])));
    const canary = rows.find((row) => row.canary)?.canary?.id;
    if (canary !== undefined)
      added.push([
        canary,
        tally(
          side((row) => !!row.canary),
          side((row) => !row.canary),
          "5xx",
        ),
      ]);
    const release = rows.find((row) => row.release)?.release;
    const [fresh, old] = [side(isJudged), side((row) => !row.release)];
    const earlier = before.calm.get(pool) ?? NOTHING;
    calm.set(pool, release === undefined ? faded(total([earlier, old])) : earlier);
    // One visitor who stays with a new task could speak for all.
    if (release === undefined || routes.some((it) => it.isSticky || it.isChecked === false))
      continue;
    shares.set(release, `${rows.filter(isJudged).length} of ${rows.length}`);
    const all = rows.some(isJudged) ? total([fresh, old]) : NOTHING;
    for (const kind of ["5xx", "4xx"] as const) {
      const [since, beside] = [tallyId(release, kind, "before"), tallyId(release, kind, "beside")];
      added.push([since, tally(all, kept.has(since) ? NOTHING : earlier, kind)]);
      // A late outage would hit a larger share of new tasks than the good requests before it.
      if (shares.get(release) !== before.shares.get(release)) kept.delete(beside);
      added.push([beside, tally(fresh, old, kind)]);
    }
  }
  return { tallies: sumTallies([...kept, ...added]), calm, shares };
}

/** A task on trial gets visitors if there is no other, also while it still starts. */
function isJudged({ release, state, canary }: EndpointRow): boolean {
  return release !== undefined && (state === "serving" || canary !== undefined);
}

function tally(fresh: Counts, old: Counts, kind: "5xx" | "4xx"): Tally {
  const side = ({ requests, errors, rejected }: Counts): Tally["old"] => ({
    requests,
    errors: kind === "5xx" ? errors : rejected,
  });
  return { canary: side(fresh), old: side(old) };
}

function total(all: readonly Counts[]): Counts {
  const of = (field: keyof Counts): number => sum(all.map((each) => each[field]));
  return { requests: of("requests"), errors: of("errors"), rejected: of("rejected") };
}

function faded(counts: Counts): Counts {
  const part = Math.min(1, CALM_REQUESTS / (counts.requests || 1));
  const of = (field: keyof Counts): number => Math.round(counts[field] * part);
  return { requests: of("requests"), errors: of("errors"), rejected: of("rejected") };
}
