import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { Worker, isMainThread, parentPort, workerData } from "node:worker_threads";
import { availableParallelism } from "node:os";
import { Violation } from "./violation.ts";
import { drawOptions, faultsOf, type SimOptions } from "./options.ts";
import { REGRESSIONS } from "./regressions.ts";
import { type RunResult, SimWorld } from "./world.ts";

/**
 * Runs the simulator: `npm run sim -- --seeds 1000 [--from S] [--until-violation]` runs many seeds,
 * and `npm run sim -- --seed S` runs one seed and prints its trace. `--from new` draws the first
 * seed at random.
 */

const PROGRESS_EVERY_MS = 60_000;
/** A run makes many short-lived objects, so a large young generation saves collections. */
const YOUNG_GENERATION_MB = 192;
/** A seed has 32 bits. The small ones are left to the runs that are always the same. */
const NEW_SEEDS = { low: 10_000_000, high: 2_000_000_000 };

interface Outcome {
  readonly seed: number;
  readonly result: RunResult | null;
  readonly problem: string | null;
}

function runSeed(seed: number, log: ((line: string) => void) | null): Outcome {
  return runOptions(drawOptions(seed), log);
}

function runOptions(options: SimOptions, log: ((line: string) => void) | null): Outcome {
  const { seed } = options;
  try {
    return { seed, result: new SimWorld(options, log).run(), problem: null };
  } catch (error) {
    const text =
      error instanceof Violation
        ? error.message
        : String(error instanceof Error ? error.stack : error);
    return { seed, result: null, problem: text };
  }
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

function replay(seed: number): void {
  const options = drawOptions(seed);
  say(JSON.stringify(options, null, 2));
  const { result, problem } = runSeed(seed, say);
  say(
    problem === null ? `seed ${seed} holds: ${JSON.stringify(result)}` : `seed ${seed}: ${problem}`,
  );
  process.exitCode = problem === null ? 0 : 1;
}

function sayViolation({ seed, problem }: Outcome): void {
  say(`seed ${seed}: ${problem}`);
  say(`  replay with: npm run sim -- --seed ${seed}`);
}

/**
 * Shows the progress of a long run. It goes to stderr, so that the output of a run stays
 * reproducible.
 */
function progress(count: number): (done: readonly Outcome[]) => void {
  let startedMs: number | undefined;
  let lines = 0;
  return (done) => {
    const nowMs = performance.now();
    // The regressions before the first seed say nothing about the speed.
    startedMs ??= nowMs;
    if (nowMs - startedMs < (lines + 1) * PROGRESS_EVERY_MS) return;
    lines++;
    const perMinute = done.length / ((nowMs - startedMs) / 60_000);
    const left = Math.ceil((count - done.length) / perMinute);
    const bad = done.filter(({ problem }) => problem !== null).length;
    process.stderr.write(
      `${done.length} of ${count} seeds, ${bad} violations, ${left} min to go at this speed\n`,
    );
  };
}

/** Runs one thread's share of the regressions. A violation ends the whole run. */
function checkRegressions(part: number, threads: number): void {
  for (const { found, options } of REGRESSIONS.filter((_, at) => at % threads === part)) {
    const { problem } = runOptions(options, null);
    if (problem !== null)
      throw new Error(`regression, seed ${options.seed} (${found}): ${problem}`);
  }
}

/** Splits the seeds over the cores: each of n threads runs every n-th seed. */
async function runAll(from: number, count: number): Promise<Outcome[]> {
  const tell = progress(count);
  const threads = Math.max(1, Math.min(availableParallelism(), count));
  const outcomes: Outcome[] = [];
  const parts = Array.from({ length: threads }, async (_, part) => {
    const worker = new Worker(new URL(import.meta.url), {
      workerData: { from, count, part, threads },
      resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
    });
    worker.on("message", (outcome: Outcome) => {
      outcomes.push(outcome);
      if (outcome.problem !== null) sayViolation(outcome);
      tell(outcomes);
    });
    await new Promise<void>((resolve, reject) => {
      worker.on("error", reject);
      worker.on("exit", () => resolve());
    });
  });
  await Promise.all(parts);
  return outcomes.toSorted((a, b) => a.seed - b.seed);
}

function runUntilViolation(from: number, count: number): Outcome[] {
  checkRegressions(0, 1);
  const outcomes: Outcome[] = [];
  for (let seed = from; seed < from + count; seed++) {
    const outcome = runSeed(seed, null);
    outcomes.push(outcome);
    if (outcome.problem === null) continue;
    sayViolation(outcome);
    break;
  }
  return outcomes;
}

function report(outcomes: readonly Outcome[], from: number, seconds: number): void {
  const sum = (pick: (result: RunResult) => number): number =>
    outcomes.reduce((total, { result }) => total + (result === null ? 0 : pick(result)), 0);
  const faults = new Map<string, number>();
  for (const { result } of outcomes) {
    for (const [name, count] of Object.entries(result?.faults ?? {})) {
      faults.set(name, (faults.get(name) ?? 0) + count);
    }
  }
  for (const { seed } of outcomes) {
    for (const name of faultsOf(drawOptions(seed))) {
      if (!faults.has(name)) faults.set(name, 0);
    }
  }
  const bad = outcomes.filter(({ problem }) => problem !== null);
  say(
    `seeds ${from}..${from + outcomes.length - 1}: ${seconds.toFixed(1)} s, ${sum(({ events }) => events)} events`,
  );
  say(
    `faults: ${[...faults].map(([name, count]) => (count > 0 ? `${name} ${count}` : name)).join(", ")}`,
  );
  say(
    `entries applied ${sum(({ applied }) => applied)}, writes acknowledged ${sum(({ acknowledged }) => acknowledged)}, ` +
      `unknown ${sum(({ unknown }) => unknown)}, linearizable reads ${sum(({ reads }) => reads)}`,
  );
  say(`${bad.length} violations`);
  process.exitCode = bad.length === 0 ? 0 : 1;
}

/** Checks that a seed gives the same trace twice. Otherwise no violation could be replayed. */
function checkDeterminism(seed: number): void {
  const first = runSeed(seed, null);
  const second = runSeed(seed, null);
  if (first.result?.traceHash !== second.result?.traceHash || first.problem !== second.problem) {
    say(
      `seed ${seed} gives two different traces: ${first.result?.traceHash} and ${second.result?.traceHash}`,
    );
    process.exit(1);
  }
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      seeds: { type: "string", default: "100" },
      from: { type: "string", default: "1" },
      seed: { type: "string" },
      "until-violation": { type: "boolean", default: false },
    },
  });
  if (values.seed !== undefined) {
    replay(Number(values.seed));
    return;
  }
  const from =
    values.from === "new" ? randomInt(NEW_SEEDS.low, NEW_SEEDS.high) : Number(values.from);
  const count = Number(values.seeds);
  if (!Number.isSafeInteger(from) || !Number.isSafeInteger(count) || count < 1)
    throw new Error("--seeds needs a number above 0, and --from a number or the word new");
  say(`first seed: ${from}`);
  const started = performance.now();
  checkDeterminism(from);
  const outcomes = values["until-violation"]
    ? runUntilViolation(from, count)
    : await runAll(from, count);
  report(outcomes, from, (performance.now() - started) / 1000);
}

if (isMainThread) {
  await main();
} else {
  const { from, count, part, threads } = workerData;
  checkRegressions(part, threads);
  for (let i = part; i < count; i += threads) parentPort?.postMessage(runSeed(from + i, null));
}
