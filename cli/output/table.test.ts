import { expect, test } from "vitest";
import { renderTable } from "./table.ts";

test("columns are aligned, and no line ends with spaces", () => {
  const rows = [
    ["k3f-1", "running", ""],
    ["k3f-12", "failed", "exit 1"],
  ];
  expect(renderTable(["TASK", "STATE", "MESSAGE"], rows, null)).toEqual([
    "TASK    STATE    MESSAGE",
    "k3f-1   running",
    "k3f-12  failed   exit 1",
  ]);
});

test("a line is cut only at the width of the terminal", () => {
  const rows = [["k3f-1", "a message that goes on and on"]];
  const lines = renderTable(["TASK", "MESSAGE"], rows, 20);
  expect(lines).toEqual(["TASK   MESSAGE", "k3f-1  a message th…"]);
  expect(lines.every((line) => line.length <= 20)).toBe(true);
});

test("a line break in a message does not break the table", () => {
  expect(renderTable(["M"], [["one\r\ntwo"]], null)).toEqual(["M", "one two"]);
});
