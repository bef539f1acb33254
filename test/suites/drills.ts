import { globSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { CHECKOUT } from "../needs/checkout.ts";

/* Reads from the drills' source what each of them covers. */

export interface Drill {
  readonly name: string;
  /**
   * From its lines `// Covers:`. `cli/wait/` stands for the files directly in that folder, and
   * `cli/wait/job` for those among them whose name begins so.
   */
  readonly covers: readonly string[];
  /** Its own file, and all test code that it imports, directly or not. */
  readonly files: ReadonlySet<string>;
  readonly source: string;
}

let drills: readonly Drill[] | undefined;
const importsByFile = new Map<string, readonly string[]>();

function sourceOf(file: string): string {
  return readFileSync(join(CHECKOUT, file), "utf8");
}

function testImportsOf(file: string): readonly string[] {
  const found =
    importsByFile.get(file) ??
    Array.from(sourceOf(file).matchAll(/^(?:import .*|\}) from "(\..*)";$/gm), ([, path = ""]) =>
      join(dirname(file), path),
    ).filter((path) => path.startsWith("test/"));
  importsByFile.set(file, found);
  return found;
}

/** A test file, and all test code that it imports, directly or not. */
export function withTestImports(file: string): ReadonlySet<string> {
  const files = new Set([file]);
  for (const each of files) for (const imported of testImportsOf(each)) files.add(imported);
  return files;
}

function readDrill(file: string): Drill {
  const source = sourceOf(file);
  const covers = source.match(/(?<=^\/\/ Covers: ).+/gm)?.flatMap((line) => line.split(" ")) ?? [];
  return { name: basename(file, ".test.ts"), covers, files: withTestImports(file), source };
}

/** Every test file in the folder is a drill, so a new one runs without being listed. */
export function allDrills(): readonly Drill[] {
  drills ??= globSync("test/drills/**/*.test.ts", { cwd: CHECKOUT }).toSorted().map(readDrill);
  return drills;
}

export function isCoveredBy(entry: string, file: string): boolean {
  return file.startsWith(entry) && !file.includes("/", entry.length);
}

/** How exactly a drill names a file: the length of its longest entry for it, or else 0. */
export function specificity({ covers, files }: Drill, file: string): number {
  if (files.has(file)) return file.length;
  // A test beside the product's code changes nothing that a drill runs.
  if (file.endsWith(".test.ts")) return 0;
  return Math.max(
    0,
    ...covers.filter((entry) => isCoveredBy(entry, file)).map(({ length }) => length),
  );
}

export function isTouched(drill: Drill, file: string): boolean {
  return specificity(drill, file) > 0;
}
