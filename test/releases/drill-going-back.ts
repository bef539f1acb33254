import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect, test } from "vitest";
import { DATA_FORMAT } from "../../lib/data-format.ts";
import type { RealNode } from "../fixtures/real-cluster.ts";
import { installedRelease } from "../fixtures/releases.ts";
import type { ReleasedCluster } from "./released-cluster.ts";

/** Its assignments fill more than 64 KiB, so the worker's log gets changes of its checkpoint. */
const LARGE = JSON.stringify({
  name: "large",
  services: {
    work: {
      command: ["true"],
      environment: { FILLER: "x".repeat(20_000) },
      deploy: { mode: "replicated-job", replicas: 12 },
    },
  },
});

/** Upgrades a cluster of the release, whose only member is its first node. */
export function testGoingBack(commit: string, shared: () => ReleasedCluster): void {
  test("the release opens a folder until finalize, then refuses it", async () => {
    const [cluster, build] = [shared(), await installedRelease(commit)];
    const released = (words: string, { dataDir }: RealNode): string =>
      spawnSync(join(build, "bin/orch"), [...words.split(" "), "--data-dir", dataDir], {
        env: { ...process.env, ORCH_NO_OVERLAY: "true", ORCH_NO_DISCOVERY: "true" },
        encoding: "utf8",
        timeout: 60_000,
      }).stderr;
    const voter = cluster.node(1);
    const worker = await cluster.add("--no-vote");
    const nodes = [voter, worker];
    const restart = () => Promise.all(nodes.map((node) => node.restart()));
    const end = () => Promise.all(nodes.map((node) => node.end("SIGKILL")));
    await cluster.end("SIGTERM");
    await restart();
    await end();
    // This command reads the whole log, and changes nothing in a healthy folder.
    for (const node of nodes) expect(released("node rejoin", node)).toContain("is healthy");

    await restart();
    await expect.poll(() => voter.orch("cluster", "finalize")).toMatchObject({ code: 0 });
    await cluster.orch(["run", "--no-wait", "-"], LARGE);
    await expect
      .poll(() => voter.get("/v1/tasks?job=large&all=true"))
      .toMatchObject(Array.from({ length: 12 }, () => ({ state: "complete" })));
    await end();
    for (const node of nodes)
      for (const words of ["node rejoin", "node start"])
        expect(released(words, node)).toMatch(
          new RegExp(`has format ${DATA_FORMAT}, made by orch[^]*Use the newer orch`, "u"),
        );

    await restart();
    expect(await worker.get("/v1/tasks?job=large&all=true")).toHaveLength(12);
  });
}
