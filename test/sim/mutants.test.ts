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
