import { spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statfsSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { setImmediate } from "node:timers/promises";
import { afterAll, afterEach, describe, expect, test } from "vitest";
import { faultOf } from "../../lib/errors.ts";
import { Prng } from "../../lib/prng.ts";
import { diskCompliance } from "../../test/compliance/disk.ts";
import { chunksOf, entryAt } from "../../test/compliance/disk-data.ts";
import type { DiskHarness } from "../../test/compliance/disk-data.ts";
import {
  copyFolder,
  faultAt,
  helper,
  kill,
  killHelpers,
  limitedHelper,
  mount,
  nextLine,
  openAt,
} from "../../test/fixtures/disk-folders.ts";
import { nodeId } from "../../state/ids.ts";
import {
  type Disk,
  type DiskImage,
  type DiskWrite,
  EMPTY_DISK,
  NO_WRITE,
} from "../core/ports/disk.ts";
import { DATA_FORMAT, dataFormatAt, STARTING_DATA_FORMAT } from "../../lib/data-format.ts";
import { openDataDir } from "./data-dir.ts";

const IDENTITY = {
  clusterId: "c",
  node: nodeId("n"),
  raftId: 1,
  peers: [],
  joinSecret: "c2VjcmV0",
  memberSecret: "bWVtYmVy",
};

const scratch = mkdtempSync(join(tmpdir(), "orch-disk-"));
afterAll(() => rmSync(scratch, { recursive: true, force: true }));

afterEach(killHelpers);

let folders = 0;
function newFolder(): string {
  return join(scratch, `node-${++folders}`);
}

/** Creates a folder with the data of a node that has ended. */
async function usedFolder(writes: readonly DiskWrite[] = []): Promise<string> {
  const path = newFolder();
  const { disk } = await openAt(path);
  await disk.write({ ...NO_WRITE, identity: IDENTITY, hardState: { term: 1, vote: 1, commit: 0 } });
  for (const write of writes) {
    if (write.compaction !== null)
      await disk.saveSnapshot(write.compaction.meta, chunksOf(write.compaction.meta));
    await disk.write(write);
  }
  await disk.close();
  return path;
}

async function openAndClose(path: string): Promise<DiskImage> {
  const { disk, image } = await openAt(path);
  await disk.close();
  return image;
}

// To simulate a killed process, the files are copied while the process runs. A kill would leave the
// same files, because the page cache outlives the process.
diskCompliance("a write-ahead log", () => {
  let path = newFolder();
  const opened = new Set<Disk>();
  const harness: DiskHarness = {
    open: async () => {
      const made = await openAt(path);
      opened.add(made.disk);
      return made;
    },
    crash: () => {
      const next = newFolder();
      copyFolder(path, next);
      path = next;
      return Promise.resolve();
    },
    end: async () => {
      for (const disk of opened) await disk.close();
    },
  };
  return Promise.resolve(harness);
});

describe("the data folder", () => {
  test("is private, names its format and belongs to one process", async () => {
    const path = newFolder();
    const dir = await openDataDir(path, "1.2.3");
    expect(statSync(path).mode & 0o777).toBe(0o700);
    expect(JSON.parse(readFileSync(join(path, "format.json"), "utf8"))).toEqual({
      format: STARTING_DATA_FORMAT,
      createdBy: "orch 1.2.3",
    });
    const refused = await faultAt(path);
    expect(refused.code).toBe("data-in-use");
    expect(refused.details).toEqual({ dir: path, pid: process.pid });
    dir.release();
    dir.release();
    const again = await openDataDir(path, "1.2.3");
    again.release();
  });

  test("is made private if others may read it", async () => {
    const path = newFolder();
    mkdirSync(path, { mode: 0o755 });
    const dir = await openDataDir(path, "1.2.3");
    dir.release();
    expect(statSync(path).mode & 0o777).toBe(0o700);
  });

  test("is refused with the id of the process that uses it, and is free after that process was killed", async () => {
    const path = newFolder();
    const { child, lines } = helper("hold", path);
    expect(await nextLine(lines)).toBe("held");
    const refused = await faultAt(path);
    expect(refused.code).toBe("data-in-use");
    expect(refused.message).toContain(`process ${child.pid}`);
    expect(refused.message).toContain(path);
    await kill(child);
    const dir = await openDataDir(path, "1.2.3");
    dir.release();
  });

  test("is opened by exactly one of many processes that start at once", async () => {
    for (let round = 0; round < 3; round++) {
      const path = newFolder();
      const starts = Array.from({ length: 5 }, () => helper("hold", path));
      const answers = await Promise.all(starts.map(({ lines }) => nextLine(lines)));
      expect(answers.filter((answer) => answer === "held")).toHaveLength(1);
      for (const answer of answers.filter((other) => other !== "held")) {
        expect(JSON.parse(answer ?? "")).toMatchObject({
          code: "data-in-use",
          // The pid may not be the winner's, because a loser may have held the lock for a moment.
          details: { dir: path, pid: expect.any(Number) },
        });
      }
      for (const { child } of starts) child.kill("SIGKILL");
    }
  });

  test("with a segment of a newer format is refused, but not as damaged", async () => {
    const path = await usedFolder();
    const file = join(path, "log", readdirSync(join(path, "log")).toSorted()[0] ?? "");
    const bytes = readFileSync(file);
    bytes.writeUInt32LE(3, 8);
    writeFileSync(file, bytes);
    expect((await faultAt(path)).code).toBe("data-damaged");
    bytes.writeUInt32LE(crc32(bytes.subarray(0, 48)), 48);
    writeFileSync(file, bytes);
    expect((await faultAt(path)).code).toBe("data-newer");
  });

  test("of a newer orch is refused, and the hint says what to do", async () => {
    const path = await usedFolder();
    writeFileSync(
      join(path, "format.json"),
      JSON.stringify({ format: DATA_FORMAT + 1, createdBy: "orch 9.0.0" }),
    );
    const refused = await faultAt(path);
    expect(refused.code).toBe("data-newer");
    expect(refused.message).toContain("orch 9.0.0");
    expect(refused.hint).toContain("newer orch");
  });

  test.each(["", "{}", '{"format":"1"}', '{"format":0}', "not json"])(
    "with the format file %j is refused",
    async (text) => {
      const path = await usedFolder();
      writeFileSync(join(path, "format.json"), text);
      expect(await faultAt(path)).toMatchObject({
        code: "data-damaged",
        message: expect.stringContaining("format.json"),
      });
    },
  );

  test.each([
    [["format.json"], "format.json is missing"],
    [["log.id"], "log.id is missing"],
    [["log"], "the log is missing (the folder log), but the node's key (identity.key) is there"],
    [["log", "log.id"], "the log is missing"],
    [
      ["log", "log.id", "format.json"],
      "format.json is missing, but the folder contains identity.key",
    ],
    [["identity.key"], "the node's key (identity.key) is missing, but the log of node n is there"],
    [["log", "identity.key"], "and so is the node's key"],
  ])("without %j is refused, and the message says why", async (lost, message) => {
    const path = await usedFolder();
    for (const name of lost) rmSync(join(path, name), { recursive: true });
    const refused = await faultAt(path);
    expect(refused.code).toBe("data-damaged");
    expect(refused.message).toContain(message);
    expect(refused.message).toContain(path);
    expect(refused.hint).toMatch(/orch node rejoin|join with an empty folder/u);
  });

  test("with an empty log folder is refused", async () => {
    const path = await usedFolder();
    for (const name of readdirSync(join(path, "log"))) rmSync(join(path, "log", name));
    expect(await faultAt(path)).toMatchObject({
      code: "data-damaged",
      message: expect.stringContaining("(log holds no segment)"),
    });
  });

  test("with the log of another folder, or a new one, is refused", async () => {
    const path = await usedFolder();
    const other = await usedFolder();
    rmSync(join(path, "log"), { recursive: true });
    renameSync(join(other, "log"), join(path, "log"));
    expect(await faultAt(path)).toMatchObject({
      code: "data-damaged",
      message: expect.stringContaining("log.id differs"),
    });
    writeFileSync(join(path, "log/0000000000000001.wal"), "");
    expect(await faultAt(path)).toMatchObject({
      code: "data-damaged",
      message: expect.stringContaining("segment 1: its file is cut off at byte 0"),
    });
  });

  test("is not touched if it belongs to something else", async () => {
    const path = newFolder();
    mkdirSync(path);
    chmodSync(path, 0o755);
    writeFileSync(join(path, "letter.txt"), "dear");
    expect((await faultAt(path)).code).toBe("data-damaged");
    expect(readdirSync(path)).toEqual(["letter.txt"]);
    expect(statSync(path).mode & 0o777).toBe(0o755);
  });

  test("is completed if its creation was interrupted", async () => {
    const whole = newFolder();
    const made = await openDataDir(whole, "1.2.3");
    made.release();
    const states: ((path: string) => void)[] = [
      (path) => {
        logless(path);
        rmSync(join(path, "format.json"));
        rmSync(join(path, "log.id"));
        writeFileSync(join(path, "log-new/0000000000000001.wal"), "half");
      },
      (path) => {
        logless(path);
        renameSync(join(path, "format.json"), join(path, "format.json.tmp"));
      },
      logless,
    ];
    for (const interrupt of states) {
      const path = newFolder();
      copyFolder(whole, path);
      interrupt(path);
      const { disk, image } = await openAt(path);
      expect(image.identity).toBeNull();
      await disk.write({ ...NO_WRITE, identity: IDENTITY });
      await disk.close();
      expect(existsSync(join(path, "log-new"))).toBe(false);
    }
  });
});

/** Undoes the last step of creating a data folder, which renames `log-new` to `log`. */
function logless(path: string): void {
  renameSync(join(path, "log"), join(path, "log-new"));
}

test("when an identity loses its secrets, no file keeps them", async () => {
  const path = await usedFolder();
  cpSync(join(path, "log"), join(path, "old-log-1"), { recursive: true });
  const holders = (): string[] =>
    readdirSync(path, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => join(parentPath, name))
      .filter((file) => readFileSync(file).includes(IDENTITY.memberSecret));
  expect(holders()).toHaveLength(2);
  const identity = { ...IDENTITY, joinSecret: "", memberSecret: "", memberKey: "a2V5" };
  const { disk } = await openAt(path);
  await disk.write({ ...NO_WRITE, identity });
  await disk.close();
  expect(holders()).toEqual([]);
  expect((await openAndClose(path)).identity).toEqual(identity);
  // A release would take the empty secrets for real ones.
  expect(JSON.parse(readFileSync(join(path, "format.json"), "utf8")).format).toBe(dataFormatAt(3));
});

describe("kill -9", () => {
  test("never loses an acknowledged write", async () => {
    const path = newFolder();
    const prng = new Prng(1);
    let acknowledged = 0;
    // If the process is killed just before it acknowledges an entry, the entry may still be there
    // in the next round. From then on it must not be lost.
    let last = 0;
    for (let round = 0; round < 25; round++) {
      const { child, lines } = helper("append", path);
      const first = Number(/^from (\d+)$/u.exec((await nextLine(lines)) ?? "")?.[1]);
      expect(first).toBe(last + 1);
      const wanted = prng.below(40);
      for (let count = 0; count < wanted; count++) acknowledged = Number(await nextLine(lines));
      // Kill the process somewhere in the middle of the next write.
      const until = performance.now() + prng.below(1500) / 1000;
      while (performance.now() < until);
      child.kill("SIGKILL");
      for (;;) {
        const line = await nextLine(lines);
        if (line === null) break;
        acknowledged = Number(line);
      }
      if (child.exitCode === null && child.signalCode === null) await once(child, "exit");
      const { disk, image } = await openAt(path);
      await disk.close();
      const kept = Math.max(last, acknowledged);
      last = image.entries.length;
      expect(last).toBeGreaterThanOrEqual(kept);
      expect(last).toBeLessThanOrEqual(kept + 1);
      expect(image.hardState.commit).toBe(last);
      expect(image.entries).toEqual(image.entries.map((_, at) => entryAt(at + 1, 1, 100)));
    }
    expect(acknowledged).toBeGreaterThan(100);
  });
});

describe("a write that is cut short", () => {
  test("ends all writing, and only this write is lost", async () => {
    const messages: string[] = [];
    // Every third record has two sectors, and the others have one. So one of these file sizes ends
    // in the middle of a record.
    for (const limit of [40_960, 41_472, 41_984, 42_496]) {
      const path = await usedFolder();
      const { lines } = limitedHelper(limit, "append", path);
      const told: string[] = [];
      for (;;) {
        const line = await nextLine(lines);
        if (line === null) break;
        told.push(line);
      }
      messages.push(told.at(-1) ?? "");
      const acknowledged = Number(told.at(-2));
      expect(acknowledged).toBeGreaterThan(20);
      const { disk, image } = await openAt(path);
      const written = Array.from({ length: acknowledged + 1 }, (_, at) => entryAt(at + 1, 1, 100));
      expect(image.entries).toEqual(written.slice(0, -1));
      await disk.write({ ...NO_WRITE, entries: written.slice(-1) });
      await disk.close();
      expect((await openAndClose(path)).entries).toEqual(written);
    }
    for (const message of messages) expect(message).toContain('"code":"data-unwritable"');
    expect(messages.some((message) => message.includes("bytes were written"))).toBe(true);
  });
});

describe("a disk that refuses writes", () => {
  const mounts: string[] = [];
  afterEach(() => {
    for (const path of mounts.splice(0)) spawnSync("umount", ["-l", path]);
  });

  test("because it is full rejects all later writes too, and loses no acknowledged one", async () => {
    const small = mount(newFolder(), 512);
    mounts.push(small);
    const path = join(small, "data");
    const { disk } = await openAt(path);
    let acknowledged = 0;
    let refused: unknown = null;
    while (refused === null) {
      const entries = [entryAt(acknowledged + 1, 1, 3000)];
      try {
        await disk.write({
          ...NO_WRITE,
          entries,
          hardState: { term: 1, vote: 1, commit: acknowledged },
        });
        acknowledged++;
      } catch (error) {
        refused = error;
      }
    }
    expect(acknowledged).toBeGreaterThan(10);
    expect(faultOf(refused)).toMatchObject({
      code: "data-unwritable",
      message: expect.stringMatching(/no space/iu),
    });
    await expect(disk.write(NO_WRITE)).rejects.toBe(refused);
    await disk.close();
    const written = Array.from({ length: acknowledged }, (_, at) => entryAt(at + 1, 1, 3000));
    const next = { ...NO_WRITE, entries: [entryAt(acknowledged + 1, 1, 9000)] };
    const second = await openAt(path);
    expect(second.image.entries).toEqual(written);
    await expect(second.disk.write(next)).rejects.toThrow(/no space/iu);
    await second.disk.close();
    expect(spawnSync("mount", ["-o", "remount,size=4m", small]).status).toBe(0);
    const again = await openAt(path);
    expect(again.image.entries).toEqual(written);
    await again.disk.write(next);
    await again.disk.close();
  });

  test("because it is full still accepts writes that fit into the existing segments", async () => {
    const small = mount(newFolder(), 2048);
    mounts.push(small);
    const path = join(small, "data");
    const { disk } = await openAt(path);
    const log = join(path, "log");
    while (!existsSync(join(log, "0000000000000002.wal"))) await setImmediate();
    const filler = join(small, "filler");
    expect(() => writeFileSync(filler, Buffer.alloc(4 * 1024 * 1024))).toThrow(/ENOSPC/u);
    const write = async (index: number): Promise<void> => {
      const entries = [entryAt(index, 1, 3000)];
      await disk.write({ ...NO_WRITE, entries, hardState: { term: 1, vote: 1, commit: 0 } });
    };
    // These writes fill part of the second segment, and the disk has no space for a third one.
    for (let index = 1; index <= 30; index++) await write(index);
    // Now the disk has space again. So the third segment, which could not be created in advance, is
    // created when a write needs it.
    rmSync(filler);
    for (let index = 31; index <= 100; index++) await write(index);
    await disk.close();
    expect((await openAndClose(path)).entries).toHaveLength(100);
  });

  test("because it has no room for the tail mark still begins a segment", async () => {
    const small = mount(newFolder(), 2048);
    mounts.push(small);
    const path = join(small, "data");
    const { disk } = await openAt(path);
    while (!existsSync(join(path, "log", "0000000000000002.wal"))) await setImmediate();
    // Older releases leave no mark.
    rmSync(join(path, "log", "tail-1"));
    const { files, ffree } = statfsSync(small);
    expect(spawnSync("mount", ["-o", `remount,nr_inodes=${files - ffree}`, small]).status).toBe(0);
    const hardState = { term: 1, vote: 1, commit: 0 };
    for (let index = 1; index <= 30; index++)
      await disk.write({ ...NO_WRITE, entries: [entryAt(index, 1, 3000)], hardState });
    await disk.close();
    expect(spawnSync("mount", ["-o", `remount,nr_inodes=${files}`, small]).status).toBe(0);
    expect((await openAndClose(path)).entries).toHaveLength(30);
  });

  test("because it is full is noticed before a data folder is created", async () => {
    const small = mount(newFolder(), 48);
    mounts.push(small);
    const path = join(small, "data");
    expect((await faultAt(path)).code).toBe("data-unwritable");
    expect(spawnSync("mount", ["-o", "remount,size=4m", small]).status).toBe(0);
    expect(await openAndClose(path)).toEqual(EMPTY_DISK);
  });

  test("because it is read-only is noticed at the start", async () => {
    const small = mount(newFolder(), 2048);
    mounts.push(small);
    const path = join(small, "data");
    const { disk } = await openAt(path);
    await disk.close();
    expect(spawnSync("mount", ["-o", "remount,ro", small]).status).toBe(0);
    const refused = await faultAt(path);
    expect(refused.code).toBe("data-unwritable");
    expect(refused.message).toContain(path);
    expect((await faultAt(join(small, "new"))).code).toBe("data-unwritable");
  });
});
