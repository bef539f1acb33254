import * as fc from "fast-check";
import { expect, test } from "vitest";
import { loadFolder } from "../../test/fixtures/document.ts";
import { documentData, readDocumentData } from "./data.ts";
import { MAX_DEPTH } from "./limits.ts";

test("a document survives the way through JSON, with positions, sources and relative paths", () => {
  const folder = {
    "compose.yaml": `
include: [part.yaml]
services:
  web:
    image: \${IMAGE}
    init: true
    command: ["1", ~]
    scale: 812345678901234567
    mem_limit: 1.50
    volumes: ["./a:/a"]`,
    "part.yaml": "services: {db: {image: a}}",
  };
  const { document } = loadFolder(folder, { IMAGE: "i" });
  if (document === null) throw new Error("no document");
  const text = JSON.stringify(documentData(document));
  expect(readDocumentData(JSON.parse(text))).toEqual({ kind: "document", document });
  expect(text).toContain('"files":["compose.yaml","part.yaml"]');
});

const at = [0, 1, 1];

function nested(depth: number): unknown {
  return depth === 0 ? { at, value: 1 } : { at, list: [nested(depth - 1)] };
}

test.each([
  ["nothing", undefined],
  ["a text", "a"],
  ["a value without a position", { value: "a" }],
  ["a position in an unknown file", { at: [1, 1, 1], value: "a" }],
  ["a negative line", { at: [0, -1, 1], value: "a" }],
  ["a position with a name", { at: ["length", 1, 1], value: "a" }],
  ["an object as value", { at, value: {} }],
  ["an infinite number", { at, value: Infinity }],
  ["a NUL character", { at, value: "\0" }],
  ["an unknown member", { at, value: "a", more: 1 }],
  ["a list that is also a map", { at, list: [], map: [] }],
  ["a list that is a text", { at, list: "ab" }],
  [
    "a key twice",
    {
      at,
      map: [
        ["a", at, { at, value: 1 }],
        ["a", at, { at, value: 1 }],
      ],
    },
  ],
  ["the key __proto__", { at, map: [["__proto__", at, { at, value: 1 }]] }],
  ["a key without a value", { at, map: [["a", at]] }],
  ["very deep lists", nested(MAX_DEPTH * 2)],
])("%s is refused", (_what, root) => {
  expect(readDocumentData({ files: ["a"], root })).toMatchObject({ kind: "invalid" });
});

test("no data causes an exception", async () => {
  await fc.assert(
    fc.property(fc.jsonValue(), (root) => {
      expect(readDocumentData({ files: ["a"], root }).kind).toBe("invalid");
    }),
  );
});
