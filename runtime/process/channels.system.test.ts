import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { EngineBench, specOf } from "../../test/compliance/engine.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import type { ChannelRequest } from "../engine.ts";
import { PROCESS_LOG_BOUND, ProcessDriver } from "./driver.ts";

// Tests with clients that are slow or disconnect. An unhandled rejection fails the test run,
// because it would crash a node.

const TASK = taskId("1-0");
const dataDir = mkdtempSync(join(tmpdir(), "orch-channels-"));
const bench = new EngineBench(
  new ProcessDriver({ dataDir, logBound: PROCESS_LOG_BOUND, owner: ownerOf("node-of-channels") }),
);

beforeAll(async () => {
  writeFileSync(join(dataDir, "small"), "the content");
  writeFileSync(join(dataDir, "large"), Buffer.alloc(5_000_000));
  const setup = { image: null, commands: { forever: ["sleep", "1000"] } };
  await bench.runs(specOf(setup, TASK, { workingDir: dataDir }));
});

afterAll(async () => {
  await bench.removeAll();
  await bench.driver.close();
  rmSync(dataDir, { recursive: true });
});

function exec(script: string): ChannelRequest {
  const how = { environment: [], user: null, workingDir: null, terminal: null };
  return { kind: "exec", command: ["sh", "-c", script], ...how };
}

async function* nothing(): AsyncGenerator<never> {}

function children(): string {
  return readFileSync(`/proc/self/task/${process.pid}/children`, "latin1");
}

test.each<ChannelRequest>([
  { kind: "copy-from", path: "large" },
  exec("trap '' HUP; exec cat large"),
])("a client that goes away during $kind leaves no process and no error", async (request) => {
  const before = children();
  for (const last of ["started", "stdout"]) {
    const gone = new AbortController();
    for await (const { kind } of bench.driver.open(TASK, request, nothing(), gone.signal)) {
      if (kind === last) break;
    }
    gone.abort();
    await expect.poll(children).toBe(before);
  }
});

test.each<ChannelRequest>([
  { kind: "copy-from", path: "small" },
  exec("cat small"),
  exec("cat small >&2"),
])("a slow client gets the output of $kind, although the process has ended", async (request) => {
  const before = children();
  const { signal } = new AbortController();
  let printed = "";
  for await (const output of bench.driver.open(TASK, request, nothing(), signal)) {
    await expect.poll(children).toBe(before);
    if ("data" in output) printed += Buffer.from(output.data).toString();
  }
  expect(printed).toContain("the content");
});
