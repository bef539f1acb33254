import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { MUTANTS } from "./mutant-list.ts";
import { REGRESSIONS } from "./regressions.ts";

const EDITS = [
  ...MUTANTS,
  ...REGRESSIONS.flatMap(({ found, edits }) => edits.map((edit) => ({ ...edit, name: found }))),
].map(({ name, file, find }) => {
  return { name, file, find };
});

test.each(EDITS)(
  "the code that the planted bug replaces occurs exactly once: $name",
  ({ file, find }) => {
    const source = readFileSync(new URL(`../../${file}`, import.meta.url), "utf8");
    expect(source.split(find)).toHaveLength(2);
  },
);

test("each regression has a bug, and a run or a test that finds it", () => {
  const unguarded = REGRESSIONS.filter(
    ({ edits, options, test: file, obsolete }) =>
      obsolete === undefined && (edits.length === 0 || (options ?? file) === undefined),
  );
  expect(unguarded.map(({ found }) => found)).toEqual([]);
});
