import { same } from "../../../state/equal.ts";
import type { SickTask } from "../../../state/ingress/answers.ts";
import type { Tallies } from "../../../state/jobs/canary.ts";
import type { Admin } from "./haproxy/admin.ts";
import type { Entries, Pool } from "./haproxy/maps.ts";
import { serverCommands, type ServerStats, type Weights } from "./haproxy/servers.ts";
import { type Growth, growthOf, NO_GROWTH } from "./health/growth.ts";
import { afterGrowth, NOT_COUNTED, trialsOf } from "./health/tallies.ts";
import { TaskWatch } from "./health/task-watch.ts";
import { probeStatus } from "./probes/request.ts";

/** How often the counts of the servers are read. Many servers take the node more time. */
const LOOK_MS = { least: 1_000, perServer: 5 } as const;
/** HAProxy 2.6 may crash if a server is deleted while a request still refers to it. */
const UNUSED_S = 60;

/** The pools, and their backends as the map `pools` has them. */
export interface Layout {
  readonly pools: ReadonlyMap<string, Pool>;
  readonly backends: Entries;
}

export function weightsOf({ pools, backends }: Layout): Weights {
  return new Map(
    [...backends].flatMap(([pool, backend]) =>
      Array.from(
        pools.get(pool)?.weights ?? [],
        ([name, it]) => [`${backend}/${name}`, it] as const,
      ),
    ),
  );
}

/** Keeps the servers of HAProxy equal to the pools, and follows what they answer. */
export class Pools {
  readonly #admin: Admin;
  readonly #watch: TaskWatch;
  #layout: Layout = { pools: new Map(), backends: new Map() };
  #stats: ReadonlyMap<string, ServerStats> = new Map();
  #growth: ReadonlyMap<string, Growth> = new Map();
  #weights: Weights = new Map();
  /** Whether the process has the servers of `#layout`. */
  #isInPlace = false;
  #counted = NOT_COUNTED;
  #lookedAtMs = 0;

  /** `onChange`: other tasks are to get no visitors. */
  constructor(admin: Admin, onChange: () => void) {
    this.#admin = admin;
    this.#watch = new TaskWatch({ probe: probeStatus, onChange });
  }

  /** As the process has them. */
  get weights(): Weights {
    return this.#weights;
  }

  get tallies(): Tallies {
    return this.#counted.tallies;
  }

  get hasTrials(): boolean {
    return trialsOf(this.#layout.pools).size > 0;
  }

  get sick(): readonly SickTask[] {
    return this.#watch.report();
  }

  get lookAtMs(): number {
    const pauseMs = Math.max(LOOK_MS.least, LOOK_MS.perServer * this.#stats.size);
    return this.#weights.size === 0 ? Infinity : this.#lookedAtMs + pauseMs;
  }

  readonly sickOf = (pool: string, servers: readonly string[]): readonly string[] =>
    this.#watch.outOf(pool, servers);

  /** Makes the next look due. */
  hurry(): void {
    this.#lookedAtMs = -Infinity;
  }

  /** Call this for each process. What it has counted so far is of an unknown time. */
  async adopt(): Promise<void> {
    this.#isInPlace = false;
    this.#take(await this.#admin.stats());
  }

  /** `changeMaps` runs when the process has the new servers, and still has the old ones. */
  async change(layout: Layout, version: string, changeMaps: () => Promise<void>): Promise<void> {
    if (layout === this.#layout && this.#isInPlace) return changeMaps();
    // The requests so far belong to the trials so far.
    if (!same([...trialsOf(layout.pools)], [...trialsOf(this.#layout.pools)])) await this.look();
    const weights = weightsOf(layout);
    const { enable, disable } = serverCommands(this.#weights, weights, version);
    await this.#admin.perform(enable);
    await changeMaps();
    await this.#admin.perform(disable);
    this.#weights = new Map([...this.#weights.keys().map((it) => [it, null] as const), ...weights]);
    [this.#layout, this.#isInPlace] = [layout, true];
  }

  async look(): Promise<void> {
    const [before, { pools, backends }] = [this.#stats, this.#layout];
    const stats = new Map(await this.#admin.stats());
    const earlier = this.#growth;
    this.#growth = new Map(
      Array.from(stats, ([server, now]) => [
        server,
        growthOf(before.get(server), now, earlier.get(server)?.unanswered ?? 0),
      ]),
    );
    const growth = (pool: string, name: string): Growth =>
      this.#growth.get(`${backends.get(pool)}/${name}`) ?? NO_GROWTH;
    this.#counted = afterGrowth(this.#counted, pools, growth);
    this.#watch.take(pools, growth);
    for (const [server, { unusedS }] of stats)
      if (unusedS >= UNUSED_S && (await this.#admin.removeServer(server))) stats.delete(server);
    this.#take(stats);
  }

  #take(stats: ReadonlyMap<string, ServerStats>): void {
    this.#stats = stats;
    this.#weights = new Map(Array.from(stats, ([server, { weight }]) => [server, weight]));
    this.#lookedAtMs = performance.now();
  }
}
