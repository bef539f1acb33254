import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { nodeFacts, idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { backupLines, BackupReader } from "./backup.ts";
import { SnapshotError } from "../collections/snapshot-error.ts";
import { FEATURE_LEVEL } from "../feature-level.ts";

const ABOUT = { index: 7, time: "2026-01-31T12:00:00.000Z", orchVersion: "0.1.0" };

function busy(): TestCluster {
  const cluster = new TestCluster();
  cluster.apply({
    kind: "cluster-init",
    clusterId: "c1",
    joinSecret: "hush-hush",
    featureLevel: FEATURE_LEVEL,
  });
  cluster.apply({ kind: "node-admit", joinSecret: "", node: idOf("a"), facts: nodeFacts("a") });
  cluster.put("shop", serviceSpec("web", { replicas: 3 }));
  cluster.apply({ kind: "config-put", name: "app", data: "YT0x", ifVersion: null });
  cluster.settle();
  return cluster;
}

function whole(cluster: TestCluster): string[] {
  const lines = [...backupLines(cluster.state.freeze(), ABOUT, null)];
  const sha256 = createHash("sha256").update("x").digest("hex");
  return [...lines, JSON.stringify({ lines: lines.length, sha256 })];
}

function read(lines: readonly string[]): ReturnType<BackupReader["finish"]> {
  const reader = new BackupReader();
  for (const line of lines) reader.add(line);
  return reader.finish();
}

describe("a backup", () => {
  // Never write this file again. It stands for the backups that users already have.
  it("of an earlier version can be restored", () => {
    const file = new URL("../../test/fixtures/first-backup.jsonl", import.meta.url);
    const { state } = read(readFileSync(file, "utf8").trimEnd().split("\n"));
    const cluster = new TestCluster();
    const volumes = [...state.volumes.values()];
    cluster.admit("b", "a");
    for (const job of state.jobs.values()) cluster.apply({ kind: "job-restore", ...job, volumes });
    cluster.settle();
    expect(cluster.live("shop")).toMatchObject([{ node: idOf("a"), usedVolumes: ["shop_data"] }]);
    expect(cluster.state.serviceRecord("shop", "db")).toBeDefined();
  });

  it("contains the state, and which cluster and time it is from", () => {
    const cluster = busy();
    const { head, state } = read(whole(cluster));
    expect(head).toEqual({ orchBackup: 1, clusterId: "c1", ...ABOUT, secretsSalt: null });
    expect([...state.jobs.values()]).toEqual([...cluster.state.jobs.values()]);
    expect([...state.configs.values()]).toEqual([...cluster.state.configs.values()]);
    expect([...state.tasks.values()]).toEqual([...cluster.state.tasks.values()]);
  });

  it("contains neither the join secret nor the outcomes of commands", () => {
    const cluster = busy();
    const put = { kind: "config-put", name: "x", data: "", ifVersion: null } as const;
    cluster.state.apply(cluster.state.lastIndex + 1, {
      command: put,
      timeMs: 1,
      key: "my-key",
      since: 0,
    });
    const text = whole(cluster).join("\n");
    expect(text).not.toContain("hush-hush");
    expect(text).not.toContain("my-key");
    // Only the backup lacks the secret and the outcome. The state still has them.
    expect(cluster.state.joinSecret).toBe("hush-hush");
    expect(cluster.state.cachedOutcome("my-key", put)).toMatchObject({ kind: "done" });
  });

  it("has no connection key", () => {
    const cluster = busy();
    cluster.apply({ kind: "member-secret-renew" });
    expect(cluster.state.renewal?.memberSecret).toBe("renewed-member-secret");
    expect(whole(cluster).join("\n")).not.toContain("renewed-member-secret");
  });

  it("returns its last line to the caller, who compares the hash", () => {
    const reader = new BackupReader();
    const ends = whole(busy()).map((line) => reader.add(line));
    expect(ends.slice(0, -1).every((end) => end === null)).toBe(true);
    expect(ends.at(-1)).toMatchObject({ lines: ends.length - 1 });
  });

  it.each<[string, (lines: readonly string[]) => readonly string[], string]>([
    ["an empty text", () => [], "cut off after"],
    ["a backup without its last line", (lines) => lines.slice(0, -1), "cut off after"],
    ["a backup with a missing line", (lines) => lines.toSpliced(2, 1), ""],
    ["a backup with a repeated line", (lines) => lines.toSpliced(2, 0, lines[2] ?? ""), ""],
    ["a backup with data after its last line", (lines) => [...lines, "{}"], "there is data after"],
    ["any other text", () => ["hello"], "not JSON"],
    ["a snapshot without a head", (lines) => lines.slice(1), "this is not a backup"],
    [
      "a backup from a newer version of orch",
      (lines) => lines.with(0, '{"orchBackup":2}'),
      "format 2",
    ],
  ])("%s is refused", (_, change, message) => {
    const changed = change(whole(busy()));
    expect(() => read(changed)).toThrow(SnapshotError);
    expect(() => read(changed)).toThrow(message);
  });
});
