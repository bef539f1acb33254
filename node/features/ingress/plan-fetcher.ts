import { backoffMs } from "../../../lib/backoff.ts";
import { Repeated } from "../../../io/repeated.ts";
import type { PlanSource, Supply } from "./plan-source.ts";
import type { Proxy, ProxyReport } from "./proxy.ts";
import { withStandIns } from "./stand-in.ts";

/** The wait after a failure doubles. The manager tells a node that it has seen come back. */
const RETRY_MS = { first: 250, last: 8_000 } as const;
const IDLE_MS = 3_600_000;

/** Brings this node's plan to its proxy: after the node's start, and when the manager has news. */
export class PlanFetcher {
  readonly #source: Pick<PlanSource, "fresh" | "any">;
  readonly #proxy: Pick<Proxy, "supply" | "report">;
  readonly #onPlan: () => Promise<void>;
  /** One fetch at a time, so that an older plan never follows a newer one. */
  readonly #fetches: Repeated = new Repeated(() => this.#fetch());
  #supply: Supply | null = null;
  #failure: unknown = null;
  #retryMs: number = RETRY_MS.first;

  constructor(
    source: Pick<PlanSource, "fresh" | "any">,
    proxy: Pick<Proxy, "supply" | "report">,
    onPlan: () => Promise<void> = () => Promise.resolve(),
  ) {
    this.#onPlan = onPlan;
    this.#source = source;
    this.#proxy = proxy;
  }

  start(): () => void {
    void this.#fetches.now();
    return () => this.#fetches.stop();
  }

  /** Resolves when the proxy has carried out the present plan. Throws OrchError. */
  async renew(): Promise<ProxyReport> {
    await this.#fetches.now();
    if (this.#failure !== null) throw this.#failure;
    return this.#proxy.report();
  }

  async #fetch(): Promise<number> {
    try {
      await this.#take(await this.#source.fresh(this.#supply?.pairs ?? new Map()));
      this.#failure = null;
      this.#retryMs = RETRY_MS.first;
      return IDLE_MS;
    } catch (error) {
      this.#failure = error;
    }
    // A plan that may be old is good enough to start a proxy, but not to change one that runs.
    if (this.#supply === null && (await this.#proxy.report()).version === null) {
      const supply = await this.#source.any();
      if (supply !== null) await this.#take(supply);
    }
    this.#retryMs = backoffMs(this.#retryMs, 1, RETRY_MS.last);
    return this.#retryMs;
  }

  async #take(supply: Supply): Promise<void> {
    this.#supply = supply;
    await this.#proxy.supply(await withStandIns(supply));
    await this.#onPlan();
  }
}
