import { appendFileSync, mkdtempSync, rmSync, utimesSync } from "node:fs";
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
