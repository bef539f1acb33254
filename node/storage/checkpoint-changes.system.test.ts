import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { Worker } from "../../runtime/worker/worker.ts";
import { type TaskId, taskId } from "../../state/ids.ts";
import { openAt } from "../../test/fixtures/disk-folders.ts";
import { assignment } from "../../test/fixtures/worker-bench.ts";
import { NO_WRITE } from "../core/ports/disk.ts";
import { LOG_FOLDER } from "./layout.ts";

const scratch = mkdtempSync(join(tmpdir(), "orch-changes-"));
afterAll(() => rmSync(scratch, { recursive: true, force: true }));

const idOf = (number: number): TaskId => taskId(`1-${number}`);

/** Replaces 40 of a worker's tasks one by one. Returns whether the log has changes in the end. */
async function logsChanges(tasks: number): Promise<boolean> {
  const path = join(scratch, String(tasks));
  const worker = new Worker({ memory: null, leaseUntilMs: 0 });
  const upsert = Array.from({ length: tasks }, (_, i) => assignment({ task: idOf(i) }));
  worker.assign({ full: true, upsert, remove: [] }, 0);
  for (const first of [0, 20]) {
    const { disk } = await openAt(path);
    for (let i = first; i < first + 20; i++) {
      const change = { upsert: [assignment({ task: idOf(tasks + i) })], remove: [idOf(i)] };
      const { checkpoint } = worker.assign({ full: false, ...change }, 0);
      // A node skips a checkpoint if the next one is there before its disk is free.
      if (i % 4 !== 0) await disk.write({ ...NO_WRITE, worker: checkpoint });
    }
    await disk.close();
    const again = await openAt(path);
    await again.disk.close();
    expect(again.image.worker?.assignments).toEqual(worker.assignments);
    expect(again.image.worker?.reports).toEqual(worker.reports());
  }
  const folder = join(path, LOG_FOLDER);
  const segments = readdirSync(folder)
    .filter((name) => name.endsWith(".wal"))
    .map((name) => readFileSync(join(folder, name)));
  return segments.some((bytes) => bytes.includes('"removed":["1-39"]'));
}

test("the log has only the changes of a large checkpoint, and a small one whole", async () => {
  expect([await logsChanges(300), await logsChanges(40)]).toEqual([true, false]);
});
