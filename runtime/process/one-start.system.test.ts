import { existsSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { taskId } from "../../state/ids.ts";
import { EngineBench, specOf } from "../../test/compliance/engine.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import { PROCESS_LOG_BOUND, ProcessDriver } from "./driver.ts";

const task = taskId("1-0");
const START = { kind: "start", task, isOnce: true } as const;

/** A created task that adds a line to a file at each start. */
async function created() {
  const dataDir = realpathSync(mkdtempSync(join(tmpdir(), "orch-one-start-")));
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }));
  const driver = (): EngineBench => {
    const owner = ownerOf("node-of-one-start");
    const bench = new EngineBench(
      new ProcessDriver({ dataDir, logBound: PROCESS_LOG_BOUND, owner }),
    );
    onTestFinished(() => bench.driver.close());
    return bench;
  };
  const starts = join(dataDir, "starts");
  const command = ["/bin/sh", "-c", `echo start >>${starts}`];
  const spec = specOf({ image: null, commands: { forever: command } }, task, { command });
  const first = driver();
  await first.does({ kind: "create", spec });
  const run = async (bench: EngineBench): Promise<string> => {
    await bench.does(START);
    await expect.poll(() => bench.statuses()).toMatchObject([{ state: "exited" }]);
    return readFileSync(starts, "utf8");
  };
  return { first, driver, run, folder: join(dataDir, "tasks", task) };
}

test("a task that starts once does not start again after a loss of power", async () => {
  const { first, driver, run, folder } = await created();
  // The disk keeps the task, and the files that the folder had at a sync before the start.
  let durable = readdirSync(folder);
  await using handle = await open(folder);
  const { ino } = await handle.stat();
  const handles: FileHandle = Object.getPrototypeOf(handle);
  const sync = vi.spyOn(handles, "sync").mockImplementation(async function (this: FileHandle) {
    const isFolder = (await this.stat()).ino === ino;
    if (isFolder && !existsSync(join(folder, "run"))) durable = readdirSync(folder);
  });
  onTestFinished(() => sync.mockRestore());
  await run(first);
  await first.driver.close();
  for (const name of readdirSync(folder)) if (!durable.includes(name)) rmSync(join(folder, name));
  const next = driver();
  expect(await run(next)).toBe("start\n");
  expect(await next.statuses()).toMatchObject([{ isInterrupted: true }]);
});

test("a task that starts once does not start again if the driver has missed its start", async () => {
  const { first, driver, run } = await created();
  await run(driver());
  expect(await run(first)).toBe("start\n");
});
