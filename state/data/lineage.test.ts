import { expect, test } from "vitest";
import { breakOf, isNews } from "./lineage.ts";

const KNOWN = { folder: "1", mount: "/mnt/data", mark: 5 };

// The columns: what the node sees, the break before, the break now, and whether that is news.
test.each([
  ["the same", {}, undefined, null, false],
  ["a capture that the log has missed", { mark: 6 }, undefined, null, false],
  ["the known folder, emptied", { isEmpty: true }, undefined, null, false],
  ["a missing mark", { mark: undefined }, undefined, null, true],
  ["the known folder on another mount point", { mount: "/mnt" }, undefined, null, true],
  ["a smaller mark", { mark: 4 }, undefined, "older", true],
  ["a smaller mark again", { mark: 4 }, "older", "older", false],
  ["older data whose store was deleted", { mark: undefined }, "older", "older", false],
  ["the newer disk again", {}, "older", null, true],
  ["a new and empty folder", { folder: "2", isEmpty: true }, undefined, "empty", true],
  ["that folder with files", { folder: "2" }, "empty", "empty", false],
  ["a new folder with files", { folder: "2", mark: 0 }, undefined, null, true],
  ["a folder on the root disk", { folder: "2", mount: "/" }, undefined, "unmounted", true],
  ["a folder on a disk further up", { folder: "2", mount: "/mnt" }, undefined, "unmounted", true],
  ["a folder on a disk of a like name", { folder: "2", mount: "/mnt/da" }, undefined, null, true],
  ["the mounted disk again", {}, "unmounted", null, true],
  ["the mounted disk, but older", { mark: 1 }, "unmounted", "older", true],
  ["nothing", null, undefined, null, false],
  ["nothing after a break", null, "empty", "empty", false],
] as const)("a node sees %s", (_what, sight, before, found, news) => {
  const expected = { parts: { p: KNOWN }, ...(before && { break: before }) };
  const sights = sight ? { p: { ...KNOWN, isEmpty: false, ...sight } } : {};
  expect([breakOf(expected, sights), isNews(expected, sights)]).toEqual([found, news]);
});

test("the first sight of data is news, and no break", () => {
  const sights = { p: { ...KNOWN, isEmpty: true } };
  expect([breakOf({ parts: {} }, sights), isNews({ parts: {} }, sights)]).toEqual([null, true]);
});
