import type { Millis } from "../../../lib/millis.ts";
import type { OwnSymptom } from "../../../state/nodes/degradation.ts";
import { ownSymptomKindSchema } from "../../../state/schemas/nodes/degradation.ts";
import { LATE_TICK_MS, TICK_MS } from "../timing.ts";
import { Baseline } from "./baseline.ts";
import type { NodeId } from "../../../state/ids.ts";

/** How many TCP segments were sent, and how many of them had to be sent again. */
export type Segments = Readonly<Record<"sent" | "resent", number>>;

/** What the machine has counted since the last sample, which is about a second ago. */
export interface MachineSample {
  /** The processor time of the node's own process. */
  readonly ownCpuMs: number;
  readonly stealPercent: number;
  readonly memoryPressurePercent: number;
  readonly flushMs: number;
  readonly isReadOnly: boolean;
  /** Of all TCP connections. */
  readonly segments: Segments;
  /** Of the connections to the peers in `Vitals.watched`. */
  readonly links: ReadonlyMap<NodeId, Segments>;
}

type Kind = OwnSymptom["kind"];

/** A node is sick from these values on. It reports half of them, so that peers can be compared. */
export const SYMPTOM_LIMITS: Readonly<Record<Kind, number>> = {
  stall: 60,
  steal: 40,
  memory: 30,
  flush: 2_000,
  "read-only": 1,
};
/** A sample counts for at most `sampleMs` of `spanMs`, so one long pause stays below the limit. */
const SMOOTHING = { sampleMs: 2_000, spanMs: 5_000 } as const;
/** On a busy machine, the node's own work may take this many times its processor time. */
const WORK_FACTOR = 4;

interface Figure {
  value: number;
  sinceMs: Millis | null;
  readonly baseline: Baseline;
}

/** Finds the symptoms that a node can see in itself: those well above its own past. */
export class MachineMeter {
  /** When the last late tick came. */
  stalledAtMs: Millis = 0;
  readonly #figures: ReadonlyMap<Kind, Figure> = new Map(
    ownSymptomKindSchema.options.map((kind) => [
      kind,
      { value: 0, sinceMs: null, baseline: new Baseline() },
    ]),
  );
  #tickAtMs: Millis;
  #sampleAtMs: Millis;
  #lateMs = 0;

  constructor(now: Millis) {
    [this.#tickAtMs, this.#sampleAtMs] = [now, now];
  }

  /** After a stall, messages and samples may come before the late tick. */
  noteStall(now: Millis): void {
    if (now - this.#tickAtMs <= LATE_TICK_MS) return;
    this.#lateMs += now - this.#tickAtMs - TICK_MS;
    [this.stalledAtMs, this.#tickAtMs] = [now, now];
  }

  tick(now: Millis): void {
    this.noteStall(now);
    this.#tickAtMs = now;
  }

  measured(sample: MachineSample, now: Millis): readonly OwnSymptom[] {
    this.noteStall(now);
    const elapsedMs = Math.max(1, now - this.#sampleAtMs);
    const values: Readonly<Record<Kind, number>> = {
      stall: Math.min(
        100,
        (100 * Math.max(0, this.#lateMs - WORK_FACTOR * sample.ownCpuMs)) / elapsedMs,
      ),
      steal: sample.stealPercent,
      memory: sample.memoryPressurePercent,
      flush: sample.flushMs,
      "read-only": Number(sample.isReadOnly),
    };
    [this.#sampleAtMs, this.#lateMs] = [now, 0];
    const weight = Math.min(elapsedMs, SMOOTHING.sampleMs) / SMOOTHING.spanMs;
    return [...this.#figures].flatMap(([kind, figure]) => {
      const isFact = kind === "read-only";
      // The probe of the disks has waited for several writes already.
      figure.value += (isFact || kind === "flush" ? 1 : weight) * (values[kind] - figure.value);
      const usual = isFact ? 0 : (figure.baseline.value ?? Infinity);
      // A node that has started on a very sick machine must not get used to it.
      const limit = SYMPTOM_LIMITS[kind];
      const isHigh = figure.value >= Math.max(limit / 2, 2 * Math.min(usual, 0.75 * limit));
      figure.sinceMs = isHigh ? (figure.sinceMs ?? now) : null;
      if (figure.sinceMs !== null)
        return { kind, value: Math.round(figure.value), forMs: now - figure.sinceMs };
      figure.baseline.add(values[kind], now);
      return [];
    });
  }
}
