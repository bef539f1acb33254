import { expect, test } from "vitest";
import { plainValue, valueText } from "./scalar.ts";

const at = { file: "f", line: 1, column: 1 };

function textOf(source: string): string {
  return valueText({ kind: "scalar", value: plainValue(source), source, untyped: false, at });
}

// The expected values show how Docker Compose 2.26 reads the value of a variable.
test.each([
  ["812345678901234567", "812345678901234567"],
  ["18446744073709551615", "18446744073709551615"],
  ["-9223372036854775808", "-9223372036854775808"],
  ["99999999999999999999", "1e+20"],
  ["022", "18"],
  ["-022", "-18"],
  ["089", "89"],
  ["0o17", "15"],
  ["0O17", "15"],
  ["0777777777777777777777777", "7.777777777777778e+23"],
  ["1_000", "1000"],
  ["1_", "1"],
  ["_1", "_1"],
  ["0b11", "3"],
  ["-0b11", "-3"],
  ["0b2", "0b2"],
  ["0x1F", "31"],
  ["+0x10", "16"],
  ["+12", "12"],
  ["-0", "0"],
  ["1.10", "1.1"],
  ["1.", "1"],
  [".5", "0.5"],
  ["1e3", "1000"],
  ["1234567.0", "1.234567e+06"],
  ["0.0000001", "1e-07"],
  ["1e400", "1e400"],
  ["12:30", "12:30"],
  ["yes", "yes"],
  ["on", "on"],
  ["True", "true"],
  ["null", ""],
  ["~", ""],
])("%s is read as %s", (source, expected) => {
  expect(textOf(source)).toBe(expected);
});

test("numbers, booleans and nothing have their type, and other words are texts", () => {
  expect(["0440", "1.5", "FALSE", "NULL", "no", ".inf", "1.2.3"].map(plainValue)).toEqual([
    0o440,
    1.5,
    false,
    null,
    "no",
    ".inf",
    "1.2.3",
  ]);
});
