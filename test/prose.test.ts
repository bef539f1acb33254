import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { offences } from "./fixtures/offences.ts";

/** The rules of the project's English that a program can check. CONTRIBUTING.md has the others. */

const MAX_COLUMNS = 100;

const root = join(import.meta.dirname, "..");
const files = readdirSync(root, { recursive: true, encoding: "utf8" }).filter(
  // Leave out this file, because it has examples of the mistakes that it looks for.
  (file) =>
    file.endsWith(".ts") &&
    !/(^|\/)(node_modules|dist)\//.test(file) &&
    file !== "test/prose.test.ts",
);

function read(file: string): string {
  return readFileSync(join(root, file), "utf8");
}

/**
 * The lines with a comment that are longer than MAX_COLUMNS. Long links are allowed, because they
 * can't be broken.
 */
function wideComments(text: string): string[] {
  return text
    .split("\n")
    .filter((line) => /^\s*(\/\/|\/?\*)|\s\/\/ /.test(line))
    .filter((line) => !/https?:\S{40}|oxlint-disable/.test(line))
    .filter((line) => line.length > MAX_COLUMNS && !/["'`].*\/\/.*["'`]/.test(line));
}

const FAULT = /\bfault\(\s*"[a-z-]+",\s*(?:"((?:\\.|[^"\\])*)"|`((?:\\.|[^`\\])*)`)/g;

/** Describes the mistakes in the messages of a file's faults. */
function badMessages(text: string): string[] {
  return [...text.matchAll(FAULT)].flatMap(([, quoted, template]) => {
    const message = quoted ?? template ?? "";
    // Only the first letter of plain text is checked. A message may also begin with a quoted word,
    // or with a name that the code inserts.
    if (/^[a-z]/.test(message)) return [`begins with a small letter: ${message}`];
    return message.endsWith(".") ? [`ends with a full stop: ${message}`] : [];
  });
}

test("comments fit on a page", () => {
  expect(offences(files, (file) => wideComments(read(file)))).toEqual([]);
});

test("error messages begin with a capital letter and have no full stop", () => {
  expect(offences(files, (file) => badMessages(read(file)))).toEqual([]);
});

test("a wide comment and a bad message are found", () => {
  expect(wideComments(`// ${"x".repeat(100)}`)).toHaveLength(1);
  expect(wideComments(`const a = 1; // ${"x".repeat(100)}`)).toHaveLength(1);
  expect(wideComments(`// ${"x".repeat(97)}`)).toEqual([]);
  expect(badMessages('fault("usage", "no such file", "Look.")')).toHaveLength(1);
  expect(badMessages('fault("usage", `No such file.`, "Look.")')).toHaveLength(1);
  expect(badMessages('fault("usage", `"${name}" is not a file`, "Look.")')).toEqual([]);
});
