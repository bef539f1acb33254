import { expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { ClusterView } from "../../contract/cluster.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { RealNode } from "../fixtures/real-cluster.ts";
import { patient, RealCluster, sleepers } from "../fixtures/real-cluster.ts";

// Covers: node/host/recovery/ node/core/recover

async function jobsOf(node: RealNode): Promise<string[]> {
  return (await node.get<JobView[]>("/v1/jobs")).map(({ name }) => name);
}

test("recover: one survivor continues as a new cluster and keeps its tasks, and the old voters never mix with it", async () => {
  const made = await RealCluster.start({ nodes: 3, spare: 1 });
  onTestFinished(() => made.stop());
  await made.runAnew("shop", 6);
  // Choose a survivor that is not the manager, and kill the two other nodes. Their tasks keep
  // running.
  const manager = await made.manager();
  const survivor = present(
    made.running.find((node) => node !== manager),
    "three nodes run",
  );
  const lost = made.running.filter((node) => node !== survivor);
  await Promise.all(lost.map((node) => node.end("SIGKILL")));
  const before = await survivor.get<{ clusterId: string }>("/debug/raft");
  const status = await survivor.orch("cluster", "status");
  expect(status.code).toBe(75);
  expect(status.stdout).toContain("Quorum:    no (needs 2 of 3 voters)\n");
  expect(status.stdout).toContain(`${survivor.name} (this node)`);
  for (const node of lost) expect(status.stdout).toMatch(new RegExp(` ${node.name} at /\\S+, `));
  const read = await survivor.orch("ps", "--timeout", "1s");
  expect(read).toMatchObject({ code: 75, stdout: "" });
  expect(read.stderr).toContain("Error: No manager answered in time\n");
  const running = await survivor.orch(
    "cluster",
    "recover",
    "--data-dir",
    survivor.dataDir,
    "--yes",
  );
  expect(running).toMatchObject({ code: 1, stdout: "" });
  expect(running.stderr).toContain("is in use by process");

  const own = made.processes("shop").filter(({ node }) => node === survivor.id);
  expect(own).toHaveLength(2);
  await survivor.end("SIGKILL");
  const unasked = await survivor.orch("cluster", "recover", "--data-dir", survivor.dataDir);
  expect(unasked).toMatchObject({ code: 64 });
  expect(unasked.stderr).toContain("Add --yes");
  const done = await survivor.orch("cluster", "recover", "--data-dir", survivor.dataDir, "--yes");
  expect(done).toMatchObject({ code: 0, stderr: "" });
  expect(done.stdout).toContain(`Cluster:      ${before.clusterId}`);
  for (const node of lost)
    expect(done.stdout).toContain(`${node.name} (voter, 2 tasks) ${node.id}`);
  const token = present(/join token: +(\S+)/.exec(done.stdout)?.[1], "a token is printed");

  await survivor.restart();
  const view = await survivor.get<ClusterView>("/v1/cluster");
  expect(view).toMatchObject({ nodes: 1, manager: survivor.id, voters: [survivor.id] });
  expect(view.id).not.toBe(before.clusterId);
  const tasks = await vi.waitFor(async () => {
    const found = await survivor.get<TaskView[]>("/v1/tasks?job=shop");
    expect(found.map(({ state, node }) => [state, node])).toEqual(
      Array.from({ length: 6 }, () => ["running", survivor.id]),
    );
    return found;
  }, patient);
  // The survivor's own two tasks still have their processes. The four other tasks are new.
  const now = made.processes("shop").filter(({ node }) => node === survivor.id);
  expect(now).toHaveLength(6);
  for (const { task, pid } of own) {
    expect(now).toContainEqual(expect.objectContaining({ task, pid }));
    expect(tasks.find(({ id }) => id === task)).toMatchObject({ attempts: 1 });
  }

  // The two other nodes are a majority of the old cluster, so the old cluster continues. The old
  // and the new cluster must not see each other.
  await Promise.all(lost.map((node) => node.restart()));
  const [first] = lost;
  const old = present(first, "two were lost");
  await vi.waitFor(async () => {
    const nodes = await old.get<NodeView[]>("/v1/nodes");
    expect(nodes.find(({ id }) => id === survivor.id)?.status).toBe("down");
  }, patient);
  expect(await made.put(old, "old-only", sleepers(0))).toMatchObject({ status: 200 });
  expect(await made.put(survivor, "new-only", sleepers(0))).toMatchObject({ status: 200 });
  expect(await jobsOf(old)).toEqual(["old-only", "shop"]);
  expect(await jobsOf(survivor)).toEqual(["new-only", "shop"]);
  expect(await survivor.get<ClusterView>("/v1/cluster")).toMatchObject({ id: view.id, nodes: 1 });
  expect(await old.get<ClusterView>("/v1/cluster")).toMatchObject({ id: before.clusterId });

  // A new machine can join with the new token, but not with the old cluster's token.
  const spare = made.node(4);
  const { token: oldToken } = await old.get<{ token: string }>("/v1/nodes/token");
  spare.spawn("join", survivor.listen, "--token", oldToken);
  expect(await spare.ended()).toBe(77);
  spare.spawn("join", survivor.listen, "--token", token);
  await spare.ready();
  const nodes = await spare.get<NodeView[]>("/v1/nodes");
  expect(nodes.map(({ id }) => id).toSorted()).toEqual([survivor.id, spare.id].toSorted());
});
