import { inspect, isDeepStrictEqual } from "node:util";
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { LOST_MS } from "../../node/core/timing.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { AckedWrites } from "../fixtures/acked-writes.ts";
import type { RealNode } from "../fixtures/real-cluster.ts";
import { patient, RealCluster, sleepers } from "../fixtures/real-cluster.ts";

/** A node that is away for less than this time is not declared down. */
const AT_ONCE_MS = 1_200;
const ATTEMPTS = 4;

let cluster: RealCluster;
let writes: AckedWrites | null = null;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 3 });
});

afterEach(async () => {
  await writes?.end();
  writes = null;
});

afterAll(async () => {
  await cluster.stop();
});

/** Starts a new job of six tasks, two on each node. Returns the cluster. */
async function busyCluster(): Promise<RealCluster> {
  const tasks = await cluster.runAnew("shop", 6);
  for (const node of cluster.nodes)
    expect(tasks.filter((task) => task.node === node.id)).toHaveLength(2);
  return cluster;
}

/** The node, process and attempt of each task. */
function places(of: RealCluster, tasks: readonly TaskView[]): Map<string, string> {
  const pids = new Map(of.processes("shop").map(({ task, pid }) => [task, pid]));
  return new Map(
    tasks.map(({ id, node, attempts }) => [id, `${node} pid ${pids.get(id)} attempt ${attempts}`]),
  );
}

function tasksOf(node: RealNode): Promise<readonly TaskView[]> {
  return node.get<TaskView[]>("/v1/tasks?job=shop");
}

test("when the manager is killed, another node takes over, lost tasks run elsewhere, and nothing runs twice after its return", async () => {
  const busy = await busyCluster();
  const before = await tasksOf(busy.node(1));
  const placed = places(busy, before);
  const killed = await busy.manager();
  writes = new AckedWrites(busy, "killed");
  await writes.more(20);
  await killed.end("SIGKILL");

  const next = await busy.manager();
  expect(next).not.toBe(killed);
  await writes.more(20);
  const survivor = present(
    busy.running.find((node) => node !== next),
    "two nodes are left",
  );
  const run = await survivor.orch("run", "--name", "late", "--image", "none", "--no-wait");
  expect(run).toMatchObject({ code: 0 });

  // The lost slots have new tasks elsewhere. The old processes of the killed node are still
  // running.
  await vi.waitFor(async () => {
    const tasks = await tasksOf(survivor);
    expect(tasks.map(({ state }) => state)).toEqual(Array.from({ length: 6 }, () => "running"));
    expect(tasks.map(({ node }) => node)).not.toContain(killed.id);
  }, patient);
  const after = await tasksOf(survivor);
  const now = places(busy, after);
  const kept = before.filter(({ node }) => node !== killed.id);
  expect(kept).toHaveLength(4);
  for (const { id } of kept) expect(now.get(id)).toBe(placed.get(id));
  expect(busy.processes("shop")).toHaveLength(8);
  const seen = await survivor.get<NodeView>(`/v1/nodes/${killed.id}`);
  expect(seen.status).toBe("down");
  const events = await survivor.orch("events");
  expect(events.stdout).toMatch(new RegExp(`${killed.name} is down: .*; not reached by n`));
  const lost = present(
    before.find(({ node }) => node === killed.id),
    "tasks were lost",
  );
  const unread = await survivor.orch("logs", lost.id);
  expect(unread).toMatchObject({ code: 69, stdout: "" });
  expect(unread.stderr).toContain(
    `The output of ${lost.id} is on node ${killed.name}, which is down`,
  );

  await killed.restart();
  await busy.settled("shop", 6);
  // The node has its tasks again, unchanged, and their replacements are gone.
  expect(places(busy, await tasksOf(killed))).toEqual(placed);
  await vi.waitFor(async () => {
    const nodes = await killed.get<NodeView[]>("/v1/nodes");
    expect(nodes.map(({ status }) => status)).toEqual(["ready", "ready", "ready"]);
  }, patient);
  expect(await writes.lost()).toEqual([]);
  expect(writes.count).toBeGreaterThanOrEqual(40);
});

test("a node that is killed and restarted at once keeps its running tasks", async () => {
  const busy = await busyCluster();
  const manager = await busy.manager();
  const worker = present(
    busy.nodes.find((node) => node !== manager),
    "two nodes only follow",
  );
  for (let attempt = 1; ; attempt += 1) {
    const placed = places(busy, await tasksOf(busy.node(1)));
    const killedAtMs = performance.now();
    await worker.end("SIGKILL");
    await worker.restart();
    const awayMs = performance.now() - killedAtMs;
    await vi.waitFor(async () => {
      const nodes = await worker.get<NodeView[]>("/v1/nodes");
      expect(nodes.map(({ status }) => status)).toEqual(["ready", "ready", "ready"]);
    }, patient);
    const now = places(busy, await busy.settled("shop", 6));
    if (isDeepStrictEqual(now, placed)) break;
    // On a busy machine the restart may take too long. The tasks are then supposed to move, so
    // retry.
    if (awayMs < AT_ONCE_MS || attempt === ATTEMPTS)
      throw new Error(`away for ${awayMs} ms: ${inspect(placed)}, then ${inspect(now)}`);
  }
  expect(await busy.manager()).toBe(manager);

  // The node can also stop the containers that it found after the restart.
  expect(await worker.orch("stop", "shop")).toMatchObject({ code: 0 });
  await busy.settled("shop", 0);
});

