import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { type StartOutcome, untilReady } from "./readiness.ts";

const PATIENCE_MS = 1_000;

/** Waits for a program that stands in for a node. `serve(answer)` serves /readyz. */
function outcomeOf(script: string): Promise<StartOutcome> {
  const dataDir = mkdtempSync(join(tmpdir(), "orch-r-"));
  const serve = `const serve = (answer) => require("http")
    .createServer((_, response) => response.end(JSON.stringify(answer())))
    .listen("orch.sock", () => console.log("serving"));`;
  const child = spawn(process.execPath, ["--eval", `${serve}${script}`], { cwd: dataDir });
  onTestFinished(() => {
    child.kill("SIGKILL");
    rmSync(dataDir, { recursive: true });
  });
  let isServing = false;
  child.stdout.on("data", () => (isServing = true));
  const hasEnded = (): boolean => child.exitCode !== null;
  return untilReady(
    { pid: child.pid ?? 0, dataDir, isServing: () => isServing, hasEnded },
    PATIENCE_MS,
  );
}

test.each([
  [
    "computes for long",
    "while (performance.now() < 2000); serve(() => ({ ready: true }))",
    "ready",
  ],
  ["applies a long log", "let n = 0; serve(() => ({ appliedIndex: ++n, ready: n > 20 }))", "ready"],
  ["finds no manager", "serve(() => ({ appliedIndex: 1, ready: false }))", "alone"],
  ["does nothing", "process.stdin.resume()", "stuck"],
  ["ends", "", "ended"],
])("the wait for a node that %s", async (_, script, outcome) => {
  expect(await outcomeOf(script)).toBe(outcome);
});
