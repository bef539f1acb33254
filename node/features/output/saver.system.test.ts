import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { fault, OrchError } from "../../../lib/errors.ts";
import { taskId } from "../../../state/ids.ts";
import { OutputArchive } from "./archive.ts";
import { OutputSaver } from "./saver.ts";

const TASK = taskId("5-0");

test("a removal waits for an engine that fails, and in the end keeps what was read", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "orch-saver-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const archive = new OutputArchive({
    dataDir,
    logMaxAgeMs: 1e9,
    logMaxSizeMib: 9,
    minFreeDiskMib: 0,
  });
  const saver = new OutputSaver({
    archive,
    engines: {
      tasks: [TASK],
      logOrigin: () =>
        Promise.resolve({ slot: "a.web.1", container: "c", startedAtMs: 1, mayBeRotated: false }),
      async *logs() {
        yield { stream: "stdout", timeMs: Date.now(), text: "first" };
        throw new OrchError(fault("engine-unavailable", "The connection broke", ""));
      },
    },
    local: {
      node: { worker: { isListed: false, assignments: [], unfinished: [] } },
      request: () => Promise.resolve({ kind: "ok", index: 9, manager: null, body: {} }),
    },
    log: () => undefined,
  });
  onTestFinished(saver.start());
  for (const _ of [1, 2]) {
    expect(await saver.beforeRemoval(TASK)).toMatchObject({ code: "engine-unavailable" });
    expect(await archive.list()).toEqual([]);
  }
  expect(await saver.beforeRemoval(TASK)).toBeNull();
  expect(await archive.list()).toMatchObject([{ task: TASK, segmentCount: 1 }]);
  expect(archive.lostUntilMs("a", "web", 0)).toBeGreaterThan(0);
});
