import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { EventView } from "../../contract/cluster.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { LocalView } from "../../contract/local.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { spawnOrch } from "../fixtures/orch-process.ts";
import { patient, RealCluster, type RealNode } from "../fixtures/real-cluster.ts";

/**
 * Real nodes whose dates differ and jump. Their tasks are processes and use the machine's real
 * clock, so each node's date also differs from its engine's date.
 */

const HOUR = 3_600_000;
const PRELOAD = new URL("../fixtures/shifted-date.ts", import.meta.url).href;

let folder = "";
let cluster: RealCluster;

/** Sets the date of a node as an offset from the machine's date. */
function setDate(name: string, aheadMs: number): void {
  // The rename is atomic, so the node never reads half a number.
  writeFileSync(join(folder, "next"), String(aheadMs));
  renameSync(join(folder, "next"), join(folder, name));
}

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "orch-dates-"));
  setDate("n1", -Date.now());
  setDate("n2", -HOUR);
  setDate("n3", Date.UTC(2100, 0, 1) - Date.now());
  const environment = { NODE_OPTIONS: `--import=${PRELOAD}`, ORCH_TEST_DATES: folder };
  cluster = await RealCluster.start({ nodes: 3, environment });
});

afterAll(async () => {
  await cluster.stop();
  rmSync(folder, { recursive: true, force: true });
});

async function events(node: RealNode): Promise<EventView[]> {
  const { code, stdout } = await node.orch("events", "--json");
  expect(code).toBe(0);
  const lines = stdout.trimEnd().split("\n");
  return lines.map((line): EventView => JSON.parse(line));
}

function compose(command: string, more: string): string {
  return JSON.stringify({
    services: {
      w: { command: ["sh", "-c", command], deploy: { replicas: 3 }, ...JSON.parse(more) },
    },
  });
}

test("tasks that run long enough never use up their restarts, while the dates jump", async () => {
  const policy = { condition: "on-failure", delay: "100ms", max_attempts: 2, window: "1s" };
  const text = compose("sleep 1.5; exit 7", "{}").replace(
    '"replicas":3',
    `"replicas":3,"restart_policy":${JSON.stringify(policy)}`,
  );
  expect((await cluster.put(cluster.node(1), "long", text)).status).toBe(200);
  const dates = [0, HOUR, -HOUR, 0];
  for (const [round, aheadMs] of dates.entries()) {
    await vi.waitFor(async () => {
      const tasks = await cluster.node(1).get<TaskView[]>("/v1/tasks?job=long&all=true");
      expect(tasks.map(({ state }) => state)).toEqual(["running", "running", "running"]);
      for (const { attempts } of tasks) expect(attempts).toBeGreaterThan(2 * round + 1);
    }, patient);
    for (const name of ["n1", "n2", "n3"]) setDate(name, aheadMs);
  }
});

test("the log's times never go back, and ages stay right, whichever node manages", async () => {
  const dates = { n1: HOUR, n2: 0, n3: -HOUR };
  for (const [name, aheadMs] of Object.entries(dates)) setDate(name, aheadMs);
  let latest = "";
  for (const node of [...cluster.nodes, cluster.node(1)]) {
    await node.orch("cluster", "transfer", node.name);
    await vi.waitFor(async () => {
      expect((await node.get<LocalView>("/debug/raft")).manager).toBe(node.id);
    }, patient);
    const { status } = await cluster.put(node, "idle", compose(`sleep 999; : ${node.name}`, "{}"));
    expect(status).toBe(200);
    const { updatedAt } = await node.get<JobView>("/v1/jobs/idle");
    expect(updatedAt > latest).toBe(true);
    latest = updatedAt;
    const jobs = await node.orch("job", "ls");
    expect(jobs.stdout).toMatch(/^idle .* \d+s /m);
    expect(jobs.stdout).toMatch(/^long .* (?:\d+s|\dm) /m);
  }
  const times = (await events(cluster.node(2))).map(({ time }) => time);
  expect(times).toEqual(times.toSorted());
});

test("`orch logs --follow --since` shows every line once, while the date jumps", async () => {
  // The lines get their times from the kernel, whose date this test cannot set.
  for (const name of ["n1", "n2", "n3"]) setDate(name, 0);
  const script = "i=0; while :; do i=$$((i+1)); echo line $$i; sleep 0.05; done";
  const text = compose(script, "{}").replace('"replicas":3', '"replicas":1');
  expect((await cluster.put(cluster.node(1), "lines", text)).status).toBe(200);
  await cluster.settled("lines", 1);
  const words = ["logs", "lines", "--follow", "--since", "10m", "--quiet", "--host"];
  const child = spawnOrch([...words, `unix://${cluster.node(1).socketPath}`], {}, "pipe");
  let output = "";
  child.stdout?.on("data", (data: Buffer) => (output += data.toString()));
  try {
    const lines = (): string[] => output.split("\n").slice(0, -1);
    for (const [round, aheadMs] of [HOUR, -HOUR, 0].entries()) {
      await expect.poll(() => lines().length).toBeGreaterThan(20 * (round + 1));
      for (const name of ["n1", "n2", "n3"]) setDate(name, aheadMs);
    }
    await expect.poll(() => lines().length).toBeGreaterThan(100);
    expect(lines()).toEqual(lines().map((_, index) => `line ${index + 1}`));
  } finally {
    child.kill();
  }
});
