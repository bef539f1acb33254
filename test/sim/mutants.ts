import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { DRAWS, type Focus } from "./calm.ts";
import { headingOf, type Mutant, seedsFor } from "./mutant.ts";
import { MUTANTS } from "./mutant-list.ts";
import { type Found, hunt, plant } from "./planting.ts";

/**
 * Tests the simulator: plants one known bug at a time in a copy of the sources and checks that the
 * simulator finds it, whatever seed it starts with.
 *
 *     npm run sim:mutants -- [--quick] [--only WORDS,WORDS] [--starts N] [--seeds N] [--write]
 *
 * `--write` updates the list in docs/internals/mutants.md.
 */

const PAGE = "docs/internals/mutants.md";
/** The distance between the first seeds of two searches, so that no seed is tried twice. */
const START_DISTANCE = 100_000;
/**
 * How many seeds to try for a bug that is marked as `unfound`. Most other bugs need fewer seeds.
 */
const UNFOUND_SEEDS = 60;

interface Verdict {
  readonly mutant: Mutant;
  readonly ok: boolean;
  readonly problem: string | null;
  readonly found: readonly Found[];
}

/** The same few seeds find most bugs, so each runs only once without a bug. */
const controls = new Map<string, Promise<Found>>();

function withoutBug(focus: Focus, seed: number): Promise<Found> {
  const control = controls.get(`${focus} ${seed}`) ?? hunt(".", [DRAWS[focus](seed)]);
  controls.set(`${focus} ${seed}`, control);
  return control;
}

/** Searches for a seed that fails with the bug but passes without it. */
async function huntBug(folder: string, focus: Focus, seeds: readonly number[]): Promise<Found> {
  let seconds = 0;
  for (let tried = 0; ;) {
    const found = await hunt(folder, seeds.slice(tried).map(DRAWS[focus]));
    seconds += found.seconds;
    if (found.seeds === null) return { ...found, seconds };
    tried += found.seeds;
    if ((await withoutBug(focus, seeds[tried - 1] ?? 0)).seeds === null)
      return { ...found, seeds: tried, seconds };
  }
}

async function judge(
  mutant: Mutant,
  from: number,
  starts: number,
  seeds: number,
): Promise<Verdict> {
  const folder = plant([mutant]);
  if (folder === null) {
    const problem = `can't be planted, because ${mutant.file} has changed`;
    return { mutant, ok: false, problem, found: [] };
  }
  try {
    const found: Found[] = [];
    for (let i = 0; i < starts; i++) {
      const most = mutant.unfound === undefined ? seeds : Math.min(seeds, UNFOUND_SEEDS);
      const tried = seedsFor(mutant, from + i * START_DISTANCE, most);
      found.push(await huntBug(folder, mutant.focus ?? "all", tried));
      // Every search must find the bug, so stop after the first one that does not.
      if (found.at(-1)?.seeds === null) break;
    }
    const isCaught = found.every((one) => one.seeds !== null);
    const isUnfound = mutant.unfound !== undefined;
    const problem =
      isCaught === isUnfound
        ? isCaught
          ? "was found, so remove the reason why it can't be"
          : "was not found"
        : null;
    return { mutant, ok: problem === null, problem, found };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor((values.length - 1) / 2)] ?? 0;
}

/** The cells of a bug's row in the table. */
function cells({ mutant, found, problem }: Verdict): string[] {
  const seeds = found.flatMap((one) => (one.seeds === null ? [] : [one.seeds]));
  const rule = `${mutant.rule}`;
  const place = mutant.file;
  if (problem !== null) return [rule, mutant.name, place, problem, "", ""];
  if (mutant.unfound !== undefined) {
    return [rule, mutant.name, place, "not found", "", mutant.unfound];
  }
  const by = [...new Set(found.map((one) => one.by))].join(", ");
  const seconds = median(found.map((one) => one.seconds)).toFixed(1);
  return [rule, mutant.name, place, `${median(seeds)}`, seconds, by];
}

