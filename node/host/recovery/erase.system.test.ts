import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { nodeId } from "../../../state/ids.ts";
import { NO_WRITE } from "../../core/ports/disk.ts";
import { newSecret } from "../../network/cluster-id.ts";
import { openDataDir } from "../../storage/data-dir.ts";
import { lastIdentity, openDisk } from "../../storage/disk.ts";
import { eraseCluster } from "./erase.ts";

const SECRET = newSecret();

test.each([
  ["a full member", { joinSecret: SECRET, memberSecret: SECRET }],
  ["a worker", { joinSecret: "", memberSecret: "", memberKey: SECRET }],
])(
  "%s that has left keeps its own key and its role, but nothing of the cluster",
  async (_, held) => {
    const path = mkdtempSync(join(tmpdir(), "orch-erase-"));
    onTestFinished(() => rmSync(path, { recursive: true }));
    const folder = await openDataDir(path, "1.0.0");
    onTestFinished(() => folder.release());
    const { disk } = await openDisk(folder);
    const known = { clusterId: "c1", node: nodeId("n-1"), raftId: 1, peers: [] };
    await disk.write({ ...NO_WRITE, identity: { ...known, ...held } });
    await disk.close();
    for (const name of ["old-log-1", "snapshots"]) mkdirSync(join(path, name), { recursive: true });
    for (const name of ["identity.key", "sealing.key", "old-log-1/sealing.key", "snapshots/old"])
      writeFileSync(join(path, name), "key");
    await eraseCluster(path, "1.0.0");
    const names = readdirSync(path, { recursive: true, encoding: "utf8" });
    expect(names.filter((name) => /identity|sealing|old/.test(name))).toEqual(["identity.key"]);
    const identity = lastIdentity(path);
    expect(identity).toMatchObject(known);
    expect(Object.keys(identity ?? {})).toEqual(Object.keys({ ...known, ...held }));
    expect(JSON.stringify(identity)).not.toContain(SECRET);
  },
);

test("an erasure that ends after it has moved the log aside leaves no key", async () => {
  const path = mkdtempSync(join(tmpdir(), "orch-erase-"));
  onTestFinished(() => rmSync(path, { recursive: true }));
  const folder = await openDataDir(path, "1.0.0");
  onTestFinished(() => folder.release());
  mkdirSync(join(path, "old-log-1"));
  for (const name of ["sealing.key", "log.key", "old-log-1/sealing.key"])
    writeFileSync(join(path, name), "key");
  // The new log cannot be completed, because a folder is in the place of this file.
  rmSync(join(path, "format.json"));
  mkdirSync(join(path, "format.json"));
  await expect(eraseCluster(path, "1.0.0")).rejects.toThrow("cannot create the log");
  const names = readdirSync(path, { recursive: true, encoding: "utf8" });
  expect(names.filter((name) => name.endsWith(".key"))).toEqual([]);
});
