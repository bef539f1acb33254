import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { need } from "../../../test/needs/need.ts";
import { DataEngine } from "./data-engine.ts";
import { setFreezer } from "./freezer.ts";

/** Docker has answered this while a database waited for a busy disk. */
const BUSY = "cannot pause container c: OCI runtime pause failed: unable to freeze";
const BUSY_V2 = "OCI runtime pause failed: timeout of 10s reached waiting for the cgroup to freeze";
const NO_LIMIT = new AbortController().signal;

/** An engine that fails with each of the messages, and then succeeds. */
async function engineWith(failures: (string | Promise<string>)[]): Promise<DataEngine> {
  const folder = mkdtempSync(join(tmpdir(), "orch-freeze-"));
  const socketPath = join(folder, "socket");
  const server = createServer((_, answer) => {
    const message = failures.shift();
    if (message === undefined) answer.writeHead(204).end();
    else
      void Promise.resolve(message).then((text) =>
        answer.writeHead(500).end(JSON.stringify({ message: text })),
      );
  });
  await once(server.listen(socketPath), "listening");
  onTestFinished(() => {
    server.close();
    rmSync(folder, { recursive: true });
  });
  return new DataEngine({ kind: "socket", path: socketPath });
}

test("a container that is slow to freeze is paused by a later try", async () => {
  const failures = [BUSY, BUSY_V2];
  expect(await (await engineWith(failures)).pause("c", NO_LIMIT)).toBe(true);
  expect(failures).toEqual([]);
});

test("the tries end at the limit, and at any other error", async () => {
  const engine = await engineWith([BUSY, "no freezer"]);
  await expect(engine.pause("c", AbortSignal.abort())).rejects.toThrow("aborted");
  await expect(engine.pause("c", NO_LIMIT)).rejects.toThrow("no freezer");
});

test("a container thaws at the limit, although the engine still waits for it", async () => {
  need("cgroups");
  const [id, isV1] = [randomUUID(), existsSync("/sys/fs/cgroup/freezer/tasks")];
  const group = join("/sys/fs/cgroup", isV1 ? "freezer" : "", id);
  const state = () => readFileSync(join(group, isV1 ? "freezer.state" : "cgroup.freeze"), "utf8");
  mkdirSync(group);
  const child = spawn("cat");
  onTestFinished(async () => {
    setFreezer(id, "thawed");
    child.kill();
    await once(child, "exit");
    rmdirSync(group);
  });
  writeFileSync(join(group, "cgroup.procs"), String(child.pid));
  const [thawed, answer, limit] = [state(), Promise.withResolvers<string>(), new AbortController()];
  const pausing = (await engineWith([answer.promise])).pause(id, limit.signal).catch(String);
  // runc may also begin to freeze just after the limit.
  for (const moment of ["before", "after"]) {
    setFreezer(id, "frozen");
    expect(state()).not.toBe(thawed);
    if (moment === "before") limit.abort();
    await expect.poll(state).toBe(thawed);
  }
  answer.resolve(BUSY_V2);
  expect(await pausing).toContain("aborted");
});
