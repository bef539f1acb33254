import { appendFileSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { TaskLogs } from "./logs.ts";

test("lines keep their times through a rotation and a restart of the node", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-times-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const bound = { maxBytes: 10, files: 3 };
  const logs = new TaskLogs(folder, bound);
  const times = [1, 2, 3, 4, 5, 6, 7, 8].map((n) => 1_700_000_000_000 + n * 1_000);
  const options = { follow: false, tail: null, since: null, signal: new AbortController().signal };
  for (const timeMs of times) {
    appendFileSync(join(folder, "stdout"), "line\n");
    utimesSync(join(folder, "stdout"), timeMs / 1_000, timeMs / 1_000);
    // A read also fixes the times of the lines that it finds.
    await (timeMs === times[0]
      ? Array.fromAsync(logs.read(options, () => "running"))
      : logs.maintain());
  }
  const lines = await Array.fromAsync(new TaskLogs(folder, bound).read(options, () => "ended"));
  expect(lines.map(({ timeMs }) => timeMs)).toEqual(times);
  expect(logs.mayBeRotated).toBe(true);
});

const START_MS = 1_700_000_000_000;
const BOUND = { maxBytes: 1e7, files: 3 };
const ALL = { follow: false, tail: null, since: null, signal: new AbortController().signal };

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "orch-times-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

function writeAt(folder: string, timeMs: number): void {
  appendFileSync(join(folder, "stdout"), "line\n");
  utimesSync(join(folder, "stdout"), timeMs / 1_000, timeMs / 1_000);
}

async function timesOf(logs: TaskLogs): Promise<readonly number[]> {
  return (await Array.fromAsync(logs.read(ALL, () => "running"))).map(({ timeMs }) => timeMs);
}

test.for([0, 99_000])("2,100 lines after %i others all keep their times", async (earlier) => {
  const folder = newFolder();
  const times = Array.from({ length: earlier + 2_100 }, (_, n) => START_MS + n * 2_000);
  const marks = times.slice(0, earlier).map((timeMs, n) => `${5 * (n + 1)} ${timeMs}\n`);
  writeFileSync(join(folder, "stdout"), "line\n".repeat(earlier));
  writeFileSync(join(folder, "stdout.times"), marks.join(""));
  const logs = new TaskLogs(folder, { ...BOUND, files: 2 });
  for (const timeMs of times.slice(earlier)) {
    writeAt(folder, timeMs);
    await logs.maintain();
  }
  for (const reader of [logs, new TaskLogs(folder, BOUND)])
    expect(String(await timesOf(reader)) === String(times)).toBe(true);
  // A rotation limits the number of marks.
  expect(logs.mayBeRotated).toBe(earlier > 0);
});

test("a line keeps the time that a follower has seen", async () => {
  const folder = newFolder();
  const logs = new TaskLogs(folder, BOUND);
  writeAt(folder, START_MS);
  const follower = logs.read({ ...ALL, follow: true }, () => "running");
  expect((await follower.next()).value).toMatchObject({ timeMs: START_MS });
  await follower.return();
  writeAt(folder, START_MS + 1_000);
  await logs.maintain();
  expect(await timesOf(logs)).toEqual([START_MS, START_MS + 1_000]);
});
