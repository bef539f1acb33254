import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { DataEngine } from "./data-engine.ts";

/** Docker has answered this while a database waited for a busy disk. */
const BUSY = "cannot pause container c: OCI runtime pause failed: unable to freeze";
const NO_LIMIT = new AbortController().signal;

/** An engine that fails with each of the messages, and then succeeds. */
async function engineWith(failures: string[]): Promise<DataEngine> {
  const folder = mkdtempSync(join(tmpdir(), "orch-freeze-"));
  const socketPath = join(folder, "socket");
  const server = createServer((_, answer) => {
    const message = failures.shift();
    if (message === undefined) answer.writeHead(204).end();
    else answer.writeHead(500).end(JSON.stringify({ message }));
  });
  await once(server.listen(socketPath), "listening");
  onTestFinished(() => {
    server.close();
    rmSync(folder, { recursive: true });
  });
  return new DataEngine({ kind: "socket", path: socketPath });
}

test("a container that is slow to freeze is paused by a later try", async () => {
  const failures = [BUSY, BUSY];
  expect(await (await engineWith(failures)).pause("c", NO_LIMIT)).toBe(true);
  expect(failures).toEqual([]);
});

test("the tries end at the limit, and at any other error", async () => {
  const engine = await engineWith([BUSY, "no freezer"]);
  await expect(engine.pause("c", AbortSignal.abort())).rejects.toThrow("aborted");
  await expect(engine.pause("c", NO_LIMIT)).rejects.toThrow("no freezer");
});
