import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { LogLine } from "../../../runtime/engine.ts";
import { need } from "../../../test/needs/need.ts";
import { type ArchiveSettings, OutputArchive } from "./archive.ts";
import { bytesOf } from "./eviction.ts";

const DAY_MS = 86_400_000;
const MIB = 1024 * 1024;

function settingsWith(change: Partial<ArchiveSettings> = {}): ArchiveSettings {
  const dataDir = mkdtempSync(join(tmpdir(), "orch-output-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }));
  return { dataDir, logMaxAgeMs: 7 * DAY_MS, logMaxSizeMib: 2, minFreeDiskMib: 0, ...change };
}

/** Each line takes about 500 bytes when it is compressed. */
async function* noise(count: number, firstMs = Date.now()): AsyncGenerator<LogLine> {
  for (let n = 0; n < count; n++)
    yield { stream: "stdout", timeMs: firstMs + n, text: randomBytes(500).toString("hex") };
}

function save(
  archive: OutputArchive,
  task: string,
  slot: string,
  lines: AsyncIterable<LogLine>,
): Promise<void> {
  return archive.save(
    task,
    { slot, container: task, startedAtMs: 1, mayBeRotated: false },
    () => lines,
  );
}

async function tasksIn(archive: OutputArchive): Promise<string[]> {
  return (await archive.list()).map(({ task }) => task).toSorted();
}

test("a noisy service loses its own oldest lines, and not those of others", async () => {
  const settings = settingsWith();
  const archive = new OutputArchive(settings);
  const beganMs = Date.now() - DAY_MS;
  await save(archive, "1-0", "quiet.web.1", noise(100, beganMs));
  await save(archive, "2-0", "loud.db.1", noise(100, beganMs));
  await save(archive, "3-0", "loud.web.1", noise(2_000, beganMs + 1_000));
  await save(archive, "4-0", "loud.web.1", noise(6_000, beganMs + 10_000));
  for (const each of [archive, new OutputArchive(settings)]) {
    expect(await tasksIn(each)).toEqual(["1-0", "2-0", "4-0"]);
    expect(bytesOf(await each.list())).toBeLessThanOrEqual(2 * MIB);
    const segments = (await each.list()).find(({ task }) => task === "4-0")?.segments ?? [];
    expect(segments.at(-1)?.lastMs).toBe(beganMs + 15_999);
    expect(each.lostUntilMs("loud", "web", 0) + 1).toBe(segments[0]?.firstMs);
    expect([each.lostUntilMs("loud", "db", 0), each.lostUntilMs("quiet", null, 0)]).toEqual([0, 0]);
  }
});

test("output goes when it is too old, or its job is removed", async () => {
  const settings = settingsWith();
  const archive = new OutputArchive(settings);
  await save(archive, "1-0", "a.web.1", noise(1, Date.now() - 8 * DAY_MS));
  await save(archive, "2-0", "a.web.1", noise(1, Date.now() - 6 * DAY_MS));
  await save(archive, "a-0", "a.web.1", noise(1));
  expect(await tasksIn(archive)).toEqual(["2-0", "a-0"]);
  await archive.forget("a", 10);
  expect([await tasksIn(archive), archive.lostUntilMs("a", null, 0)]).toEqual([["a-0"], 0]);
  await archive.forget("a", 11);
  expect(readdirSync(join(settings.dataDir, "output"))).toEqual([]);
});

test("the next process deletes a half-written copy, and saves the output again", async () => {
  const settings = settingsWith();
  const halfway = Promise.withResolvers<void>();
  async function* endless(): AsyncGenerator<LogLine> {
    yield* noise(1_500);
    halfway.resolve();
    await Promise.withResolvers().promise;
  }
  void save(new OutputArchive(settings), "1-0", "a.web.1", endless());
  await halfway.promise;
  const next = new OutputArchive(settings);
  expect(await tasksIn(next)).toEqual([]);
  expect(readdirSync(join(settings.dataDir, "output/a"))).toEqual([]);
  await save(next, "1-0", "a.web.1", noise(1_500));
  expect(await tasksIn(new OutputArchive(settings))).toEqual(["1-0"]);
});

test("on a full disk, saving fails and the saved output stays", async () => {
  need("root");
  const settings = settingsWith();
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=40m", "orch-test", settings.dataDir]);
  onTestFinished(() => void execFileSync("umount", [settings.dataDir]));
  const archive = new OutputArchive(settings);
  await save(archive, "1-0", "a.web.1", noise(100));
  const filler = join(settings.dataDir, "filler");
  execFileSync("sh", ["-c", 'cat /dev/zero >"$0" 2>/dev/null || true', filler]);
  await expect(save(archive, "2-0", "a.web.1", noise(100))).rejects.toThrow("the disk is full");
  await archive.noteLoss("2-0", "a.web.1");
  expect(archive.lostUntilMs("a", "web", 0)).toBeGreaterThan(0);
  rmSync(filler);
  await save(archive, "3-0", "a.web.1", noise(100));
  expect(await tasksIn(new OutputArchive(settings))).toEqual(["1-0", "3-0"]);
});
