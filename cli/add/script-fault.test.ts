import { expect, test } from "vitest";
import { scriptFault } from "./script-fault.ts";

test.each([
  [2, "tar: node: Wrote only 5 of 9 bytes\ntar: Exiting", "its disk is full", "Make room"],
  [100, "W: old\nE: No such package\nE: Stopped", "No such package", "Remove the cause"],
  [69, "Hint: early\nError: No node\nHint: Look.", "No node", "Look."],
  [75, '{"message": "No \\"manager\\"", "hint": "Wait."}', 'No "manager"', "Wait."],
  [9, "", "exit code 9", "Remove the cause"],
])("exit code %i is explained", (code, stderr, why, hint) => {
  const found = scriptFault("Cannot", { code, stdout: "", stderr });
  expect([found.message, found.hint]).toEqual([`Cannot: ${why}`, expect.stringContaining(hint)]);
});
