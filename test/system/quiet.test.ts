import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { RealCluster } from "../fixtures/real-cluster.ts";

const PRELOAD = new URL("../fixtures/timer-count.ts", import.meta.url).href;
const PULSE_MS = 100;

// Ten of them are the checks of Node.js's HTTP servers for slow clients, and two are gossipsub's.
// If this fails, give the new timer to `runtime/pulse.ts`. The failure lists the timers' delays.
test("besides its pulse, at most 14 timers wake a quiet node in five seconds", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-timers-"));
  const environment = { NODE_OPTIONS: `--import=${PRELOAD}`, ORCH_TEST_TIMERS: folder };
  const cluster = await RealCluster.start({ nodes: 1, environment });
  onTestFinished(async () => {
    await cluster.stop();
    rmSync(folder, { recursive: true, force: true });
  });
  const look = (): void => {
    const fired: number[] = JSON.parse(readFileSync(join(folder, "fired"), "utf8"));
    const others = fired.filter((delayMs) => delayMs !== PULSE_MS);
    expect(fired.length - others.length).toBeGreaterThan(30);
    expect(fired.length - others.length).toBeLessThanOrEqual(51);
    expect(others).toSatisfy(() => others.length <= 14);
  };
  await vi.waitFor(look, { timeout: 45_000, interval: 500 });
});
