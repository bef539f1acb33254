import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { RealCluster } from "../fixtures/real-cluster.ts";

const PRELOAD = new URL("../fixtures/timer-count.ts", import.meta.url).href;
const PULSE_MS = 100;

// Ten of them are the checks of Node.js's HTTP servers for slow clients, and two are gossipsub's.
// If this fails, give the new timer to `runtime/pulse.ts`. The failure lists the timers' delays.
test("besides its pulse, at most 14 timers wake a quiet manager or worker in five seconds", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-timers-"));
  const environment = { NODE_OPTIONS: `--import=${PRELOAD}`, ORCH_TEST_TIMERS: folder };
  const cluster = await RealCluster.start({ nodes: 1, spare: 1, environment });
  onTestFinished(async () => {
    await cluster.stop();
    rmSync(folder, { recursive: true, force: true });
  });
  const [manager, worker] = [cluster.node(1), cluster.node(2)];
  const { token } = await manager.get<{ token: string }>("/v1/nodes/token/worker");
  worker.spawn("join", manager.listen, "--token", token);
  await worker.ready();
  const look = (pid: number): void => {
    const fired: number[] = JSON.parse(readFileSync(join(folder, `${pid}`), "utf8"));
    const others = fired.filter((delayMs) => delayMs !== PULSE_MS);
    expect(fired.length - others.length).toBeGreaterThan(30);
    expect(fired.length - others.length).toBeLessThanOrEqual(51);
    expect(others).toSatisfy(() => others.length <= 14);
  };
  const waiting = { timeout: 45_000, interval: 500 };
  await Promise.all(cluster.nodes.map(({ pid }) => vi.waitFor(() => look(pid), waiting)));
});
