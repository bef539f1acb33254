import { expect, onTestFinished, test } from "vitest";
import { installedRelease } from "../fixtures/releases.ts";
import { testFullStop } from "../releases/drill-full-stop.ts";
import { processCluster, type ReleasedCluster } from "../releases/released-cluster.ts";

// Covers: node/host/upgrade/ node/core/full-stop node/storage/ state/replay-rules

testFullStop("7ce84b8");

const LONG = { timeout: 600_000 };

/** The only voter n1, the standby n2 and the worker n3. */
async function oldCluster(): Promise<ReleasedCluster> {
  const cluster = await processCluster(await installedRelease("7ce84b8"), 2);
  onTestFinished(() => cluster.remove());
  await cluster.add("--worker");
  return cluster;
}

test.for([
  ["the worker", 3],
  ["the only voter", 1],
] as const)("after 0.4.0 was finalized, %s can upgrade first", LONG, async ([, first]) => {
  const [cluster, between] = [await oldCluster(), await installedRelease("7169a39")];
  await cluster.end("SIGTERM");
  await Promise.all(cluster.nodes.map((node) => cluster.start(node, ["start"], between)));
  await expect.poll(() => cluster.run(between, ["cluster", "finalize"])).toMatchObject({ code: 0 });
  // An idle node has not written since, so its folder still has the earlier format.
  await cluster.end("SIGKILL", [cluster.node(first)]);
  await cluster.node(first).restart();
  await expect
    .poll(() => cluster.node(1).get("/v1/cluster"))
    .toMatchObject({ nodesReady: 3, log: { featureLevel: 4 } });
});

test("a node that has left says so, and does not wait for an upgrade", LONG, async () => {
  const cluster = await oldCluster();
  const left = cluster.node(2);
  await cluster.orch(["node", "leave", "n2"]);
  await expect.poll(() => left.logEnd()).toContain("has left its cluster");
  await cluster.end("SIGTERM");
  left.spawn("start");
  expect(await left.ended()).not.toBe(0);
  expect(left.logEnd()).toMatch(/Error: .*\nHint: .*orch node rejoin/);
});
