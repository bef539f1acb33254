import { expectedCost } from "./costs.ts";
import type { Phase, Step } from "./step.ts";

/* Decides which steps run together. Time is an argument, so a forecast uses the same rules. */

/** Of two. With more, a starved node may lose its election. */
export const MAX_CORES = 1.9;
const MAX_STEPS = 4;
const MAX_LABS = 2;

function coresOf(step: Step): number {
  const { workS, totalS } = expectedCost(step);
  return (workS ?? totalS) / Math.max(totalS, 1);
}

function fitTogether(steps: readonly Step[]): boolean {
  const count = (wanted: Step["load"]): number =>
    steps.filter(({ load }) => load === wanted).length;
  if (count("exclusive") > 0) return steps.length === 1;
  if (count("lab") > MAX_LABS) return false;
  const urgent = steps.filter(({ load }) => load !== "background");
  const cores = urgent.reduce((sum, step) => sum + coresOf(step), 0);
  return urgent.length <= 1 || (urgent.length <= MAX_STEPS && cores <= MAX_CORES);
}

/** An optional step overtakes required ones only if they could still run after it, one by one. */
function leavesTime(step: Step, blocked: readonly Step[], leftS: number): boolean {
  const steps = [step, ...blocked.filter(({ isOptional }) => !isOptional)];
  return !step.isOptional || steps.reduce((sum, it) => sum + expectedCost(it).totalS, 0) <= leftS;
}

/** The progress of one phase. The phase is over when no step runs and `start` returns none. */
export class Schedule {
  readonly #phase: Phase;
  readonly #waiting: Set<Step>;
  readonly #running = new Set<Step>();

  constructor(phase: Phase) {
    this.#phase = phase;
    this.#waiting = new Set(phase);
  }

  /** Returns the steps to start now. Drops optional steps that would take longer than `leftS`. */
  start(leftS: number): readonly Step[] {
    const started: Step[] = [];
    const blocked: Step[] = [];
    for (const step of this.#waiting) {
      if (step.isOptional && expectedCost(step).totalS > leftS) this.#waiting.delete(step);
      else if (leavesTime(step, blocked, leftS) && this.#mayStart(step, blocked)) {
        this.#waiting.delete(step);
        this.#running.add(step);
        started.push(step);
      } else blocked.push(step);
    }
    return started;
  }

  end(step: Step): void {
    this.#running.delete(step);
  }

  #mayStart(step: Step, blocked: readonly Step[]): boolean {
    const together = [...this.#running, step];
    if ([...this.#waiting, ...together].some(({ name }) => name === step.after)) return false;
    if (!fitTogether(together)) return false;
    // Steps that overtake a more urgent one must leave room for it, or it might never start.
    return blocked.every((urgent) => {
      const later = together.filter(
        (each) => this.#phase.indexOf(each) > this.#phase.indexOf(urgent),
      );
      return fitTogether([urgent, ...later]);
    });
  }
}

export interface Span {
  readonly startS: number;
  readonly endS: number;
}

/** When each step would run, if it took its recorded time. Lacks the steps that are left out. */
export function forecast(phases: readonly Phase[], limitS: number): ReadonlyMap<Step, Span> {
  const spans = new Map<Step, Span>();
  let nowS = 0;
  for (const phase of phases) {
    const schedule = new Schedule(phase);
    const running: { step: Step; endS: number }[] = [];
    for (;;) {
      for (const step of schedule.start(limitS - nowS)) {
        const endS = nowS + expectedCost(step).totalS;
        spans.set(step, { startS: nowS, endS });
        running.push({ step, endS });
      }
      running.sort((a, b) => a.endS - b.endS);
      const next = running.shift();
      if (next === undefined) break;
      nowS = next.endS;
      schedule.end(next.step);
    }
  }
  return spans;
}
