import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { installedRelease } from "../fixtures/releases.ts";
import { testGoingBack } from "./drill-going-back.ts";
import { lastRelease } from "./recorded.ts";
import { CHECKOUT } from "../needs/checkout.ts";
import { processCluster, type ReleasedCluster, withProcessCluster } from "./released-cluster.ts";
import { recordedSurface } from "./surface-list.ts";
import { type Tour, tour } from "./surface-tour.ts";

/* The commands of a release and of this build, against each other's nodes. */

const TOUR_MS = 600_000;

function commandsOf(commit: string): readonly string[] {
  return recordedSurface(commit).subjects("command");
}

/** One cluster of the release serves this build's commands, and is then upgraded. */
export function describeOldNodes(commit: string): void {
  describe(`the nodes of ${commit}`, { timeout: TOUR_MS }, () => {
    let release: string;
    let cluster: ReleasedCluster;
    beforeAll(async () => {
      release = await installedRelease(commit);
      cluster = await processCluster(release, 3);
    }, TOUR_MS);
    afterAll(() => cluster?.remove());

    testDeployments(commit, "nodes", () => cluster);

    test("make a backup that their CLI restores to this build's nodes", async () => {
      const commands = ["run", "config set", "cluster backup", "config rm", "job rm"].map(
        (each) => `orch ${each}`,
      );
      const { backup } = await tour(cluster, { cliBuild: release, commands, json: false });
      expect(await restoreFailures(backup, release)).toEqual({});
    });

    test("work with this build's commands", async () => {
      const options = { cliBuild: CHECKOUT, commands: commandsOf(commit), json: false };
      expect((await tour(cluster, options)).failures).toEqual({});
    });

    testGoingBack(commit, () => cluster);
  });
}

/** One cluster of this build serves the release's commands. */
export function describeOldCli(commit: string): void {
  describe(`the CLI of ${commit}`, { timeout: TOUR_MS }, () => {
    let release: string;
    let cluster: ReleasedCluster;
    beforeAll(async () => {
      release = await installedRelease(commit);
      cluster = await processCluster(CHECKOUT, 3);
    }, TOUR_MS);
    afterAll(() => cluster?.remove());

    testDeployments(commit, "CLI", () => cluster);

    // The changelog says that only this build's CLI makes and restores backups after finalizing.
    test("works with this build's nodes, except for backups", async () => {
      const options = { cliBuild: release, commands: commandsOf(commit), json: false };
      const { failures, backup } = await tour(cluster, { ...options, backupBuild: CHECKOUT });
      expect(failures).toEqual({});
      expect(await restoreFailures(backup, CHECKOUT)).toEqual({});
    });
  });
}

export function testJsonFields(): void {
  test("--json prints the fields of the last release", { timeout: TOUR_MS }, async () => {
    const options = { cliBuild: CHECKOUT, commands: commandsOf(lastRelease()), json: true };
    const seen = await withProcessCluster(CHECKOUT, 3, (cluster) => tour(cluster, options));
    expect(seen.failures).toEqual({});
    expect(recordedSurface(lastRelease()).lostIn(seen.fields, ["json"])).toEqual([]);
  });
}

/** Restores the job `shop` to a new node, because a cluster skips what it has or has restored. */
async function restoreFailures(backup: string, cliBuild: string): Promise<Tour["failures"]> {
  // The second command fails unless the job is there.
  const commands = ["orch cluster restore", "orch stop"];
  const { failures } = await withProcessCluster(CHECKOUT, 1, (cluster) =>
    tour(cluster, { cliBuild, commands, json: false, backup }),
  );
  return failures;
}

function testDeployments(
  commit: string,
  older: "CLI" | "nodes",
  shared: () => ReleasedCluster,
): void {
  test("deployments end rightly", async () => {
    const [cluster, release] = [shared(), await installedRelease(commit)];
    const cliBuild = older === "CLI" ? release : CHECKOUT;
    const deploy = async (name: string, script: string): Promise<number | null> => {
      const web = { command: ["sh", "-c", script], stop_grace_period: "1s" };
      writeFileSync(
        join(cluster.folder, "compose.yaml"),
        JSON.stringify({ name, services: { web } }),
      );
      const words = ["run", "--env-file", "variables"];
      return (await cluster.run(cliBuild, words)).code;
    };
    const status = async (): Promise<unknown> => {
      const { code, stdout } = await cluster.run(CHECKOUT, ["status", "--quiet"]);
      return [code, ...(stdout.match(/^\S+/gm) ?? [])];
    };
    writeFileSync(join(cluster.folder, "variables"), "STAGE=live");
    expect([await deploy("site", "exec sleep 300"), await status()]).toEqual([0, [0]]);
    expect([await deploy("site", "exit 1"), await status()]).toEqual([
      1,
      [1, "update-rolled-back"],
    ]);
    expect([await deploy("site", "exec sleep 301"), await status()]).toEqual([0, [0]]);
    expect([await deploy("other", "exit 1"), await status()]).toEqual([1, [1, "keeps-failing"]]);
    // A released CLI checks the backup. It reads all that this CLI stores at the earlier level, and
    // leaves no file if the cluster has newer fields.
    await cluster.run(CHECKOUT, ["run", "--env-file", "variables", "--no-wait"]);
    const { code } = await cluster.run(release, ["cluster", "backup", "file"]);
    const hasFile = existsSync(join(cluster.folder, "file"));
    expect([code, hasFile]).toEqual(older === "nodes" ? [0, true] : [1, false]);
    await cluster.orch(["job", "rm", "site", "other", "--force"]);
  });
}
