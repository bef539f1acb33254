import { expect, test } from "vitest";
import { exitCodeOf } from "./task-run.ts";

const TASK = { message: "", code: null, nodeName: "a", startedAt: "2026-01-01T00:00:00.000Z" };

test("a command that has ended by itself passes its exit code on", () => {
  expect(exitCodeOf({ ...TASK, state: "complete", exitCode: 0 })).toBe(0);
  expect(exitCodeOf({ ...TASK, state: "failed", exitCode: 3 })).toBe(3);
});

test.each(["stopped", "failed"] as const)(
  "a command that exits with 0 is not done if it is %s",
  (state) => {
    const ended = { ...TASK, state, exitCode: 0, message: "its engine has stopped" };
    expect(() => exitCodeOf(ended)).toThrow("was stopped on a: its engine has stopped");
  },
);
