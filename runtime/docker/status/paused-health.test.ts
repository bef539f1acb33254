import { expect, test } from "vitest";
import { taskId } from "../../../state/ids.ts";
import { bareStatus } from "./last-statuses.ts";
import { despitePause } from "./paused-health.ts";

const RUNNING = { ...bareStatus(taskId("1-0"), "running"), startedAtMs: 100_000 };

test.each([
  ["a check has passed", { passedMs: [101_000], failedMs: [] }, null, "healthy"],
  ["only an earlier run has passed", { passedMs: [99_000], failedMs: [] }, null, "starting"],
  ["too few have failed", { passedMs: [], failedMs: [120_000] }, "healthy", "healthy"],
  ["it is still starting", { passedMs: [], failedMs: [101_000, 102_000] }, null, "starting"],
  ["it has never started", { passedMs: [], failedMs: [111_000, 112_000] }, null, "unhealthy"],
  ["it fails early", { passedMs: [], failedMs: [102_000, 103_000] }, "healthy", "unhealthy"],
] as const)("the engine says unhealthy, and %s", (_, { passedMs, failedMs }, before, health) => {
  const Log = [passedMs, failedMs].flatMap((times, ExitCode) =>
    times.map((atMs) => ({ ExitCode, Start: new Date(atMs).toISOString() })),
  );
  const inspection = {
    Config: { Healthcheck: { Retries: 2, StartPeriod: 10e9 } },
    State: { Health: { FailingStreak: failedMs.length, Log } },
  };
  const last = { ...RUNNING, health: before };
  expect(despitePause({ ...RUNNING, health: "unhealthy" }, inspection, last).health).toBe(health);
});
