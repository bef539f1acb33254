import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { ERRORS } from "../lib/errors.ts";
import { outdatedPages } from "../packaging/references.ts";

function read(page: string): string {
  return readFileSync(new URL(`../docs/reference/${page}`, import.meta.url), "utf8");
}

test("the reference pages say what the code says", () => {
  expect([...outdatedPages().keys()], "run `npm run docs`").toEqual([]);
});

test("exactly the existing error codes are explained, each with an example and a remedy", () => {
  const sections = read("errors.md").split(/^### /m).slice(1);
  const explained = sections.map((text) => {
    const isComplete = /^- Typical: .*`/m.test(text) && /^- Do: .{10}/m.test(text);
    return `${text.split("`")[1]}${isComplete ? "" : " (incomplete)"}`;
  });
  expect(explained.toSorted()).toEqual(Object.keys(ERRORS).toSorted());
});

test("the exit code of every error is explained", () => {
  const listed = [...read("cli.md").matchAll(/^\| (\d+) /gm)].map(([, exit]) => Number(exit));
  expect(Object.values(ERRORS).filter(({ exit }) => !listed.includes(exit))).toEqual([]);
});
