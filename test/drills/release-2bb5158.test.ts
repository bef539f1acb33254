import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { connect } from "../../runtime/docker/client.ts";
import { startPrivateEngine } from "../fixtures/docker-engine.ts";
import { taskProcesses } from "../fixtures/orch-process.ts";
import { patient, type RealNode } from "../fixtures/real-cluster.ts";
import { releaseFolder } from "../fixtures/releases.ts";
import { testFullStop } from "../releases/drill-full-stop.ts";
import { releasePath } from "../releases/recorded.ts";
import { ReleasedCluster } from "../releases/released-cluster.ts";

// Covers: runtime/format-1/ node/storage/format-1/ node/host/upgrade/full-stop

/* This release has data format 1. Its nodes share a cluster with no later node or CLI. */

const LONG = { timeout: 400_000 };
const RESERVED = 'resources: {reservations: {cpus: "0.01", memory: 8m}}';
const SHOP = `
name: shop
services:
  web:
    command: [sh, -c, 'echo up $$ORCH_SLOT; exec sleep 3600']
    ports: ["80"]
    stop_grace_period: 1s
    deploy: {replicas: 4, restart_policy: {delay: 1s}, ${RESERVED}}
`;
const STORE = `
name: store
services:
  db:
    image: orch-format-1:1
    command: [sh, -c, 'echo up; exec sleep 3600']
    volumes: ["data:/data"]
    stop_grace_period: 0s
    deploy: {${RESERVED}}
volumes: {data: {}}
`;

async function oldCluster(environment: Record<string, string> = {}): Promise<ReleasedCluster> {
  const cluster = new ReleasedCluster(await releaseFolder("2bb5158"), environment);
  onTestFinished(() => cluster.remove());
  return cluster;
}

async function tasksOf(node: RealNode): Promise<readonly string[]> {
  const tasks = await node.get<TaskView[]>("/v1/tasks");
  return tasks.map(({ id, slot, state, attempts }) => `${id} ${slot} ${state} ${attempts}`);
}

async function put(node: RealNode, name: string, body: string): Promise<boolean> {
  const headers = { "content-type": "application/octet-stream" };
  const answer = node.request(`/v1/configs/${name}`, { method: "PUT", headers, body });
  return answer.then(({ status }) => status === 200).catch(() => false);
}

/** Kills all nodes in the middle of writes. Returns the configs that were confirmed. */
async function killDuringWrites(cluster: ReleasedCluster): Promise<readonly string[]> {
  const confirmed: string[] = [];
  const writers = cluster.nodes.map(async (node) => {
    for (let n = 0; n < 2_000 && (await put(node, `${node.name}-${n}`, "x")); n++)
      confirmed.push(`${node.name}-${n}`);
  });
  await vi.waitFor(() => expect(confirmed.length).toBeGreaterThan(50), patient);
  await cluster.end("SIGKILL");
  await Promise.all(writers);
  return confirmed;
}

testFullStop("2bb5158");

