import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { RealCluster, type RealNode } from "../fixtures/real-cluster.ts";

async function tokenOf(node: RealNode): Promise<string> {
  return (await node.orch("node", "token")).stdout.trim();
}

test("a node that leaves deletes its keys, and the last one cannot leave", async () => {
  const flags = ["--driver", "process", "--no-discovery"];
  const cluster = await RealCluster.start({ nodes: 1, spare: 1, flags, isEphemeral: false });
  onTestFinished(() => cluster.stop());
  const [first, second] = [cluster.node(1), cluster.node(2)];
  second.spawn("join", first.listen, "--token", await tokenOf(first));
  await second.ready();
  const hasKey = (): boolean[] =>
    [first, second].map(({ dataDir }) => existsSync(join(dataDir, "sealing.key")));
  expect(await first.orch("node", "leave")).toMatchObject({ code: 0 });
  expect(await first.ended()).toBe(0);
  expect(await second.orch("node", "leave")).toMatchObject({ code: 1 });
  expect(hasKey()).toEqual([false, true]);

  const tokenless = await first.orch("node", "rejoin", "--data-dir", first.dataDir);
  expect(tokenless.stderr).toContain("needs the cluster's token");
  first.spawn("rejoin", "--token", await tokenOf(second));
  await first.ready();
  await expect.poll(hasKey, { timeout: 60_000 }).toEqual([true, true]);
  expect(readdirSync(first.dataDir).filter((name) => name.startsWith("old-log"))).toEqual([]);
}, 120_000);
