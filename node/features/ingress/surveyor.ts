import { onPulse } from "../../../runtime/pulse.ts";
import type { Answers } from "../../../state/ingress/answers.ts";
import type { Tallies } from "../../../state/jobs/canary.ts";
import type { DomainView, FailoverView, PageView, ProxyView } from "../../../contract/ingress.ts";
import { Repeated } from "../../../io/repeated.ts";

/** How often a node looks whether it has become the manager, or a survey is due. */
const LOOK_MS = 500;
/** The time between two surveys. It grows in step with the proxies or routes beyond SMALL. */
const INTERVAL_MS = { changed: 100, waiting: 1_000, idle: 2_000 } as const;
const SMALL = { proxies: 20, routes: 200 } as const;

export interface Survey {
  /** The applied log index that the routes reflect. */
  readonly index: number;
  readonly proxies: readonly ProxyView[];
  readonly routes: readonly DomainView[];
  readonly failover?: FailoverView;
  readonly page?: PageView;
  readonly tallies?: Tallies;
  readonly probes?: Answers["probes"];
}

interface Parts {
  /** Null unless this node is the manager. */
  readonly term: () => number | null;
  readonly survey: () => Promise<Survey>;
  readonly onSurvey: (survey: Survey) => void;
  readonly onError: (error: unknown) => void;
}

/** Decides when the manager surveys the ingress. Without proxies and routes, only after `wake`. */
export class Surveyor {
  readonly #parts: Parts;
  readonly #looks: Repeated = new Repeated(() => this.#look(), onPulse);
  #term: number | null = null;
  #intervalMs = 0;
  #scale = 1;
  #lastMs = -Infinity;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Call this at the start, and when something has changed. A burst of calls shares a survey. */
  wake(): void {
    if (this.#intervalMs === INTERVAL_MS.changed) return;
    this.#intervalMs = INTERVAL_MS.changed;
    // The core is in the middle of a step when it reports events.
    setImmediate(() => void this.#looks.now());
  }

  stop(): void {
    this.#looks.stop();
  }

  get #leftMs(): number {
    return this.#lastMs + this.#intervalMs * this.#scale - performance.now();
  }

  async #look(): Promise<number> {
    const term = this.#parts.term();
    if (term === null) return LOOK_MS;
    if (term !== this.#term || this.#leftMs <= 0) {
      [this.#term, this.#intervalMs] = [term, Infinity];
      const intervalMs = await this.#survey().catch((error: unknown) => {
        this.#parts.onError(error);
        return INTERVAL_MS.waiting;
      });
      this.#intervalMs = Math.min(this.#intervalMs, intervalMs);
      this.#lastMs = performance.now();
    }
    return Math.max(0, Math.min(LOOK_MS, this.#leftMs));
  }

  async #survey(): Promise<number> {
    const survey = await this.#parts.survey();
    if (this.#parts.term() === this.#term) this.#parts.onSurvey(survey);
    const { intervalMs, scale } = paceAfter(survey);
    this.#scale = scale;
    return intervalMs;
  }
}

export function paceAfter(survey: Survey): { intervalMs: number; scale: number } {
  const [{ routes }, proxies] = [survey, survey.proxies.filter(({ state }) => state !== "off")];
  const states = new Set([...proxies, ...routes].map(({ state }) => state));
  const scale = Math.max(1, proxies.length / SMALL.proxies, routes.length / SMALL.routes);
  const isMoving = survey.failover?.state === "waiting";
  const isProbing = (survey.probes?.size ?? 0) > 0;
  const kind =
    isMoving || isProbing || states.has("waiting") || states.has("starting") ? "waiting" : "idle";
  return { intervalMs: states.size === 0 ? Infinity : INTERVAL_MS[kind], scale };
}
