import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { DATA_FORMAT } from "../../lib/data-format.ts";
import type { RealNode } from "../fixtures/real-cluster.ts";
import { installedRelease } from "../fixtures/releases.ts";
import { recorded, releases } from "../releases/recorded.ts";
import { ReleasedCluster } from "../releases/released-cluster.ts";

const LONG = { timeout: 400_000 };

/** Its assignments fill more than 64 KiB, so the worker's log gets segments of format 2. */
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

const RELEASES = releases().filter((commit) => recorded(commit).format > 1);

test.for(RELEASES)("%s opens a folder until finalize, then refuses it", LONG, async (commit) => {
  const build = await installedRelease(commit);
  const cluster = new ReleasedCluster(build, { ORCH_DRIVER: "process" });
  onTestFinished(() => cluster.remove());
  const released = (words: string, { dataDir }: RealNode): string =>
    spawnSync(join(build, "bin/orch"), [...words.split(" "), "--data-dir", dataDir], {
      env: { ...process.env, ORCH_NO_OVERLAY: "true", ORCH_NO_DISCOVERY: "true" },
      encoding: "utf8",
      timeout: 60_000,
    }).stderr;
  const voter = await cluster.add();
  const worker = await cluster.add("--no-vote");
  const restart = () => Promise.all(cluster.nodes.map((node) => node.restart()));
  const end = () => Promise.all(cluster.nodes.map((node) => node.end("SIGKILL")));
  await cluster.end("SIGTERM");
  await restart();
  await end();
  // This command reads the whole log, and changes nothing in a healthy folder.
  for (const node of cluster.nodes) expect(released("node rejoin", node)).toContain("is healthy");

  await restart();
  await expect.poll(() => voter.orch("cluster", "finalize")).toMatchObject({ code: 0 });
  await cluster.orch(["run", "--no-wait", "-"], LARGE);
  await expect
    .poll(() => voter.get("/v1/tasks?all=true"))
    .toMatchObject(Array.from({ length: 12 }, () => ({ state: "complete" })));
  await end();
  for (const node of [voter, worker])
    for (const words of ["node rejoin", "node start"])
      expect(released(words, node)).toMatch(
        new RegExp(`has format ${DATA_FORMAT}, made by orch[^]*Use the newer orch`, "u"),
      );

  await restart();
  expect(await worker.get("/v1/tasks?all=true")).toHaveLength(12);
});
