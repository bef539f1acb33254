import { parentPort, workerData } from "node:worker_threads";
import { type Outcome, run } from "./run.ts";
import { REGRESSIONS } from "./regressions.ts";
import { DRAWS, type Focus } from "./calm.ts";

/* One thread of main.ts. Runs differ much in length, so it takes the next one when it is free. */

export interface Batch {
  readonly from: number;
  readonly count: number;
  readonly focus: Focus;
  readonly hasRegressions: boolean;
  readonly endsAtViolation: boolean;
}

const batch: Batch = workerData.batch;
const optionsOf = DRAWS[batch.focus];
/** How many regressions, and how many seeds, all threads together have taken. */
const taken: Readonly<Record<"regressions" | "seeds", Int32Array>> = workerData.taken;

/** A violation ends all threads. */
function checkRegressions(): void {
  for (;;) {
    const regression = REGRESSIONS[Atomics.add(taken.regressions, 0, 1)];
    if (regression === undefined) return;
    if (regression.options === null) continue;
    const { seed, problem } = run(regression.options, null);
    if (problem !== null)
      throw new Error(`regression, seed ${seed} (${regression.found}): ${problem}`);
  }
}

/** Checks that a seed gives the same trace again. Otherwise no violation could be replayed. */
function checkDeterminism({ seed, result, problem }: Outcome): void {
  const again = run(optionsOf(seed), null);
  const [first, second] = [result?.traceHash, again.result?.traceHash];
  // The stack of an error depends on the caller.
  if (first !== second || problem?.split("\n")[0] !== again.problem?.split("\n")[0])
    throw new Error(`seed ${seed} gives two different traces: ${first} and ${second}`);
}

function runSeeds(): void {
  for (;;) {
    const at = Atomics.add(taken.seeds, 0, 1);
    if (at >= batch.count) return;
    const outcome = run(optionsOf(batch.from + at), null);
    if (at === 0) checkDeterminism(outcome);
    parentPort?.postMessage(outcome);
    if (batch.endsAtViolation && outcome.problem !== null) return;
  }
}

if (batch.hasRegressions) checkRegressions();
runSeeds();
