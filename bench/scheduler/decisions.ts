import { assert } from "../../lib/assert.ts";
import { PLAN_ACTIONS } from "../../node/core/timing.ts";
import { PassCache } from "../../scheduler/pass-cache.ts";
import { schedule } from "../../scheduler/schedule.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { TestCluster } from "../../test/fixtures/cluster.ts";
import { quantile } from "../consensus/numbers.ts";
import { benchNode, large, mixed, spread, unique } from "./workloads.ts";

/** Returns milliseconds. */
export type Clock = () => number;

/** The production scheduler on a real state, with the manager's budget. Only passes are timed. */
class Run {
  readonly #cluster = new TestCluster();
  readonly #cache = new PassCache();
  readonly #clock: Clock;
  #lastJob: string | null = null;

  constructor(nodes: number, clock: Clock) {
    this.#clock = clock;
    for (let n = 0; n < nodes; n++) this.#cluster.admitWith(`n${n}`, benchNode(n));
  }

  /** Submits jobs at once, and returns the time of all passes until their tasks are placed. */
  placeMs(jobs: number, serviceOf: (n: number) => ServiceSpec): number {
    const cluster = this.#cluster;
    const { state } = cluster;
    let wanted = state.tasks.size;
    for (let i = 0; i < jobs; i++) {
      const service = serviceOf(state.jobs.size);
      cluster.put(`j${state.jobs.size}`, service);
      wanted += service.replicas;
    }
    let totalMs = 0;
    while (state.taskCount("assigned") < wanted) {
      const options = { ...cluster.passOptions, lastJob: this.#lastJob };
      const startMs = this.#clock();
      const { actions, lastJob } = schedule(state, cluster.now, PLAN_ACTIONS, options, this.#cache);
      totalMs += this.#clock() - startMs;
      assert(actions.length > 0, "all tasks of the benchmark fit");
      this.#lastJob = lastJob;
      cluster.apply({ kind: "plan", actions });
      cluster.events.length = 0;
    }
    return totalMs;
  }

  perSecond(jobs: number, serviceOf: (n: number) => ServiceSpec): number {
    return Math.round((jobs * serviceOf(0).replicas * 1000) / this.placeMs(jobs, serviceOf));
  }
}

export interface Decisions {
  readonly largePerS: number;
  readonly spreadPerS: number;
  readonly mixedPerS: number;
  readonly uniquePerS: number;
  /** A whole pass that places one new service, beside 10,000 other jobs. */
  readonly oneP50Ms: number;
  readonly oneP99Ms: number;
}

export function measureDecisions(nodes: number, clock: Clock): Decisions {
  const largePerS = new Run(nodes, clock).perSecond(50, large);
  const spreadPerS = new Run(nodes, clock).perSecond(20, spread);
  const run = new Run(nodes, clock);
  const mixedPerS = run.perSecond(10_000, mixed);
  const times = Array.from({ length: 1000 }, () => run.placeMs(1, mixed));
  const uniquePerS = new Run(nodes, clock).perSecond(300, unique);
  const one = { oneP50Ms: quantile(times, 0.5), oneP99Ms: quantile(times, 0.99) };
  return { largePerS, spreadPerS, mixedPerS, uniquePerS, ...one };
}

/** Lets the runtime compile the scheduler, as it has in a manager that is busy. */
export function warmUp(): void {
  const run = new Run(1000, () => 0);
  run.placeMs(2000, mixed);
  run.placeMs(2000, unique);
  run.placeMs(2, spread);
  run.placeMs(5, large);
}
