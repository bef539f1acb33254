import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { Pool } from "undici";
import { present } from "../../lib/assert.ts";
import type { ConfigContentView, LocalView, NodeView } from "../../node/core/views/types.ts";
import { LOG_BOUNDS } from "../../node/core/timing.ts";
import { ownHost } from "../fixtures/loopback.ts";
import { patient, RealCluster, type RealNode, sleepers } from "../fixtures/real-cluster.ts";

/** Nodes restart: at other addresses, after the log was compacted, and all at once. */

let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 3 });
});

afterAll(async () => {
  await cluster.stop();
});

/** Kills all nodes at once, and gives each of them another address and port of this machine. */
async function moveAll(nodes: readonly RealNode[], port: number): Promise<string[]> {
  await Promise.all(nodes.map((node) => node.end("SIGKILL")));
  return nodes.map((node) => {
    const listen = `${ownHost()}:${port}`;
    node.moveTo(listen);
    return listen;
  });
}

test("nodes that all restart at new addresses find each other, and no acknowledged write is lost", async () => {
  const { nodes } = cluster;
  const before = await cluster.manager();
  expect((await cluster.put(before, "kept", sleepers(2))).status).toBe(200);
  const indexBefore = (await before.get<LocalView>("/debug/raft")).commitIndex;
  for (const port of [7410, 7420]) {
    const listens = await moveAll(nodes, port);
    await Promise.all(nodes.map((node) => node.restart()));
    const manager = await cluster.manager();
    await cluster.settled("kept", 2);
    const view = await manager.get<LocalView>("/debug/raft");
    expect(view.commitIndex).toBeGreaterThanOrEqual(indexBefore);
    // The members' records have the new addresses, so that no node has to search.
    await vi.waitFor(async () => {
      const records = await manager.get<NodeView[]>("/v1/nodes");
      const now = records.map(({ name, addresses }) => `${name} ${addresses.join()}`).toSorted();
      expect(now).toEqual(listens.map((at, n) => `n${n + 1} /ip4/${at.replace(":", "/tcp/")}`));
    }, patient);
  }
  expect((await cluster.put(await cluster.manager(), "new", sleepers(1))).status).toBe(200);
});

/** Writes `count` versions of configs through this node, many at a time. */
async function write(node: RealNode, count: number): Promise<void> {
  const pool = new Pool("http://localhost", { connections: 32, socketPath: node.socketPath });
  let left = count;
  const client = async (name: string): Promise<void> => {
    while (left > 0) {
      left -= 1;
      const { statusCode, body } = await pool.request({
        method: "PUT",
        path: `/v1/configs/${name}`,
        headers: { "content-type": "application/octet-stream" },
        body: `${left}`,
      });
      const text = await body.text();
      if (statusCode !== 200) throw new Error(`${statusCode}: ${text}`);
    }
  };
  await Promise.all(Array.from({ length: 32 }, (_, i) => client(`c${i}`)));
  await pool.destroy();
}

async function alike(nodes: readonly RealNode[]): Promise<LocalView[]> {
  return vi.waitFor(async () => {
    const views = await Promise.all(nodes.map((node) => node.get<LocalView>("/debug/raft")));
    expect(new Set(views.map(({ appliedIndex }) => appliedIndex)).size).toBe(1);
    expect(new Set(views.map(({ stateHash }) => stateHash)).size).toBe(1);
    return views;
  }, patient);
}

test("a voter that was away starts from a snapshot, and so do all nodes after a power failure", async () => {
  const { nodes } = cluster;
  const manager = await cluster.manager();
  const away = present(
    nodes.find((node) => node !== manager),
    "three nodes run",
  );
  await away.end("SIGKILL");
  await write(manager, LOG_BOUNDS.snapshotEntries + 500);
  const { log, lastIndex } = await vi.waitFor(async () => {
    const view = await manager.get<LocalView>("/debug/raft");
    expect(view.log.snapshotIndex).toBeGreaterThanOrEqual(LOG_BOUNDS.snapshotEntries);
    return view;
  }, patient);
  expect(log.baseIndex).toBe(log.snapshotIndex - LOG_BOUNDS.keepEntries);
  expect(log.entries).toBe(lastIndex - log.baseIndex);

  await away.restart();
  const caughtUp = present((await alike([manager, away]))[1], "two views");
  expect(caughtUp.log).toMatchObject({ snapshotIndex: log.snapshotIndex });
  expect(await away.metrics()).toMatchObject({ orch_snapshots_fetched_total: 1 });

  for (const node of nodes) await node.end("SIGKILL");
  for (const node of nodes) node.spawn("start");
  for (const node of nodes) await node.ready();
  await alike(nodes);
  await write(away, 50);
  const config = await manager.get<ConfigContentView>("/v1/configs/c0");
  expect(config.version).toBeGreaterThan(LOG_BOUNDS.snapshotEntries / 64);
  await alike(nodes);
}, 120_000);