test("three voters and a worker of format 1 continue with their tasks", LONG, async () => {
  const cluster = await oldCluster({ ORCH_DRIVER: "process" });
  const first = await cluster.add("--label", "zone=a");
  await cluster.add();
  await cluster.add();
  await cluster.voting(3);
  const worker = await cluster.add("--no-vote");
  const ids = new Set((await first.get<NodeView[]>("/v1/nodes")).map(({ id }) => id));
  await cluster.orch(["run", "-"], SHOP);
  const tasks = await tasksOf(first);
  const processes = taskProcesses(ids);
  expect(processes).toHaveLength(4);
  const token = await first.get<{ token: string }>("/v1/nodes/token");
  await cluster.orch(["config", "set", "app", "-"], SHOP);
  // So many bytes make every voter write a snapshot.
  for (let n = 0; n < 105; n++) expect(await put(first, "large", "x".repeat(5e5))).toBe(true);
  const confirmed = await killDuringWrites(cluster);

  await Promise.all(cluster.nodes.map((node) => node.restart()));
  expect(readFileSync(first.logPath, "utf8")).toContain(join(first.dataDir, "format-1"));
  const configs = await worker.get<{ name: string }[]>("/v1/configs");
  expect(configs.map(({ name }) => name)).toEqual(expect.arrayContaining([...confirmed]));
  expect(await worker.get("/v1/nodes/token")).toMatchObject({ token: token.token });
  expect(await first.get("/v1/nodes/n1")).toMatchObject({ labels: { zone: "a" } });
  const file = join(cluster.folder, "shop.yaml");
  writeFileSync(file, SHOP);
  expect(await first.orch("run", file)).toMatchObject({ code: 0 });
  expect(await first.get("/v1/jobs/shop")).toMatchObject({ version: 1 });
  expect((await first.orch("logs", "shop")).stdout).toContain("up shop.web.4");

  // The audit compares the hashes of every 128th entry.
  for (let n = 0; n < 130; n++) expect(await put(first, "count", String(n))).toBe(true);
  const voters = cluster.nodes.slice(0, 3);
  await vi.waitFor(async () => {
    const views = await Promise.all(voters.map((node) => node.get<LocalView>("/debug/raft")));
    expect(new Set(views.map(({ stateHash }) => stateHash)).size).toBe(1);
    const keys = voters.map(({ dataDir }) => readFileSync(join(dataDir, "sealing.key"), "utf8"));
    expect(new Set(keys).size).toBe(1);
    expect(await tasksOf(first)).toEqual(tasks);
  }, patient);
  expect(await worker.orch("secret", "set", "db", file)).toMatchObject({ code: 0 });
  expect(taskProcesses(ids)).toEqual(processes);

  // Today's build can also restart a process that the old one has created.
  const { pid, task } = present(processes[0], "a task runs");
  process.kill(pid, "SIGKILL");
  await vi.waitFor(async () => {
    expect(await tasksOf(first)).toContain(`${task} shop.web.1 running 2`);
  }, patient);
});

test("a voter that still runs the old build is left out until it is upgraded", LONG, async () => {
  const cluster = await oldCluster({ ORCH_DRIVER: "process" });
  const [late, second, third] = [await cluster.add(), await cluster.add(), await cluster.add()];
  await cluster.voting(3);
  expect(await put(late, "before", "x")).toBe(true);
  await cluster.end("SIGKILL", [second, third]);
  const unconfirmed = put(late, "unconfirmed", "x");
  await Promise.all([second.restart(), third.restart()]);
  expect(await unconfirmed).toBe(false);
  expect(await put(second, "after", "x")).toBe(true);
  await cluster.end("SIGKILL");
  await late.restart();
  await vi.waitFor(async () => {
    const views = await Promise.all(
      cluster.nodes.map((each) => each.get<LocalView>("/debug/raft")),
    );
    expect(new Set(views.map(({ stateHash }) => stateHash)).size).toBe(1);
  }, patient);
  expect((await late.orch("config", "ls", "--quiet")).stdout).toBe("after\nbefore\n");

  const backup = releasePath("2bb5158", "backup.jsonl");
  expect(await late.orch("cluster", "restore", backup)).toMatchObject({ code: 0 });
  expect(await late.get("/v1/jobs/shop")).toMatchObject({ version: 2 });
  expect((await late.orch("config", "get", "motd")).stdout).toBe("hello again");
});

test("one node of format 1 keeps its container and knows its volume", LONG, async () => {
  const engine = await startPrivateEngine();
  onTestFinished(() => engine.stop());
  const docker = connect(engine.address);
  await engine.importBusybox("orch-format-1:1");
  const cluster = await oldCluster({ DOCKER_HOST: engine.host });
  const node = await cluster.add("--brake", "70");
  await cluster.orch(["run", "-"], STORE);
  const containers = async (): Promise<readonly string[]> => {
    const all = await docker.listContainers({ all: true });
    const found = await Promise.all(all.map(({ Id }) => docker.getContainer(Id).inspect()));
    return found.map(({ Id, State }) => `${Id} ${State.Status} ${State.StartedAt}`);
  };
  const [before, tasks] = [await containers(), await tasksOf(node)];
  expect(before).toHaveLength(1);
  await cluster.end("SIGTERM");

  await node.restart();
  expect(await node.orch("exec", "store.db", "ls", "/data")).toMatchObject({ code: 0 });
  expect((await node.orch("logs", "store")).stdout).toContain("up");
  expect((await node.orch("volume", "ls")).stdout).toContain("store_data");
  expect(await tasksOf(node)).toEqual(tasks);
  expect(await containers()).toEqual(before);
  expect(await node.orch("stop", "store")).toMatchObject({ code: 0 });
  expect(await node.orch("job", "rm", "store")).toMatchObject({ code: 0 });
  await vi.waitFor(async () => expect(await containers()).toEqual([]), patient);
});
