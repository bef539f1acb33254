import { PLAN_ACTIONS } from "../../node/core/timing.ts";
import { PassCache } from "../../scheduler/pass-cache.ts";
import { type PassOptions, schedule } from "../../scheduler/schedule.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { same } from "../../state/equal.ts";
import { Violation } from "./violation.ts";

const OPTIONS: PassOptions = {
  busyNodes: new Map(),
  massFailurePercent: 50,
  lostSince: () => 0,
  isSeenRunning: () => true,
  lastJob: null,
};

/** Checks that a pass plans the same with a cache that has seen all earlier states as without. */
export class CacheCheck {
  readonly #cache = new PassCache();

  check(state: ClusterState): void {
    const cached = schedule(state, state.timeMs, PLAN_ACTIONS, OPTIONS, this.#cache);
    if (same(cached.actions, schedule(state, state.timeMs, PLAN_ACTIONS, OPTIONS).actions)) return;
    throw new Violation("pass cache", `the cache changes the plan after ${state.lastIndex}`);
  }
}
