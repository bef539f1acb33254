import { assert, constantFrom, array, dictionary, property, string } from "fast-check";
import { expect, test } from "vitest";
import { interpolate } from "./interpolate.ts";

const ENVIRONMENT = { SET: "set", EMPTY: "" };

function textOf(text: string): string {
  const result = interpolate(text, ENVIRONMENT, 1000);
  return result.kind === "done" ? result.text : result.kind;
}

// In the Compose Specification, an operator with `:` treats an empty value like a missing value.
test.each([
  ["plain", "plain"],
  ["$SET", "set"],
  ["a${SET}b", "asetb"],
  ["$SET-$SET.", "set-set."],
  ["$$SET $${SET} $$$SET", "$SET ${SET} $set"],
  ["${SET:-x}${SET-x}", "setset"],
  ["${EMPTY:-x}${EMPTY-y}", "x"],
  ["${NONE:-x}${NONE-y}", "xy"],
  ["${NONE:-}|${NONE}", "|"],
  ["${SET:+x}${SET+y}", "xy"],
  ["${EMPTY:+x}${EMPTY+y}", "y"],
  ["${NONE:+x}${NONE+y}", ""],
  ["${SET:?no}${EMPTY?no}", "set"],
  ["${NONE:-${EMPTY:-${SET}}}", "set"],
  ["${NONE:-a b:c-d}", "a b:c-d"],
  ["${SET:-${NONE:?never needed}}", "set"],
  ["${constructor}${__proto__:-own}", "own"],
  ["echo $(date) $? $1 ^x$", "echo $(date) $? $1 ^x$"],
  ["${NONE:-$(x)}$", "$(x)$"],
])("%s is %s", (text, expected) => {
  expect(textOf(text)).toBe(expected);
});

test.each([
  ["${NONE:?set it to ${SET}}", "the variable NONE is required: set it to set"],
  ["${EMPTY:?}", "the variable EMPTY is required"],
  ["${NONE?}", "the variable NONE is required"],
  ["${}", "there is no variable name after ${"],
  ["${1}", "there is no variable name after ${"],
  ["${A", "a ${ has no closing }"],
  ["${A:-x", "a ${ has no closing }"],
  ["${A!x}", 'after ${A there is "!x}", which is not an operator'],
  ["${A:x}", 'after ${A there is ":x}", which is not an operator'],
  [`${"${A:-".repeat(20)}x${"}".repeat(20)}`, "variables are nested more than 16 levels deep"],
])("%s is refused", (text, message) => {
  expect(interpolate(text, ENVIRONMENT, 1000)).toMatchObject({ kind: "bad", message });
});

test("reports which variables had no value, and whether there were variables", () => {
  expect(interpolate("$A ${B:-x} $C", {}, 9)).toMatchObject({
    unset: ["A", "C"],
    substituted: true,
  });
  expect(interpolate("$$A", {}, 9)).toMatchObject({ unset: [], substituted: false });
});

test("the result never exceeds the limit", () => {
  expect(interpolate("$A".repeat(1000), { A: "x".repeat(10_000) }, 25_000)).toEqual({
    kind: "too-long",
  });
});

test("text without a dollar sign stays the same, and no text causes an exception", async () => {
  await assert(
    property(string(), (text) => {
      expect(textOf(text.replaceAll("$", "$$$$")).startsWith(text.slice(0, 900))).toBe(true);
    }),
  );
  const pieces = array(constantFrom("$", "{", "}", ":", "-", "?", "+", "A", "$$", "${A:-"), {
    maxLength: 200,
  });
  await assert(
    property(pieces, dictionary(string(), string()), (parts, environment) => {
      const result = interpolate(parts.join(""), environment, 1000);
      expect(["done", "bad", "too-long"]).toContain(result.kind);
    }),
  );
});
