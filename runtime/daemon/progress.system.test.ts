import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { watchProgress } from "./progress.ts";

test("a process has time as long as it works", async () => {
  const work = "while (performance.now() < 1500); console.log('done'); setInterval(() => {}, 1000)";
  const child = spawn(process.execPath, ["--eval", work]);
  onTestFinished(() => void child.kill());
  const stalled = new Promise((resolve) =>
    watchProgress(child.pid ?? 0, 500, () => resolve("stalled")),
  );
  const done = once(child.stdout, "data").then(() => "done");
  expect(await Promise.race([stalled, done])).toBe("done");
  expect(await stalled).toBe("stalled");
});
