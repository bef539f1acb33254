import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { afterAll, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { nodeId } from "../../state/ids.ts";
import { cutTo, metaAt } from "../../test/compliance/disk-data.ts";
import { copyFolder, faultAt, openAt } from "../../test/fixtures/disk-folders.ts";
import { filesUnder, openedFile } from "../../test/fixtures/opened-files.ts";
import { type Disk, type DiskWrite, NO_WRITE } from "../core/ports/disk.ts";
import { renewLog } from "./data-dir.ts";
import { SECTOR_BYTES } from "./frames.ts";
import { inspectFolder } from "./inspect.ts";
import { LOG_KEY_FILE } from "./layout.ts";

const CANARY = "canary-7f3a";
const DATA = new Uint8Array(Buffer.from(`${CANARY} `.repeat(400)));
const CHUNKS = [DATA, DATA.slice(1)];
const META = metaAt(15, 1);
const CUT = { ...NO_WRITE, compaction: cutTo(META, { index: 10, term: 1 }) };
const IDENTITY = { clusterId: "c", node: nodeId("n"), raftId: 1, peers: [], memberSecret: "" };

const scratch = mkdtempSync(join(tmpdir(), "orch-sealing-"));
afterAll(() => rmSync(scratch, { recursive: true, force: true }));
let folders = 0;

function newFolder(): string {
  return join(scratch, `node-${++folders}`);
}

function entry(index: number): DiskWrite {
  const entries = [{ term: 1, index, kind: "normal", data: DATA }] as const;
  return { ...NO_WRITE, hardState: { term: 1, vote: 1, commit: index }, entries };
}

async function using<T>(path: string, work: (disk: Disk) => Promise<T>): Promise<T> {
  const { disk } = await openAt(path);
  try {
    return await work(disk);
  } finally {
    await disk.close();
  }
}

/** A folder with the canary in its identity, in two segments and in a snapshot. */
async function folderAt(level: number): Promise<string> {
  const path = newFolder();
  await using(path, async (disk) => {
    await disk.write({ ...NO_WRITE, identity: { ...IDENTITY, joinSecret: CANARY } }, level);
    for (let index = 1; index <= 30; index++) await disk.write(entry(index), level);
    await disk.saveSnapshot(META, CHUNKS);
    await disk.write(CUT, level);
  });
  return path;
}

/** The subfolders in which a search finds the canary. */
function leaks(path: string, read: (file: string) => Buffer = readFileSync): readonly string[] {
  const files = filesUnder(path).filter((file) => read(file).includes(CANARY));
  return [...new Set(files.map((file) => relative(path, file).replace(/\/.*/, "")))].toSorted();
}

test("a folder of the last release's level stays plain, so that the release can read it", async () => {
  expect(leaks(await folderAt(4))).toEqual(["log", "snapshots"]);
});

test("a sealed folder has the content and the checksum of a plain one", async () => {
  const [plain, sealed] = [await folderAt(4), await folderAt(5)];
  expect(leaks(sealed)).toEqual([]);
  expect(leaks(sealed, openedFile)).toEqual(["log", "snapshots"]);
  expect(await inspectFolder(sealed)).toEqual(await inspectFolder(plain));
  const [one, other] = [plain, sealed].map((path) =>
    filesUnder(join(path, "snapshots")).map((file) => relative(path, file)),
  );
  expect(other).toEqual(one);
});

test("an empty write at the new level seals all that the folder has", async () => {
  const path = await folderAt(4);
  const before = await inspectFolder(path);
  await using(path, (disk) => disk.write(NO_WRITE, 5));
  expect(leaks(path)).toEqual([]);
  expect(await inspectFolder(path)).toEqual(before);
});

test("a kill while the folder is being sealed loses nothing, and the next write seals the rest", async () => {
  const path = await folderAt(4);
  const before = await inspectFolder(path);
  const killed: string[] = [];
  await using(path, async (disk) => {
    const state = { isDone: false };
    const done = disk.write(NO_WRITE, 5).finally(() => (state.isDone = true));
    const seen = new Set<string>();
    while (!state.isDone) {
      const names = filesUnder(path).join();
      if (!seen.has(names)) {
        const copy = newFolder();
        copyFolder(path, copy);
        killed.push(copy);
        seen.add(names);
      }
      await new Promise(setImmediate);
    }
    await done;
  });
  expect(killed.length).toBeGreaterThan(3);
  for (const each of killed) {
    await using(each, (disk) => disk.write(NO_WRITE, 5));
    expect(leaks(each)).toEqual([]);
    expect(await inspectFolder(each)).toEqual(before);
  }
});

test("a sealed folder stays sealed while its node does not know the level", async () => {
  const path = await folderAt(5);
  await using(path, (disk) => disk.write(entry(31)));
  expect(leaks(path)).toEqual([]);
});

test("a download that began before the key existed ends sealed", async () => {
  const found = await using(await folderAt(5), (disk) => disk.findSnapshot(META));
  const { sum } = present(found, "it was saved");
  const path = newFolder();
  await using(path, async (disk) => {
    const download = await disk.receiveSnapshot(META, sum);
    for (const chunk of CHUNKS) {
      await download.add(chunk);
      await disk.write(NO_WRITE, 5);
    }
    await download.finish(META, sum);
    const compaction = { meta: META, base: { index: 15, term: 1 }, dropLog: true };
    await disk.write({ ...NO_WRITE, compaction, hardState: { term: 1, vote: 0, commit: 15 } }, 5);
  });
  expect(leaks(path)).toEqual([]);
  expect((await inspectFolder(path)).chunks.map((chunk) => new Uint8Array(chunk))).toEqual(CHUNKS);
});

test.for([
  ["is missing", null, "log.key is missing"],
  ["is another one", "A".repeat(43), "log.key is not its key"],
  ["is cut off", "AAAA", "log.key does not hold a key"],
] as const)("a folder whose key %s is refused, and opens with it", async ([, text, message]) => {
  const path = await folderAt(5);
  const [before, file] = [await inspectFolder(path), join(path, LOG_KEY_FILE)];
  const key = readFileSync(file);
  if (text === null) rmSync(file);
  else writeFileSync(file, text);
  expect(await faultAt(path)).toMatchObject({
    code: "data-damaged",
    message: expect.stringContaining(message),
  });
  writeFileSync(file, key);
  expect(await inspectFolder(path)).toEqual(before);
});

test("a torn sealed record is dropped", async () => {
  const path = await folderAt(5);
  const before = await inspectFolder(path);
  await using(path, (disk) => disk.write(entry(31), 5));
  const used = filesUnder(join(path, "log")).filter((file) => readFileSync(file).some(Boolean));
  const file = present(used.toSorted().at(-1), "a segment has records");
  const bytes = readFileSync(file);
  const last = bytes.findLastIndex(Boolean);
  writeFileSync(file, bytes.fill(0, last - (last % SECTOR_BYTES)));
  expect(await inspectFolder(path)).toEqual(before);
});

test("a log that is set aside keeps its key, and the new log begins without one", async () => {
  const path = await folderAt(5);
  const before = await inspectFolder(path);
  expect(await inspectFolder(renewLog(path, "1.2.3"))).toEqual(before);
  await using(path, (disk) => disk.write(entry(1), 4));
  expect(leaks(path)).toEqual(["log"]);
});
