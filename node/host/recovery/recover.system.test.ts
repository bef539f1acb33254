import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { nodeFacts } from "../../../test/fixtures/cluster.ts";
import { orch } from "../../../test/fixtures/orch-process.ts";
import { bootstrap } from "../../core/bootstrap.ts";
import { EMPTY_DISK } from "../../core/ports/disk.ts";
import { newClusterId, newSecret } from "../../network/cluster-id.ts";
import { loadIdentityKey, nodeIdOf } from "../../network/libp2p/identity.ts";
import { openDataDir } from "../../storage/data-dir.ts";
import { openDisk } from "../../storage/disk.ts";
import { KEY_FILE } from "../../storage/layout.ts";

let folder = "";

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "orch-r-"));
});

afterEach(() => rmSync(folder, { recursive: true, force: true }));

/** Creates a data folder as `orch node init` leaves it. `term` replaces the node's term. */
async function found(dataDir: string, term?: number): Promise<void> {
  const opened = await openDataDir(dataDir, "0.1.0");
  const { disk } = await openDisk(opened);
  const self = nodeIdOf(await loadIdentityKey(join(dataDir, KEY_FILE)));
  const secrets = { clusterId: newClusterId(), joinSecret: newSecret(), memberSecret: newSecret() };
  const facts = { ...nodeFacts("n1"), addresses: ["/ip4/10.0.0.1/tcp/7411"] };
  const write = bootstrap(secrets, self, facts, 1);
  const hardState = write.hardState ?? EMPTY_DISK.hardState;
  await disk.write({ ...write, hardState: { ...hardState, term: term ?? hardState.term } });
  await disk.close();
  opened.release();
}

test("recover prints the port to join at, and changes nothing if it is repeated before the node runs", async () => {
  const dataDir = join(folder, "n1");
  await found(dataDir);
  const recover = ["cluster", "recover", "--data-dir", dataDir, "--yes"];
  const done = await orch(recover);
  expect(done).toMatchObject({ code: 0, stderr: "" });
  const steps = /This is cluster [\s\S]+$/.exec(done.stdout)?.[0] ?? "";
  expect(steps).toMatch(/: +orch node join 10\.0\.0\.1:7411\n +join token: +orch1-\S+\n/);
  expect(done.stdout).toContain("Survivor:");
  const again = await orch(recover);
  expect(again).toMatchObject({ code: 0, stderr: "" });
  expect(again.stdout).toBe(
    `${dataDir} was already recovered, and its node has not run since. Nothing was changed.\n${steps}`,
  );
});

test("recover replaces the highest possible term, after which nobody could be elected", async () => {
  const dataDir = join(folder, "n1");
  await found(dataDir, Number.MAX_SAFE_INTEGER);
  const done = await orch(["cluster", "recover", "--data-dir", dataDir, "--yes"]);
  expect(done).toMatchObject({ code: 0, stderr: "" });
  const opened = await openDataDir(dataDir, "0.1.0");
  const { disk, image } = await openDisk(opened);
  await disk.close();
  opened.release();
  expect(image.hardState.term).toBe(image.entries.at(-1)?.term);
  expect(image.hardState.term).toBeLessThan(10);
});
