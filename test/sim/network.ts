import type { Prng } from "../../lib/prng.ts";
import { LIMITS } from "../../node/network/libp2p/network-limits.ts";
import type { SimOptions } from "./options.ts";
import type { Segments } from "../../node/core/vitals/machine-meter.ts";

/** What a bad path does to a TCP stream, in each direction. It is off at the start of a period. */
export interface BadPath {
  readonly delayMs?: number;
  readonly lossPerMille?: number;
  readonly offMs?: number;
  readonly periodMs?: number;
  /** Spares the other direction of the place's links. */
  readonly only?: "in" | "out";
}

/** TCP repeats a lost segment after this time, and doubles it with each further loss. */
const RTO_MS = 200;
const DISTANT = "node-2";
/** The real network ends a stream that has been silent for so long, and dials a new one. */
export const STALL_MS = { lost: LIMITS.silenceMs, replaced: LIMITS.silenceMs + 1_000 } as const;

/**
 * A simulated network. It knows which links are cut, and decides which messages are lost, delayed
 * or repeated.
 */
export class SimNetwork {
  /** Called when a stream begins a silence that it will not survive. */
  onStall: (from: string, to: string) => void = () => {};
  readonly #prng: Prng;
  readonly #options: SimOptions;
  /** The links that are cut, as `from>to`. Each link has one direction. */
  readonly #cut: Set<string> = new Set();
  /**
   * When the last message on each link arrives. Later messages arrive after it unless they are
   * reordered.
   */
  readonly #lastArrivalMs: Map<string, Map<string, number>> = new Map();
  /** By a place, or by `from>to`. */
  readonly #badPaths: Map<string, BadPath> = new Map();
  readonly #segments: Map<string, Map<string, Segments>> = new Map();
  /** By `from>to`. A stalled stream delivers nothing until it is replaced. */
  readonly #replacedAtMs: Map<string, number> = new Map();
  #healed = false;

  constructor(prng: Prng, options: SimOptions) {
    this.#prng = prng;
    this.#options = options;
  }

  isCut(from: string, to: string): boolean {
    return this.#cut.size > 0 && this.#cut.has(`${from}>${to}`);
  }

  cut(from: string, to: string): void {
    this.#cut.add(`${from}>${to}`);
  }

  /** Repairs the connection between two hosts. */
  join(a: string, b: string): void {
    this.#cut.delete(`${a}>${b}`);
    this.#cut.delete(`${b}>${a}`);
  }

  /** Makes all links of a place bad, or good again. */
  impair(place: string, path: BadPath | null): void {
    if (path === null) this.#badPaths.delete(place);
    else this.#badPaths.set(place, path);
  }

  impairPair(a: string, b: string, path: BadPath | null): void {
    for (const link of [`${a}>${b}`, `${b}>${a}`]) this.impair(link, path);
  }

  /** What a place has sent to each other one since the last call. */
  takeSegments(place: string): ReadonlyMap<string, Segments> {
    const counts = this.#segments.get(place) ?? new Map();
    this.#segments.delete(place);
    return counts;
  }

  #count(from: string, to: string, resent: 0 | 1): void {
    if (!this.#options.hasVitals) return;
    const counts = this.#segments.get(from) ?? new Map<string, Segments>();
    const old = counts.get(to) ?? { sent: 0, resent: 0 };
    this.#segments.set(from, counts.set(to, { sent: old.sent + 1, resent: old.resent + resent }));
  }

  #extraMs(from: string, to: string, nowMs: number): number {
    const { distantMs } = this.#options;
    let extraMs = distantMs > 0 && [from, to].includes(DISTANT) ? distantMs : 0;
    for (const key of this.#badPaths.size > 0 ? [from, to, `${from}>${to}`] : []) {
      const {
        delayMs = 0,
        lossPerMille = 0,
        offMs = 0,
        periodMs = 1,
        only,
      } = this.#badPaths.get(key) ?? {};
      if (only === (key === from ? "in" : "out")) continue;
      const isLost = (): boolean =>
        (nowMs + extraMs) % periodMs < offMs || this.#prng.chance(lossPerMille);
      for (let rtoMs = RTO_MS; isLost(); rtoMs *= 2) {
        extraMs += rtoMs;
        this.#count(from, to, 1);
      }
      extraMs += delayMs;
    }
    return extraMs;
  }

  mend(): void {
    this.#cut.clear();
  }

  /** Repairs all links, and no longer loses, repeats or reorders messages. */
  heal(): void {
    this.mend();
    this.#healed = true;
  }

  /**
   * The times at which a message that is sent now arrives: none if it is lost, and two if it is
   * repeated.
   */
  arrivals(from: string, to: string, nowMs: number): number[] {
    const { lossPerMille, repeatPerMille, reorderPerMille, delayMs } = this.#options;
    const prng = this.#prng;
    const draw = (): number => nowMs + prng.between(delayMs.low, delayMs.high);
    if (this.isCut(from, to) || this.#isStalled(from, to, nowMs)) return [];
    let lastMs = this.#lastArrivalMs.get(from);
    if (lastMs === undefined) this.#lastArrivalMs.set(from, (lastMs = new Map<string, number>()));
    const inOrder = (): number[] => {
      const [plainMs, extraMs] = [draw(), this.#extraMs(from, to, nowMs)];
      if (extraMs > STALL_MS.lost) {
        this.#replacedAtMs.set(`${from}>${to}`, nowMs + STALL_MS.replaced);
        this.onStall(from, to);
        return [];
      }
      const atMs = Math.max(plainMs + extraMs, lastMs.get(to) ?? 0);
      lastMs.set(to, atMs);
      return [atMs];
    };
    this.#count(from, to, 0);
    if (this.#healed) return inOrder();
    if (prng.chance(lossPerMille)) {
      this.#count(from, to, 1);
      return [];
    }
    const first = prng.chance(reorderPerMille) ? [draw() + prng.below(300)] : inOrder();
    return prng.chance(repeatPerMille) ? [...first, draw() + prng.below(500)] : first;
  }

  #isStalled(from: string, to: string, nowMs: number): boolean {
    return this.#replacedAtMs.size > 0 && nowMs < (this.#replacedAtMs.get(`${from}>${to}`) ?? 0);
  }
}
