import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { ClusterView, EventView } from "../../contract/cluster.ts";
import type { WriteView } from "../../contract/common.ts";
import type { ConfigContentView } from "../../contract/configs.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { patient, RealCluster, sleepers } from "../fixtures/real-cluster.ts";
import { MAX_CONFIG_BYTES } from "../../state/config-content.ts";

let cluster: RealCluster;
const folder = mkdtempSync(join(tmpdir(), "orch-t-"));

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 3 });
});

afterAll(async () => {
  await cluster.stop();
  rmSync(folder, { recursive: true, force: true });
});

/**
 * Runs a command with --json at every node. Returns the output, which must be the same everywhere.
 */
async function agreed(words: readonly string[]): Promise<string> {
  const answers = await Promise.all(cluster.nodes.map((node) => node.orch(...words, "--json")));
  for (const answer of answers) expect(answer).toMatchObject({ code: 0, stderr: "" });
  const [first = ""] = answers.map(({ stdout }) => stdout);
  for (const { stdout } of answers) expect(stdout).toBe(first);
  return first;
}

test("a job can be changed through any node, all nodes agree on it, and it can grow, shrink and stop", async () => {
  const manager = await cluster.manager();
  const other = present(
    cluster.nodes.find((node) => node !== manager),
    "two nodes do not manage",
  );
  const file = join(folder, "compose.yaml");
  writeFileSync(file, sleepers(3));
  const run = await other.orch("run", file, "--name", "shop", "--json");
  expect(run.stderr).toBe("");
  expect(run.code).toBe(0);
  expect(JSON.parse(run.stdout)).toMatchObject({ name: "shop", version: 1, status: "running" });

  const tasks: TaskView[] = JSON.parse(await agreed(["ps", "shop"]));
  expect(tasks.map(({ slot }) => slot).toSorted()).toEqual([
    "shop.web.1",
    "shop.web.2",
    "shop.web.3",
  ]);
  expect(new Set(tasks.map(({ nodeName }) => nodeName)).size).toBe(3);
  expect(tasks.every(({ state, attempts }) => state === "running" && attempts === 1)).toBe(true);
  expect(
    cluster
      .processes("shop")
      .map(({ task, node }) => `${task} on ${node}`)
      .toSorted(),
  ).toEqual(tasks.map(({ id, node }) => `${id} on ${node}`).toSorted());
  const job: JobView = JSON.parse(await agreed(["job", "status", "shop"]));
  expect(job.services).toMatchObject([{ name: "web", replicas: 3, running: 3, desired: 3 }]);
  expect(JSON.parse(await agreed(["job", "ls"]))).toMatchObject([{ name: "shop", version: 1 }]);

  const status: ClusterView = JSON.parse(await agreed(["cluster", "status"]));
  expect(status).toMatchObject({ manager: manager.id, nodes: 3, nodesReady: 3, quorum: true });
  expect(status.voters.toSorted()).toEqual(cluster.nodes.map(({ id }) => id).toSorted());
  const nodes = await Promise.all(cluster.nodes.map((node) => node.get<NodeView[]>("/v1/nodes")));
  for (const list of nodes) {
    expect(list).toHaveLength(3);
    for (const view of list)
      expect(view).toMatchObject({ status: "ready", tasks: 1, manager: view.id === manager.id });
  }
  const listed: NodeView[] = JSON.parse((await other.orch("node", "ls", "--json")).stdout);
  expect(listed.map(({ name }) => name).toSorted()).toEqual(["n1", "n2", "n3"]);

  // Every node must return the output of all three tasks, and the events in the same order.
  const lines = (await agreed(["logs", "shop"])).trim().split("\n");
  const texts = lines.map((line) => JSON.parse(line)).map(({ text }: { text: string }) => text);
  expect(texts.toSorted()).toEqual(
    tasks.map(({ slot, nodeName }) => `up ${slot} on ${nodeName}`).toSorted(),
  );
  const events = (await agreed(["events", "--job", "shop"])).trim().split("\n");
  const starts = events.map((line) => JSON.parse(line)).filter(({ to }) => to === "running");
  expect(starts).toHaveLength(3);

  // Submitting the same file again changes nothing. If only the number of replicas changes, the
  // tasks that are still needed keep running.
  const again = await manager.orch("run", file, "--name", "shop", "--json");
  expect(JSON.parse(again.stdout)).toMatchObject({ version: 1 });
  const before = new Map(cluster.processes("shop").map(({ slot, pid }) => [slot, pid]));
  writeFileSync(file, sleepers(5));
  expect(await other.orch("run", file, "--name", "shop", "-q")).toMatchObject({ code: 0 });
  await cluster.settled("shop", 5);
  const grown = new Map(cluster.processes("shop").map(({ slot, pid }) => [slot, pid]));
  for (const [slot, pid] of before) expect(grown.get(slot)).toBe(pid);
  writeFileSync(file, sleepers(2));
  expect(await manager.orch("run", file, "--name", "shop", "-q")).toMatchObject({ code: 0 });
  const left = await cluster.settled("shop", 2);
  expect(left.map(({ slot }) => slot).toSorted()).toEqual(["shop.web.1", "shop.web.2"]);

  expect(await other.orch("stop", "shop")).toMatchObject({ code: 0 });
  await cluster.settled("shop", 0);
  await vi.waitFor(async () => {
    for (const node of cluster.nodes) {
      const view = await node.get<JobView>("/v1/jobs/shop");
      expect(view.status).toBe("stopped");
    }
  }, patient);
  expect(JSON.parse(await agreed(["ps"]))).toEqual([]);
});

