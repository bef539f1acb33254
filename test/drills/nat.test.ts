import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { Nat, type NatPlace } from "../fixtures/nat.ts";
import { NodeProcess } from "../fixtures/node-process.ts";
import { type OrchFinished, killTasks, orch } from "../fixtures/orch-process.ts";

// Covers: node/network/libp2p/ node/network/libp2p/discovery/ node/network/libp2p/bulk/
// Covers: node/core/failure-detector/ consensus/autopilot/

/**
 * Nodes behind NAT can connect to others, but nobody can connect to them, and they can't reach each
 * other.
 */

const READY_MS = 60_000;
/**
 * How long the cluster may need to choose its voters. A node counts as undialable only after three
 * failed attempts to dial it. A new manager waits before it replaces voters, and there is half a
 * minute between two replacements.
 */
const SETTLED_MS = 110_000;
const patient = { timeout: 60_000, interval: 100 } as const;

function planned(folder: string, { host, namespace }: NatPlace, name: string): NodeProcess {
  return new NodeProcess({
    name,
    folder,
    listen: `${host}:7400`,
    api: "127.0.0.1:7401",
    publish: host,
    flags: [],
    namespace,
    docker: null,
  });
}

function orchAt(node: NodeProcess, ...words: readonly string[]): Promise<OrchFinished> {
  return orch(words, { ORCH_HOST: `unix://${join(node.dataDir, "orch.sock")}` });
}

/** Runs `orch logs` for a task on the given node, and returns the output. */
async function logs(at: NodeProcess, task: TaskView | undefined): Promise<string> {
  const { code, stdout, stderr } = await orchAt(at, "logs", present(task, "it has a task").slot);
  return code === 0 ? stdout : `exit ${code}: ${stderr}`;
}

async function managerSeenBy(node: NodeProcess): Promise<string> {
  const views = await node.get<NodeView[]>("/v1/nodes");
  return views.find(({ manager }) => manager)?.name ?? "nobody";
}

