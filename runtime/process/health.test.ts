import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, it, onTestFinished } from "vitest";
import { present } from "../../lib/assert.ts";
import type { Health } from "../engine.ts";
import { completeCheck } from "../health-check.ts";
import { followHealth } from "./health.ts";

const SOME_FILE = fileURLToPath(import.meta.url);
const LONG = "x".repeat(3 << 20);

it.each([
  ["the working directory is a file", { cwd: SOME_FILE, argv: ["true"] }],
  ["the working directory is gone", { cwd: "/no/such/folder", argv: ["true"] }],
  ["the program is missing", { cwd: "/", argv: ["/no/such/program"] }],
  ["its arguments are too long", { cwd: "/", argv: ["true", LONG] }],
])("a check that cannot start has failed: %s", async (_, { cwd, argv }) => {
  const health = { test: ["CMD", ...argv], intervalMs: 1, timeoutMs: 1_000, retries: 1 };
  const check = completeCheck({ ...health, startPeriodMs: 0, startIntervalMs: 0 });
  if (check === null) throw new Error("the check has a command");
  const end = new AbortController();
  const told: [Health, string | null][] = [];
  const tell = (next: Health, message: string | null): void => {
    told.push([next, message]);
    end.abort();
  };
  const run = { check, cwd, environment: {}, startedAtMs: Date.now(), health: "starting" } as const;
  await followHealth(run, tell, end.signal);
  expect(told).toEqual([["unhealthy", expect.stringContaining("spawn")]]);
});

it("tells of the first failed check, and of the next one that passes", async () => {
  const cwd = mkdtempSync(join(tmpdir(), "orch-check-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const test = ["CMD-SHELL", "echo >>runs; [ $(wc -l <runs) -gt 2 ]"];
  const times = { intervalMs: 1, timeoutMs: 20_000, startPeriodMs: 0, startIntervalMs: 0 };
  const check = present(completeCheck({ test, retries: 5, ...times }), "it has a command");
  const end = new AbortController();
  const told: [Health, string | null][] = [];
  const tell = (next: Health, failure: string | null): void => {
    if (told.push([next, failure]) === 2) end.abort();
  };
  const environment = { PATH: "/usr/bin:/bin" };
  await followHealth(
    { check, cwd, environment, startedAtMs: 0, health: "healthy" },
    tell,
    end.signal,
  );
  expect(told).toEqual([
    ["healthy", "exit code 1"],
    ["healthy", null],
  ]);
});
