/** The proxy with the highest sum of rank and lease holds the address. A tie moves nothing. */
export const RANKS = { failing: 0, drained: 100, serving: 120 } as const;
/** One late answer may be only a busy machine, and a move of the address breaks connections. */
const FAILED_PROBES = 2;

/** Turns the probes of a proxy into its rank. */
export class Ranking {
  #failedProbes: number = FAILED_PROBES;

  /** `isWanted`: the node is neither drained nor stopping. */
  after(hasPassed: boolean, isWanted: boolean): number {
    this.#failedProbes = hasPassed ? 0 : this.#failedProbes + 1;
    if (this.#failedProbes >= FAILED_PROBES) return RANKS.failing;
    return isWanted ? RANKS.serving : RANKS.drained;
  }
}
