import * as fc from "fast-check";
import { expect, test } from "vitest";
import { rankDrills } from "./choice.ts";
import { type Drill, isTouched } from "./drills.ts";

const FOLDERS = ["a/", "a/b/", "c/", "d/", "e/", "f/"];

function drillOf(covers: readonly string[], at: number): Drill {
  return { name: `d${at}`, covers, files: new Set(), source: "" };
}

const anyDrills = fc.array(fc.subarray(FOLDERS, { maxLength: 3 })).map((all) => all.map(drillOf));
const anyChange = fc.subarray(FOLDERS.map((folder) => `${folder}x.ts`));

test("touched drills come first, and every changed file gets one before any gets only a second", async () => {
  const property = fc.property(anyDrills, anyChange, fc.nat(), (drills, changed, seed) => {
    const certain = drills.slice(0, 1);
    const ranked = rankDrills(drills, certain, { files: changed, seed }).map(({ drill }) => drill);
    expect([...certain, ...ranked].map(({ name }) => name).toSorted()).toEqual(
      drills.map(({ name }) => name).toSorted(),
    );
    const checkedBy = (some: readonly Drill[]) =>
      changed.filter((file) => some.some((drill) => isTouched(drill, file))).length;
    const kinds = ranked.map((drill, at) => {
      const earlier = [...certain, ...ranked.slice(0, at)];
      if (checkedBy([...earlier, drill]) > checkedBy(earlier)) return "new ";
      return checkedBy([drill]) > 0 ? "again " : "untouched ";
    });
    expect(kinds.join("")).toMatch(/^(new )*(again )*(untouched )*$/);
  });
  await fc.assert(property);
});

/** The drills that come first with some seed. The first of `covers` is certain. */
function firstOf(covers: readonly string[][], files: string[], ...olderFiles: string[][]) {
  const drills = covers.map(drillOf);
  const first = (seed: number) =>
    rankDrills(drills, drills.slice(0, 1), { files, olderFiles, seed })[0]?.drill.name;
  return new Set(Array.from({ length: 20 }, (_, seed) => first(seed)));
}

test("a drill of many changed files and folders does not always beat that of one file", () => {
  const files = [...Array.from({ length: 500 }, (_, at) => `a/${at}.ts`), "b/x.ts", "c/x.ts"];
  expect(firstOf([[], ["a/", "b/"], ["c/"]], files)).toEqual(new Set(["d1", "d2"]));
});

test("a newer change goes before an older one", () => {
  expect(firstOf([[], ["a/"], ["c/"]], ["c/x.ts"], ["a/x.ts"])).toEqual(new Set(["d2"]));
  expect(firstOf([[], ["a/"], ["c/"]], [], ["c/x.ts"], ["a/x.ts"])).toEqual(new Set(["d2"]));
});

test("a drill that names a file goes before those of its folder", () => {
  expect(firstOf([["a/"], ["a/"], ["a/x"]], ["a/x.ts"])).toEqual(new Set(["d2"]));
});
