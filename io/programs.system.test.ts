import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { outputOf, runProgram } from "./programs.ts";
import { sendSignal } from "./signals.ts";

test("a program gets its input, and its outputs and exit code come back", async () => {
  const input = "€".repeat(500_000);
  expect(await runProgram("sh", ["-c", "cat; echo no >&2; exit 3"], { input })).toEqual({
    stdout: input,
    stderr: "no\n",
    end: 3,
    isLate: false,
  });
  expect(await runProgram("true", [], { input })).toMatchObject({ end: 0 });
  expect(await outputOf("cat", [])).toBe("");
});

test("a failure says why", async () => {
  expect(await runProgram("/no/such/program", [])).toMatchObject({ end: "ENOENT" });
  await expect(outputOf("/no/such/program", [])).rejects.toThrow("ENOENT");
  await expect(outputOf("sh", ["-c", "cat >&2; false"], { input: "full" })).rejects.toThrow("full");
});

const HANGS = ["-c", "trap '' TERM; sleep 600 & echo $!; wait"];

test("the limit holds although a child of the program keeps the pipes open", async () => {
  const { stdout, end, isLate } = await runProgram("sh", HANGS, { limitMs: 1_000 });
  expect(sendSignal(Number.parseInt(stdout), "SIGKILL")).toBe(true);
  expect([end, isLate]).toEqual(["SIGKILL", true]);
});

test("the limit also ends the children of a detached program", async () => {
  const { stdout } = await runProgram("sh", HANGS, { limitMs: 1_000, detached: true });
  await expect
    .poll(() => readFile(`/proc/${stdout.trim()}/cmdline`, "utf8").catch(() => ""))
    .toBe("");
});

test("a signal to a process that has ended is no error", async () => {
  expect(sendSignal(Number.parseInt(await outputOf("sh", ["-c", "echo $$"])), "SIGCONT")).toBe(
    false,
  );
});