function line(verdict: Verdict): string {
  const [rule = "", name, , result, seconds, by] = cells(verdict);
  const mark = verdict.ok ? "ok  " : "FAIL";
  const text = verdict.found.at(-1)?.text ?? "";
  const took = seconds === "" ? "" : ` seeds, ${seconds} s`;
  return `${mark} ${rule.padStart(2)} ${name}: ${result}${took}: ${by} (${text.slice(0, 200)})\n`;
}

const HEAD = ["rule", "planted bug", "file", "seeds", "seconds", "found by"];

/**
 * Makes a Markdown table whose columns are as wide as their widest cells, like the formatter does.
 */
function table(body: readonly (readonly string[])[]): string {
  const rows = [HEAD, ...body];
  const widths = HEAD.map((_, at) => Math.max(...rows.map((row) => (row[at] ?? "").length)));
  const text = (row: readonly string[]): string =>
    `| ${widths.map((width, at) => (row[at] ?? "").padEnd(width)).join(" | ")} |`;
  const dashes = widths.map((width) => "-".repeat(width));
  return [HEAD, dashes, ...body].map(text).join("\n");
}

/** A bug's line in the page. */
function entry(verdict: Verdict): string {
  const [, name, , seeds, , by] = cells(verdict);
  const result = verdict.mutant.unfound === undefined ? `${by} (${seeds})` : `not found (${by})`;
  return `- ${name}: ${result}`;
}

/** Updates the page's sections. Bugs that were not planted in this run keep their lines. */
function updatePage(verdicts: readonly Verdict[]): void {
  const page = readFileSync(PAGE, "utf8");
  const entries = [...verdicts.map(entry), ...page.split("\n")];
  const sections = [...Map.groupBy(MUTANTS, ({ rule }) => rule)]
    .toSorted(([a], [b]) => `${a}`.localeCompare(`${b}`, "en", { numeric: true }))
    .map(([rule, mutants]) => {
      const lines = mutants.map(
        ({ name }) =>
          entries.find((text) => text.startsWith(`- ${name}: `)) ?? `- ${name}: no result yet`,
      );
      return `\n## ${headingOf(rule)}\n\n${lines.join("\n")}\n`;
    });
  writeFileSync(PAGE, page.slice(0, page.indexOf("\n## ")) + sections.join(""));
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      quick: { type: "boolean", default: false },
      only: { type: "string", default: "" },
      starts: { type: "string" },
      seeds: { type: "string", default: "1500" },
      write: { type: "boolean", default: false },
    },
  });
  const isChosen = ({ quickSeed, name }: Mutant): boolean =>
    (!values.quick || quickSeed !== undefined) &&
    values.only.split(",").some((words) => name.includes(words));
  const chosen = MUTANTS.filter(isChosen);
  const starts = Number(values.starts ?? (values.quick ? 1 : 3));
  const begun = performance.now();
  const waiting = [...chosen.entries()];
  const verdicts: Verdict[] = [];
  const worker = async (): Promise<void> => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      const [i, mutant] = next;
      const from = (values.quick ? mutant.quickSeed : undefined) ?? 1;
      const verdict = await judge(mutant, from, starts, Number(values.seeds));
      verdicts[i] = verdict;
      process.stdout.write(line(verdict));
    }
  };
  await Promise.all(Array.from({ length: availableParallelism() }, worker));
  const failed = verdicts.filter(({ ok }) => !ok);
  if (values.write) updatePage(verdicts.filter(({ ok }) => ok));
  process.stdout.write(`\n${table(verdicts.map(cells))}\n\n`);
  const seconds = ((performance.now() - begun) / 1000).toFixed(0);
  process.stdout.write(
    `${verdicts.length - failed.length} of ${verdicts.length} planted bugs had the expected result, ${seconds} s\n`,
  );
  process.exitCode = failed.length === 0 ? 0 : 1;
}

await main();