test("when all nodes are killed and restarted, no acknowledged write is lost and all tasks keep running", async () => {
  const busy = await busyCluster();
  writes = new AckedWrites(busy, "all-killed");
  await writes.more(20);
  const placed = places(busy, await tasksOf(busy.node(1)));
  const killed = busy.nodes.map((node) => node.end("SIGKILL"));
  await Promise.all([...killed, writes.end()]);
  expect(busy.running).toEqual([]);
  expect(busy.processes("shop")).toHaveLength(6);

  await Promise.all(busy.nodes.map((node) => node.restart()));
  await busy.manager();
  expect(await writes.lost()).toEqual([]);
  expect(writes.count).toBeGreaterThanOrEqual(20);
  expect(places(busy, await busy.settled("shop", 6))).toEqual(placed);
  expect(await busy.put(busy.node(2), "shop", sleepers(7))).toMatchObject({ status: 200 });
  await busy.settled("shop", 7);
});

test("when the manager is paused for eight seconds, another node takes over, and the old manager returns without harm", async () => {
  const busy = await busyCluster();
  const frozen = await busy.manager();
  const others = busy.nodes.filter((node) => node !== frozen);
  const { term } = await frozen.get<LocalView>("/debug/raft");
  frozen.signal("SIGSTOP");
  const thawAtMs = performance.now() + 8_000;
  const [first, second] = others;
  const one = present(first, "three nodes");
  const two = present(second, "three nodes");
  const next = await vi.waitFor(async () => {
    const views = await Promise.all(others.map((node) => node.get<LocalView>("/debug/raft")));
    const [id, same] = views.map(({ manager }) => manager);
    expect(id).toBe(same);
    return present(
      others.find((node) => node.id === id),
      "one of the others manages",
    );
  }, patient);
  expect((await next.get<LocalView>("/debug/raft")).term).toBeGreaterThan(term);
  expect(await busy.put(one, "during-1", sleepers(0))).toMatchObject({ status: 200 });
  expect(await busy.put(two, "during-2", sleepers(0))).toMatchObject({ status: 200 });
  // This request is sent while the node is paused, so its answer comes after the pause.
  const early = busy.put(frozen, "at-thaw", sleepers(0), 20_000);

  await vi.waitFor(() => {
    expect(performance.now()).toBeGreaterThan(thawAtMs);
  }, patient);
  frozen.signal("SIGCONT");
  // For a moment, the node still acts as the manager. Even then, its answers must be correct.
  const late = busy.put(frozen, "after-thaw", sleepers(0), 20_000);
  const read = await frozen.request("/v1/jobs/during-1", { timeoutMs: 20_000 });
  expect(read.status).toBe(200);
  expect((await early).status).toBe(200);
  expect((await late).status).toBe(200);

  const manager = await busy.manager();
  expect(manager).not.toBe(frozen);
  await busy.settled("shop", 6);
  await vi.waitFor(async () => {
    const views = await Promise.all(busy.nodes.map((node) => node.get<LocalView>("/debug/raft")));
    expect(views.filter(({ role }) => role === "leader")).toHaveLength(1);
    expect(new Set(views.map((view) => `${view.appliedIndex} ${view.stateHash}`)).size).toBe(1);
  }, patient);
  for (const node of busy.nodes) {
    for (const job of ["during-1", "during-2", "at-thaw", "after-thaw"])
      expect(await node.request(`/v1/jobs/${job}`)).toMatchObject({ status: 200 });
  }
});

test("a node returns to its cluster even if all nodes that it knew were replaced meanwhile", async () => {
  const small = await RealCluster.start({ nodes: 1, spare: 2 });
  onTestFinished(() => small.stop());
  const [founder, away, transferee] = [small.node(1), small.node(2), small.node(3)];
  const { token } = await founder.get<{ token: string }>("/v1/nodes/token");
  const join = ["join", founder.listen, "--token", token];
  away.spawn(...join, "--no-vote");
  await away.ready();
  await away.end("SIGKILL");
  transferee.spawn(...join);
  await transferee.ready();
  expect(await founder.orch("node", "leave")).toMatchObject({ code: 0 });
  expect(await founder.ended()).toBe(0);

  away.spawn("start", "--no-vote");
  await away.ready();
  expect(await small.manager()).toBe(transferee);
  const there = `deploy: {placement: {constraints: [node.name == ${away.name}]}, `;
  await small.put(away, "shop", sleepers(2).replace("deploy: {", there));
  const tasks = await small.settled("shop", 2);
  expect(new Set(tasks.map(({ node }) => node))).toEqual(new Set([away.id]));
  // The node must still know the new members after another restart.
  await away.end("SIGKILL");
  away.spawn("start", "--no-vote");
  // Measure from the first answer of the process, because a busy machine may need long to start it.
  await vi.waitFor(() => away.get("/debug/raft"), patient);
  const startedMs = performance.now();
  await away.ready();
  expect(performance.now() - startedMs).toBeLessThan(LOST_MS);
});