function fileOf(name: string, content: Uint8Array | string): string {
  const path = join(folder, name);
  writeFileSync(path, content);
  return path;
}

test("a config can be set through any node, all nodes return the same bytes, and one of several concurrent changes wins", async () => {
  const { nodes } = cluster;
  const first = present(nodes[0], "three nodes run");
  const largest = Uint8Array.from({ length: MAX_CONFIG_BYTES }, (_, i) => i * 7);
  const file = fileOf("largest", largest);
  expect(await first.orch("config", "set", "app", file, "--if-version", "0")).toMatchObject({
    code: 0,
    stderr: "Config app was set to version 1.\n",
  });
  for (const node of nodes) {
    const config = await node.get<ConfigContentView>("/v1/configs/app");
    expect(config).toMatchObject({ version: 1, sizeBytes: MAX_CONFIG_BYTES });
    expect(Buffer.compare(Buffer.from(config.data, "base64url"), largest)).toBe(0);
  }

  const race = await Promise.all(
    nodes.map((node, i) => {
      const mine = fileOf(`race-${i}`, `from ${i}`);
      return node.orch("config", "set", "app", mine, "--if-version", "1", "--json");
    }),
  );
  const losers = race.filter(({ code }) => code !== 0);
  expect(losers.map(({ code, stderr }) => [code, JSON.parse(stderr).code])).toEqual([
    [1, "version-mismatch"],
    [1, "version-mismatch"],
  ]);
  const winner = race.findIndex(({ code }) => code === 0);
  const written: WriteView = JSON.parse(race[winner]?.stdout ?? "");
  expect(written).toEqual({ version: 2, changed: true });
  for (const node of nodes) {
    expect(await node.orch("config", "get", "app")).toEqual({
      code: 0,
      stdout: `from ${winner}`,
      stderr: "",
    });
  }

  const last = present(nodes[2], "three nodes run");
  expect(await last.orch("config", "rm", "app")).toMatchObject({ code: 0 });
  expect(await first.orch("config", "get", "app")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('no config "app"'),
  });
  await last.orch("config", "set", "app", file, "--if-version", "0");
  const events = (await first.orch("events", "--json")).stdout.trim().split("\n");
  const seen = events
    .map((line): EventView => JSON.parse(line))
    .filter(({ type }) => type === "config");
  expect(seen.map(({ config, message }) => [config, message])).toEqual([
    ["app", "version 1 was set"],
    ["app", "version 2 was set"],
    ["app", "removed at version 2"],
    ["app", "version 3 was set"],
  ]);
});
