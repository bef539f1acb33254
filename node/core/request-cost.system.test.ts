import { Session } from "node:inspector/promises";
import { afterAll, expect, it } from "vitest";
import type { Request } from "./request.ts";

/*
 * What the requests of `npm run bench:consensus` cost three voters. Nothing here measures time: V8
 * counts the calls, branches and loop passes that run. If a budget is exceeded, run the benchmark
 * before you raise it. This is a system test, because unit tests share their loaded modules.
 */

const BATCH = 16;
const CONFIGS = 512;
const DATA = "x".repeat(342);

const session = new Session();
session.connect();
afterAll(() => session.disconnect());
await session.post("Profiler.enable");
await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
// V8 counts branches only in code that is loaded from now on.
const { NodeWorld } = await import("../../test/fixtures/node-world.ts");

const world = new NodeWorld();
const a = world.init("a");
world.until("a manager", () => a.node.isManager);
for (const name of ["b", "c"]) world.join(name, a);
world.until("three voters", () => a.node.replica.membership.voters.length === 3);
world.pass(2_000);
let lastId = 0;

function write(id: number): Request {
  const name = `key-${id % CONFIGS}`;
  const command = { kind: "config-put", name, data: DATA, ifVersion: null } as const;
  return { kind: "write", key: `write-${id}`, command };
}

function read(id: number): Request {
  return { kind: "read", query: { kind: "config", config: `key-${id % CONFIGS}` }, stale: false };
}

/** Sends one request for each config, in batches that the manager gets in one turn. */
function send(requestOf: (id: number) => Request): void {
  for (let sent = 0; sent < CONFIGS; sent += BATCH) {
    const ids = Array.from({ length: BATCH }, () => ++lastId + 1_000);
    a.deliver(
      ...ids.map(
        (id) => ({ kind: "request", id, request: requestOf(id), timeoutMs: 5_000 }) as const,
      ),
    );
    world.settle();
    expect(ids.map((id) => a.answer(id).kind)).toEqual(ids.map(() => "ok"));
  }
}

/** How many blocks of orch's own code have run since the last call. */
async function takeBlocks(): Promise<number> {
  const { result } = await session.post("Profiler.takePreciseCoverage");
  return result
    .filter(({ url }) => url.endsWith(".ts") && !/\/(node_modules|test)\//.test(url))
    .flatMap(({ functions }) => functions.flatMap(({ ranges }) => ranges))
    .reduce((sum, { count }) => sum + count, 0);
}

function diskWrites(): number {
  return [...world.machines.values()].reduce((sum, { node }) => sum + node.replica.durableWrite, 0);
}

send(write);

it.each([
  { name: "write", requestOf: write, blocks: 2_100, messages: 4, disk: 3 },
  { name: "read", requestOf: read, blocks: 125, messages: 2, disk: 0 },
])("a $name stays within its budget", async ({ requestOf, blocks, messages, disk }) => {
  send(requestOf);
  const before = { messages: world.sent.length, disk: diskWrites() };
  await takeBlocks();
  send(requestOf);
  const counted = (await takeBlocks()) / CONFIGS;
  const batches = CONFIGS / BATCH;
  expect((world.sent.length - before.messages) / batches, "messages of a batch").toBe(messages);
  expect((diskWrites() - before.disk) / batches, "disk writes of a batch").toBe(disk);
  expect(counted, "blocks of a request").toBeLessThan(blocks);
  expect(counted, "lower the budget").toBeGreaterThan(blocks / 2);
});
