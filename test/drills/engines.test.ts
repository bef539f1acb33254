import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { connect } from "../../runtime/docker/client.ts";
import { type PrivateEngine, startPrivateEngine } from "../fixtures/docker-engine.ts";
import { EngineProxy } from "../fixtures/engine-proxy.ts";
import type { NodeProcess } from "../fixtures/node-process.ts";
import { ProcessCluster } from "../fixtures/process-cluster.ts";

// Covers: runtime/docker/ runtime/docker/data/ runtime/docker/status/ runtime/worker/
// Covers: node/features/engine/

/** Three nodes on real Docker engines. The third has an engine of its own, which is harmed. */

const IMAGE = "orch-test/engines:1";
/** This is far less than the minute between two lists that the core gets. */
const SOON = { timeout: 25_000, interval: 200 } as const;
const SLOW = { timeout: 60_000, interval: 200 } as const;

let good: PrivateEngine;
let bad: PrivateEngine;
let proxy: EngineProxy;
let cluster: ProcessCluster;
let jobs = 0;

beforeAll(async () => {
  good = await startPrivateEngine();
  bad = await startPrivateEngine();
  for (const engine of [good, bad]) await engine.importBusybox(IMAGE);
  const socketPath = new URL(bad.host).pathname;
  proxy = new EngineProxy(socketPath);
  await proxy.listen(`${socketPath}.proxy`);
  const docker = [good.host, good.host, `${bad.host}.proxy`];
  cluster = await ProcessCluster.start({ nodes: 3, flags: [], parent: null, places: null, docker });
});

afterAll(async () => {
  cluster.destroy();
  proxy.close();
  bad.resume();
  await Promise.all([good.stop(), bad.stop()]);
});

function node(number: number): NodeProcess {
  return present(cluster.nodes[number - 1], "the cluster has three nodes");
}

async function tasks(): Promise<TaskView[]> {
  return node(1).get<TaskView[]>(`/v1/tasks?job=job${jobs}&all=true`);
}

async function taskOf(id: string): Promise<TaskView | undefined> {
  return (await tasks()).find((task) => task.id === id);
}

/** The tasks of the newest job that are shown as running. */
async function shown(): Promise<string[]> {
  const running = (await tasks()).filter(
    ({ state, pause }) => state === "running" && pause === null,
  );
  return running.map(({ id }) => id).toSorted();
}

/** The containers of the newest job that really run. */
async function containers(engine: PrivateEngine): Promise<{ id: string; task: string }[]> {
  const listed = await connect(engine.address).listContainers({
    filters: { name: [`job${jobs}`] },
  });
  return listed.map(({ Id, Labels }) => ({ id: Id, task: Labels["orch.task"] ?? "" }));
}

/** Waits until all engines count as there, and exactly the three tasks run that are shown. */
async function settled(): Promise<void> {
  await vi.waitFor(async () => {
    const nodes = await node(1).get<NodeView[]>("/v1/nodes");
    expect(nodes.map(({ engineLostAt }) => engineLostAt)).toEqual([null, null, null]);
    const real = [...(await containers(good)), ...(await containers(bad))];
    expect(real).toHaveLength(3);
    expect(await shown()).toEqual(real.map(({ task }) => task).toSorted());
  }, SLOW);
}

/** Starts another job, and returns its container on the engine that will be harmed. */
async function deploy(): Promise<{ id: string; task: string }> {
  jobs += 1;
  const deployment = { replicas: 3, restart_policy: { delay: "100ms" } };
  const web = {
    image: IMAGE,
    command: ["sleep", "3600"],
    network_mode: "none",
    stop_grace_period: "1s",
    deploy: deployment,
  };
  await node(1).put(`job${jobs}`, { services: { web } });
  await settled();
  return present((await containers(bad))[0], "each node runs a replica");
}

function failLists(): void {
  proxy.harm = (url) => (url.includes("/containers/json?all") ? "fails" : null);
}

test.each<[string, () => unknown, () => unknown]>([
  ["is stopped", () => bad.shutDown(), () => bad.restart()],
  ["is paused", () => bad.pause(), () => bad.resume()],
  ["is killed", () => bad.kill(), () => bad.restart(true)],
  ["answers, but cannot list its containers", failLists, () => (proxy.harm = () => null)],
])(
  "if an engine %s, its task is unknown, moves, and runs once in the end",
  async (_, harm, heal) => {
    const { task } = await deploy();
    const harmed = harm();
    await expect.poll(() => taskOf(task), SOON).toMatchObject({ state: "unknown" });
    await harmed;
    await expect.poll(() => containers(good), SLOW).toHaveLength(3);
    await expect.poll(shown, SOON).toHaveLength(3);
    const moved = await shown();
    expect(moved).not.toContain(task);
    await heal();
    await settled();
    expect(await shown()).toEqual(moved);
  },
);

test.each([null, "fails", "hangs"] as const)(
  "without events, each end of a container is seen, and the node stays (inspection: %s)",
  async (harm) => {
    const { id, task } = await deploy();
    proxy.harm = (url) => {
      if (url.includes("/events")) return "silent";
      return url.includes(`${id}/json`) ? harm : null;
    };
    proxy.disconnect();
    for (const attempts of [2, 3]) {
      await connect(bad.address).getContainer(id).kill();
      await expect
        .poll(() => taskOf(task), SOON)
        .toMatchObject({ state: "running", pause: null, healthy: null, exitCode: 137, attempts });
    }
    await settled();
  },
);

test("while nothing changes, no container is inspected", async () => {
  const from = proxy.calls.length;
  const calls = (path: RegExp): string[] => proxy.calls.slice(from).filter((url) => path.test(url));
  const { id } = await deploy();
  const inspections = (): number => calls(new RegExp(`${id}/json`, "u")).length;
  const lists = (): number => calls(/containers\/json\?all/u).length;
  await expect.poll(lists, SOON).toBeGreaterThan(lists());
  const before = inspections();
  await expect.poll(lists, SOON).toBeGreaterThan(lists() + 2);
  expect(inspections()).toBe(before);
});
