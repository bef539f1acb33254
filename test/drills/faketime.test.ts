import { execFileSync } from "node:child_process";
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { type PrivateEngine, startPrivateEngine } from "../fixtures/docker-engine.ts";
import { ProcessCluster } from "../fixtures/process-cluster.ts";
import { need } from "../needs/need.ts";

// Covers: node/core/cluster-clock runtime/clock test/fixtures/shifted-date

/** A node whose date is wrong at its start and corrected later. Its engine has the right date. */

const IMAGE = "orch-test/faketime:1";
const SLOW = { timeout: 45_000, interval: 200 } as const;
/** Each run is longer than the window, so the task never uses up its attempts. */
const SERVICE = {
  image: IMAGE,
  command: ["sh", "-c", "sleep 1.5; exit 7"],
  network_mode: "none",
  deploy: {
    restart_policy: { condition: "on-failure", delay: "100ms", max_attempts: 2, window: "1s" },
  },
};

let engine: PrivateEngine;
let folder = "";

beforeAll(async () => {
  need("faketime");
  folder = mkdtempSync(join(tmpdir(), "orch-faketime-"));
  engine = await startPrivateEngine();
  await engine.importBusybox(IMAGE);
});

afterAll(async () => {
  await engine.stop();
  rmSync(folder, { recursive: true, force: true });
});

function setDate(behindSeconds: number): void {
  // The rename is atomic, so the library never reads half a number.
  writeFileSync(join(folder, "next"), `-${behindSeconds}\n`);
  renameSync(join(folder, "next"), join(folder, "date"));
}

function ageMs(date: string | null | undefined): number {
  return Date.now() - Date.parse(date ?? "");
}

test.each([
  ["in 1970", Math.floor(Date.now() / 1000) - 60],
  ["an hour behind", 3_600],
])(
  "a node that starts %s counts restarts right, and follows the correction",
  async (_, behindSeconds) => {
    setDate(behindSeconds);
    const environment = {
      LD_PRELOAD: execFileSync("faketime", ["-m", "-f", "+0", "printenv", "LD_PRELOAD"])
        .toString()
        .trim(),
      FAKETIME_TIMESTAMP_FILE: join(folder, "date"),
      FAKETIME_CACHE_DURATION: "1",
      // Setting a machine's date does not change its monotonic clock.
      FAKETIME_DONT_FAKE_MONOTONIC: "1",
    };
    const cluster = await ProcessCluster.start({
      nodes: 1,
      flags: [],
      parent: null,
      places: null,
      docker: [engine.host],
      environment,
    });
    onTestFinished(() => cluster.destroy());
    const node = present(cluster.nodes[0], "the cluster has a node");
    const reaches = (attempts: number): Promise<TaskView> =>
      vi.waitFor(async () => {
        const tasks = await node.get<TaskView[]>("/v1/tasks?job=before&all=true");
        expect(tasks).toMatchObject([{ state: "running", exitCode: 7 }]);
        expect(tasks[0]?.attempts).toBeGreaterThanOrEqual(attempts);
        return present(tasks[0], "the job has a task");
      }, SLOW);

    await node.put("before", { services: { w: SERVICE } });
    const early = await reaches(4);
    expect(ageMs(early.startedAt), "the wrong date is in effect").toBeGreaterThan(3_500_000);

    setDate(0);
    const late = await reaches(early.attempts + 5);
    expect(Math.abs(ageMs(late.startedAt))).toBeLessThan(15_000);
    await node.put("after", { services: { w: SERVICE } });
    const { updatedAt } = await node.get<JobView>("/v1/jobs/after");
    expect(Math.abs(ageMs(updatedAt))).toBeLessThan(15_000);
  },
);
