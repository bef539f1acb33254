import { spawnSync } from "node:child_process";
import { rmSync } from "node:fs";
import { parseArgs } from "node:util";
import type { SimOptions } from "./options.ts";
import { hunt, plant } from "./planting.ts";
import { type Regression, REGRESSIONS } from "./regressions.ts";

/**
 * Plants the bug of each regression, and checks that its run or its test finds it.
 *
 *     npm run sim:regressions -- [--only WORDS,WORDS] [--seeds N]
 *
 * If a run misses its bug, `--seeds` tries up to N other seeds with the same options.
 */

interface Verdict {
  readonly ok: boolean;
  readonly text: string;
}

async function judgeRun(folder: string, options: SimOptions, others: number): Promise<Verdict> {
  const runs = Array.from({ length: others + 1 }, (_, i) => ({
    ...options,
    seed: options.seed + i,
  }));
  const { seeds, text, seconds } = await hunt(folder, runs);
  const took = `${seconds.toFixed(1)} s`;
  if (seeds === null) return { ok: false, text: `not found: ${text}, ${took}` };
  const control = await hunt(".", runs.slice(seeds - 1, seeds));
  if (control.seeds !== null) return { ok: false, text: `fails without the bug: ${control.text}` };
  return { ok: seeds === 1, text: `${seeds === 1 ? "" : "store this "}${text} (${took})` };
}

function judgeTest(folder: string, test: string): Verdict {
  const words = ["node_modules/vitest/vitest.mjs", "run", "--reporter=tap-flat", test];
  const { stdout } = spawnSync(process.execPath, words, { cwd: folder, encoding: "utf8" });
  // A file that cannot be loaded has no name of a test after its own.
  const failed = /^not ok \d+ - (.+ > .+?)(?: # .*)?$/m.exec(stdout)?.[1];
  return { ok: failed !== undefined, text: failed ?? `not found by ${test}` };
}

async function judge(regression: Regression, others: number): Promise<Verdict> {
  const { edits, options, test, obsolete } = regression;
  if (obsolete !== undefined) return { ok: true, text: `obsolete: ${obsolete}` };
  const folder = edits.length === 0 ? null : plant(edits);
  if (folder === null) return { ok: false, text: "has no bug that fits the code" };
  try {
    if (test !== undefined) return judgeTest(folder, test);
    if (options !== null) return await judgeRun(folder, options, others);
    return { ok: false, text: "has neither a run nor a test" };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

const { values } = parseArgs({
  options: { only: { type: "string", default: "" }, seeds: { type: "string", default: "0" } },
});
const chosen = REGRESSIONS.filter(({ found }) =>
  values.only.split(",").some((words) => found.includes(words)),
);
let guarded = 0;
for (const regression of chosen) {
  const { ok, text } = await judge(regression, Number(values.seeds));
  if (ok) guarded++;
  process.stdout.write(`${ok ? "ok  " : "FAIL"} ${regression.found}\n     ${text}\n`);
}
process.stdout.write(`${guarded} of ${chosen.length} regressions had the expected result\n`);
process.exitCode = guarded > 0 && guarded === chosen.length ? 0 : 1;
