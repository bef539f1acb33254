import { expect, test } from "vitest";
import { offences } from "./fixtures/offences.ts";
import { codeOf, isIn, PRODUCT, read } from "./fixtures/sources.ts";

interface Shared {
  readonly name: string;
  readonly copy: RegExp;
  readonly example: string;
  /** Files that look like a copy, but do something else. */
  readonly others?: readonly string[];
}

const SHARED: readonly Shared[] = [
  {
    name: "replaceFile",
    copy: /\bwriteFile(Sync)?\([^]{0,400}?\brename(Sync)?\(/,
    example: "await writeFile(draft, text);\nawait rename(draft, path);",
    // It links its draft, so that the first of two writers wins.
    others: ["cli/submit/origin.ts"],
  },
  { name: "runProgram", copy: /\bexecFile\b/, example: "promisify(execFile)(program);" },
  {
    name: "pause",
    copy: /\bdelay\(.*\)\s*\.catch\(/,
    example: "await delay(5, null, { signal }).catch(() => null);",
  },
  {
    name: "pollUntil",
    copy: /\bwhile \((.*performance\.now.*\)\s+|.*\{\s+if \(performance\.now[^;]*;\s+)await delay\(/,
    example: "while (isBusy()) {\n if (performance.now() > endMs) return;\n await delay(5);\n}",
  },
  {
    name: "mapParallel",
    copy: /Promise\.all\(\s*Array\.from\(\{ length/,
    example: "await Promise.all(Array.from({ length: 8 }, work));",
    // Each worker ends at its first success.
    others: ["node/features/artifacts/uploads.ts"],
  },
  {
    name: "backoffMs",
    copy: /(Ms|MS[.\w]*) (\* 2 \*\*|\*= 2|<<) ?|Math\.min\((.*, )?(2 \* [\w.#]+Ms|[\w.#]+Ms \* 2)[,)]/,
    example: "waitMs = Math.min(2 * waitMs, LAST_MS);",
  },
];

function copies(file: string, text: string): string[] {
  const code = codeOf(text, "without strings");
  const found = SHARED.filter(({ copy, others = [] }) => !isIn(file, others) && copy.test(code));
  return found.map(({ name }) => `use ${name}`);
}

test("no file has its own copy of shared I/O", () => {
  const files = PRODUCT.filter((file) => !isIn(file, ["io/", "lib/backoff.ts"]));
  expect(offences(files, (file) => copies(file, read(file)))).toEqual([]);
});

test.each(SHARED)("a copy of $name is found", ({ name, example }) => {
  expect(copies("node/a.ts", example)).toEqual([`use ${name}`]);
});
