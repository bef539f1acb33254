import { join } from "node:path";
import { expect, test } from "vitest";
import { backupText } from "../../node/features/streams/backup.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import type * as Backups from "../../state/snapshot/backup.ts";
import { serviceSpec, TestCluster } from "../fixtures/cluster.ts";
import { releaseFolder } from "../fixtures/releases.ts";
import { lastRelease, releaseOf } from "./recorded.ts";

test.for([releaseOf(lastRelease()).level, FEATURE_LEVEL])(
  "the CLI of the last release reads the backup of a cluster at level %i with a target and anonymous volumes",
  // A new machine installs the release first.
  { timeout: 400_000 },
  async (featureLevel) => {
    const cluster = new TestCluster(featureLevel);
    const { state } = cluster;
    cluster.apply({ kind: "cluster-init", clusterId: "c", joinSecret: "s", featureLevel });
    cluster.admit("a");
    cluster.put("shop", serviceSpec("db"));
    cluster.pass();
    cluster.report(cluster.task("shop", "db", 1), "running", { anonymous: ["/data"] });
    const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
    const target = { name: "far", repository: "/r", everyMs: null, keep };
    cluster.apply({ kind: "backup-target-put", target, sealed: "A".repeat(80) });
    cluster.apply({ kind: "backup-round", target: "far", isScheduled: false });
    expect([state.volumes.size, state.secrets.size, state.dataOperations.size]).toEqual([1, 1, 2]);

    const released: typeof Backups = await import(
      join(await releaseFolder(lastRelease()), "state/snapshot/backup.ts")
    );
    const reader = new released.BackupReader();
    const secrets = { salt: "s", rows: [...state.secrets.values()] };
    for await (const line of backupText(state.freeze(), { index: 1, orchVersion: "" }, secrets))
      reader.add(line);
    expect([...reader.finish().state.jobs.keys()]).toEqual(["shop"]);
  },
);