describe("two nodes behind different NATs", () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-nat-"));
  let nat: Nat | null = null;
  let nodes: readonly NodeProcess[] = [];

  /** The n-th node that all others can reach. The first one is `open(1)`. */
  const open = (n: number): NodeProcess => present(nodes[n - 1], "three nodes can be reached");
  const hidden = (n: number): NodeProcess => present(nodes[n + 2], "two are behind NAT");

  beforeAll(async () => {
    nat = new Nat({ open: 3, hidden: 2 });
    nodes = [
      ...nat.open.map((place, at) => planned(folder, place, `open${at + 1}`)),
      ...nat.hidden.map((place, at) => planned(folder, place, `hidden${at + 1}`)),
    ];
    const founder = open(1);
    founder.start("init");
    await founder.ready(READY_MS);
    const { token } = await founder.get<{ token: string }>("/v1/nodes/token");
    // Start the nodes behind NAT first. The autopilot prefers older nodes, so it would choose these
    // as voters if other nodes could dial them.
    for (const group of [nodes.slice(3), nodes.slice(1, 3)]) {
      for (const node of group) node.start("join", founder.plan.listen, "--token", token);
      await Promise.all(group.map((node) => node.ready(READY_MS)));
    }
  });

  afterAll(() => {
    for (const node of nodes) node.destroy();
    killTasks(new Set(nodes.map(({ id }) => id).filter((id) => id !== "")));
    nat?.remove();
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  });

  async function put(job: string, says: string): Promise<void> {
    const compose = [
      "services:",
      "  web:",
      `    command: [sh, -c, 'echo ${says} on $$ORCH_NODE_NAME; exec sleep 3600']`,
      "    stop_grace_period: 2s",
      '    deploy: {replicas: 5, resources: {reservations: {cpus: "0.01", memory: 8m}}}',
      "",
    ].join("\n");
    const { status, text } = await open(1).ask({
      method: "PUT",
      path: `/v1/jobs/${job}`,
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ compose }),
      timeoutMs: 20_000,
    });
    if (status !== 200) throw new Error(`${status} ${text}`);
  }

  /**
   * Waits until each node has exactly one running task of the job. Returns the tasks by node id.
   */
  function spread(job: string, version: number): Promise<ReadonlyMap<string, TaskView>> {
    return vi.waitFor(async () => {
      const tasks = await open(2).get<TaskView[]>(`/v1/tasks?job=${job}`);
      const running = tasks.filter((task) => task.state === "running" && task.version === version);
      const byNode = new Map(running.map((task) => [task.node ?? "", task]));
      const said = tasks.map(
        ({ slot, nodeName, state, message }) => `${slot} ${nodeName} ${state} ${message}`,
      );
      if (byNode.size !== 5 || tasks.length !== 5) throw new Error(said.join("\n"));
      return byNode;
    }, patient);
  }

  test("do not stay manager, because the other one cannot reach it", async () => {
    await vi.waitFor(async () => {
      const { code, stderr } = await orchAt(open(1), "cluster", "transfer", "hidden1");
      if (code !== 0) throw new Error(stderr);
      expect(await managerSeenBy(open(2))).toBe("hidden1");
    }, patient);
    await vi.waitFor(
      async () => {
        expect(await managerSeenBy(open(2))).toMatch(/^open/);
        const views = await open(2).get<NodeView[]>("/v1/nodes");
        expect(views.map(({ status }) => status)).toEqual(Array(5).fill("ready"));
      },
      { timeout: SETTLED_MS, interval: 500 },
    );
  }, 180_000);

  test("run tasks, get updates, and are never suspected", async () => {
    await put("web", "first");
    const first = await spread("web", 1);
    for (const task of first.values()) expect(await logs(open(3), task)).toContain("first on");
    await put("web", "second");
    await spread("web", 2);
    // This is long enough for every observer to raise a suspicion.
    const endMs = performance.now() + 30_000;
    while (performance.now() < endMs) {
      const views = await open(2).get<NodeView[]>("/v1/nodes");
      const accused = views.map(({ name, status, suspectedBy }) => ({ name, status, suspectedBy }));
      expect(accused).toEqual(
        views.map(({ name }) => ({ name, status: "ready", suspectedBy: [] })),
      );
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  });

  test("do not vote if three other nodes can be dialled, even if they joined first", async () => {
    await vi.waitFor(
      async () => {
        const views = await open(1).get<NodeView[]>("/v1/nodes");
        const holders = views.filter(({ role }) => role !== "member");
        const names = holders.map(({ name, role }) => `${name} ${role}`).toSorted();
        expect(names).toEqual(["open1 voter", "open2 voter", "open3 voter"]);
        const said = views.filter((view) => view.undialable).map(({ name }) => name);
        expect(said.toSorted()).toEqual(["hidden1", "hidden2"]);
      },
      { timeout: SETTLED_MS, interval: 500 },
    );
  }, 180_000);

  test("show the output of their tasks on all nodes, also on each other", async () => {
    const tasks = await spread("web", 2);
    const one = tasks.get(hidden(1).id);
    for (const asked of nodes)
      expect.soft(await logs(asked, one), asked.name).toContain("second on hidden1");
  });

  test("run commands in their tasks, from all nodes", async () => {
    const { slot } = present((await spread("web", 2)).get(hidden(1).id), "it has a task");
    for (const asked of nodes) {
      const words = ["exec", slot, "sh", "-c", "cat; echo $ORCH_NODE_NAME; exit 3"];
      const host = { ORCH_HOST: `unix://${join(asked.dataDir, "orch.sock")}` };
      const done = await orch(words, host, "through ");
      expect.soft(done, asked.name).toEqual({ code: 3, stdout: "through hidden1\n", stderr: "" });
    }
  });

  test("open a session with each new manager", async () => {
    const before = await spread("web", 2);
    const all = await open(1).get<NodeView[]>("/v1/nodes");
    const { id } = present(
      all.find((view) => view.manager),
      "somebody manages",
    );
    const manager = present(
      nodes.find((node) => node.id === id),
      "it is one of these",
    );
    expect(manager.name).toMatch(/^open/);
    manager.signal("SIGKILL");
    const asked = present(
      nodes.find((node) => node !== manager),
      "others",
    );
    await vi.waitFor(async () => {
      const views = await asked.get<NodeView[]>("/v1/nodes");
      const down = views.filter(({ status }) => status !== "ready").map(({ name }) => name);
      expect(down).toEqual([manager.name]);
    }, patient);
    const tasks = await asked.get<TaskView[]>("/v1/tasks?job=web");
    for (const node of [hidden(1), hidden(2)]) {
      const kept = tasks.find((task) => task.id === before.get(node.id)?.id);
      expect(kept).toMatchObject({ state: "running", node: node.id });
    }
  });
});
