import { createHash } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { ClusterView } from "../../contract/cluster.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { taskProcesses } from "../fixtures/orch-process.ts";
import type { RealNode } from "../fixtures/real-cluster.ts";
import { installedRelease } from "../fixtures/releases.ts";
import { releaseOf } from "./recorded.ts";
import { processCluster } from "./released-cluster.ts";

/** One task for each node, so that no node's absence replaces a task. */
const SHOP = JSON.stringify({
  name: "shop",
  services: Object.fromEntries(
    ["n1", "n2", "n3", "n4"].map((node) => [
      node,
      {
        command: ["sleep", "3600"],
        stop_grace_period: "1s",
        deploy: { placement: { constraints: [`node.hostname == ${node}`] } },
      },
    ]),
  ),
});

/** Each stored file with a hash of its content. The note on a missing manager is no stored data. */
function filesOf({ dataDir }: RealNode): readonly string[] {
  return globSync("**", { cwd: dataDir, withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name !== "no-manager.json")
    .map(({ parentPath, name }) => join(parentPath, name))
    .map((path) => `${path} ${createHash("sha256").update(readFileSync(path)).digest("hex")}`)
    .toSorted();
}

/** The drill of a release that shares no cluster with this build. */
export function testFullStop(commit: string): void {
  test(`a cluster of ${commit} upgrades with all nodes stopped`, { timeout: 600_000 }, async () => {
    const cluster = await processCluster(await installedRelease(commit), 3);
    onTestFinished(() => cluster.remove());
    await cluster.voting(3);
    const [one, two, three] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    const four = await cluster.add(releaseOf(commit).level >= 3 ? "--worker" : "--no-vote");
    await cluster.orch(["run", "-"], SHOP);
    const ids = new Set((await one.get<NodeView[]>("/v1/nodes")).map(({ id }) => id));
    const processes = taskProcesses(ids);
    expect(processes).toHaveLength(4);
    expect(await one.orch("cluster", "upgrade")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("All nodes must stop together"),
    });

    // A voter and a node without a log get the new version too early. They wait, and can go back.
    const early = [two, four];
    await cluster.end("SIGTERM", early);
    const stored = early.map(filesOf);
    for (const node of early) node.spawn("start");
    // Nodes of format 1 have another handshake, so a new node takes them for absent.
    const reason = releaseOf(commit).format > 1 ? "An older orch still runs on" : "It waits for";
    for (const node of early) {
      await expect.poll(() => node.logEnd(), { timeout: 60_000 }).toContain(reason);
      expect((await node.orch("ps")).stderr).toContain(reason);
    }
    await cluster.orch(["config", "set", "meanwhile", "-"], "written without them");
    for (const node of early) await node.end("SIGKILL");
    expect(early.map(filesOf)).toEqual(stored);
    for (const node of early) await cluster.start(node);

    // One voter stays away, and the others do not wait for it.
    await cluster.end("SIGKILL");
    await Promise.all([one, two, four].map((node) => node.restart()));
    const { log } = await two.get<ClusterView>("/v1/cluster");
    expect(log.featureLevel).toBe(FEATURE_LEVEL);
    expect((await two.orch("config", "get", "meanwhile")).stdout).toBe("written without them");
    await three.restart();
    const voters = () =>
      Promise.all([one, two, three].map((node) => node.get<LocalView>("/debug/raft")));
    await expect
      .poll(async () => new Set((await voters()).map(({ stateHash }) => stateHash)).size)
      .toBe(1);
    await expect.poll(async () => (await three.orch("status")).code).toBe(0);
    expect(taskProcesses(ids)).toEqual(processes);
    expect(await three.orch("restart", "shop")).toMatchObject({ code: 0 });
  });
}
