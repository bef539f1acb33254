import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { Worker } from "node:worker_threads";
import { availableParallelism } from "node:os";
import { drawOptions, faultsOf } from "./options.ts";
import type { Outcome } from "./run.ts";
import type { Batch } from "./thread.ts";
import type { RunResult } from "./world.ts";
import { DRAWS, type Focus } from "./calm.ts";

/**
 * Runs the simulator: `npm run sim -- --seeds 1000 [--from S] [--until-violation]` runs many seeds,
 * and `npm run sim -- --seed S` runs one seed and prints its trace. `--from new` draws the first
 * seed at random. The regressions run before the seeds, unless `--no-regressions` is given.
 * With `--sick`, the only faults are those of sick-drill.ts, with `--site` those of
 * answers-drill.ts, and with `--mirror` those of mirror-drill.ts.
 */

const PROGRESS_EVERY_MS = 60_000;
/** A run makes many short-lived objects, so a large young generation saves collections. */
const YOUNG_GENERATION_MB = 192;
/** A seed has 32 bits. The small ones are left to the runs that are always the same. */
const NEW_SEEDS = { low: 10_000_000, high: 2_000_000_000 };

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

async function replay(seed: number, focus: Focus): Promise<void> {
  // Loading the core takes seconds, and only a replay needs it in this thread.
  const { run } = await import("./run.ts");
  const options = DRAWS[focus](seed);
  say(JSON.stringify(options, null, 2));
  const { result, problem } = run(options, say);
  say(
    problem === null ? `seed ${seed} holds: ${JSON.stringify(result)}` : `seed ${seed}: ${problem}`,
  );
  process.exitCode = problem === null ? 0 : 1;
}

function sayViolation({ seed, problem }: Outcome, { focus }: Batch): void {
  say(`seed ${seed}: ${problem}`);
  say(`  replay with: npm run sim -- --seed ${seed}${focus === "all" ? "" : ` --${focus}`}`);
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

function sharedCounter(): Int32Array {
  return new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
}

async function runAll(batch: Batch): Promise<Outcome[]> {
  const tell = progress(batch.count);
  const most = batch.hasRegressions ? Infinity : batch.count;
  const threads = batch.endsAtViolation ? 1 : Math.min(availableParallelism(), most);
  const taken = { regressions: sharedCounter(), seeds: sharedCounter() };
  const outcomes: Outcome[] = [];
  const parts = Array.from({ length: threads }, async () => {
    const worker = new Worker(new URL("thread.ts", import.meta.url), {
      workerData: { batch, taken },
      resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
    });
    worker.on("message", (outcome: Outcome) => {
      outcomes.push(outcome);
      if (outcome.problem !== null) sayViolation(outcome, batch);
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

function report(outcomes: readonly Outcome[], { from, focus }: Batch, seconds: number): void {
  const sum = (pick: (result: RunResult) => number): number =>
    outcomes.reduce((total, { result }) => total + (result === null ? 0 : pick(result)), 0);
  const faults = new Map<string, number>();
  for (const { result } of outcomes) {
    for (const [name, count] of Object.entries(result?.faults ?? {})) {
      faults.set(name, (faults.get(name) ?? 0) + count);
    }
  }
  for (const { seed } of focus === "all" ? outcomes : []) {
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

async function main(): Promise<void> {
  const { values } = parseArgs({
    allowNegative: true,
    options: {
      seeds: { type: "string", default: "100" },
      from: { type: "string", default: "1" },
      seed: { type: "string" },
      sick: { type: "boolean", default: false },
      site: { type: "boolean", default: false },
      mirror: { type: "boolean", default: false },
      regressions: { type: "boolean", default: true },
      "until-violation": { type: "boolean", default: false },
    },
  });
  const focus: Focus = (["sick", "site", "mirror"] as const).find((flag) => values[flag]) ?? "all";
  if (values.seed !== undefined) {
    await replay(Number(values.seed), focus);
    return;
  }
  const from =
    values.from === "new" ? randomInt(NEW_SEEDS.low, NEW_SEEDS.high) : Number(values.from);
  const count = Number(values.seeds);
  if (!Number.isSafeInteger(from) || !Number.isSafeInteger(count) || count < 1)
    throw new Error("--seeds needs a number above 0, and --from a number or the word new");
  say(`first seed: ${from}`);
  const started = performance.now();
  const { regressions: hasRegressions, "until-violation": endsAtViolation } = values;
  const batch = { from, count, focus, hasRegressions, endsAtViolation };
  const outcomes = await runAll(batch);
  report(outcomes, batch, (performance.now() - started) / 1000);
}

await main();
