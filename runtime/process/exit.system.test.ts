import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { settleExit } from "./exit.ts";
import { ownGroupLeader } from "./shim.ts";

test.each([
  { cause: "alone\n", how: "found", hasRebooted: true, is: false },
  { cause: "signalled\n", how: "watched", hasRebooted: false, is: false },
  { cause: "signalled\n", how: "found", hasRebooted: false, is: true },
  { cause: "shutdown\n", how: "watched", hasRebooted: false, is: true },
  // The shim of an older version records no cause.
  { cause: "", how: "found", hasRebooted: false, is: false },
  { cause: "", how: "found", hasRebooted: true, is: true },
] as const)("whether exit code 0 is an interruption: %j", ({ cause, how, hasRebooted, is }) => {
  const folder = mkdtempSync(join(tmpdir(), "orch-exit-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "exit"), `1 0\n${cause}`);
  const leader = { ...ownGroupLeader(), ...(hasRebooted && { boot: "earlier" }) };
  const { exitCode, isInterrupted = false } = settleExit({ folder, run: 1, leader }, how);
  expect([exitCode, isInterrupted]).toEqual([0, is]);
});
