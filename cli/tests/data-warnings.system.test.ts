import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch } from "../../test/fixtures/orch-process.ts";
import { ordersOf } from "../../state/data/orders.ts";

/* What the commands say about data, with the real API of three nodes in memory. */

let server: ApiServer;

beforeEach(async () => {
  server = await ApiServer.start();
  for (const name of "bc") server.world.join(name, server.machine, { mayVote: false });
  server.world.pass(3_000);
});

afterEach(() => server.stop());

/** Returns the exit code and stderr of a command, after the cluster has acted on it. */
async function said(...words: string[]): Promise<string> {
  const { api, folder, world } = server;
  const host = `unix://${api.addresses.socketPath}`;
  const { code, stderr } = await orch(words, {
    ORCH_HOST: host,
    XDG_STATE_HOME: folder,
    DOCKER_CONFIG: folder,
  });
  world.pass(30_000);
  return `${code} ${stderr}`;
}

function file(keys: string, web = "image: web"): string {
  const path = join(server.folder, "compose.yaml");
  writeFileSync(
    path,
    `name: j\nservices: {web: {${web}, volumes: [v:/v]}}\nvolumes: {v: {x-orch: {${keys}}}}`,
  );
  return path;
}

/** The names of the nodes of the running tasks, by slot. */
function places(): readonly string[] {
  const { state } = server.machine.node.replica;
  const tasks = state.tasksOfJob("j").filter((task) => task.state === "running");
  return tasks
    .toSorted((a, b) => a.slot - b.slot)
    .map(({ node }) => state.findNode(node ?? "")?.name ?? "");
}

function createVolumeOn(name: string): void {
  for (const machine of server.world.machines.values())
    if (machine.facts.name === name)
      machine.deliver({ kind: "new-facts", facts: { volumes: ["j_v"] } });
  server.world.pass(3_000);
}

function stopJob(): void {
  server.machine.write({ kind: "job-stop", job: "j", service: null }, `stop-${server.world.now}`);
  server.world.pass(15_000);
}

function startJob(): readonly string[] {
  server.machine.write({ kind: "job-start", job: "j", service: null }, `start-${server.world.now}`);
  server.world.pass(15_000);
  return places();
}

test("a plan and a first run say what is not protected, once", async () => {
  const path = file("copies: 3, backup: far", "image: volume");
  expect(await said("plan", path)).toMatch(/needs 4 machines.*no backup target "far"/s);
  expect((await said("run", path)).match(/Warning: .*/g)?.toSorted()).toEqual([
    expect.stringContaining("needs 4 machines"),
    expect.stringContaining('no backup target "far"'),
  ]);
});

test("a plan and a run say when a mount takes a service offline", async () => {
  expect(await said("run", "-d", file("", "image: web, ports: [80]"))).not.toContain("offline");
  const next = file("", "image: next, ports: [80]");
  expect(await said("plan", next)).toContain("web is offline during this update");
  expect(await said("run", "-d", next)).toContain("web is offline during this update");
});

test("replicas with separate data share only after the user has chosen which data stays", async () => {
  expect(await said("run", "-d", file("replicas: own"))).not.toContain("Warning");
  expect(await said("scale", "--no-wait", "j.web=2")).toMatch(/^0 /);
  const [first, second] = places();
  expect(first).not.toBe(second);
  const shared = file("replicas: share", "image: web, scale: 3");
  expect(await said("run", "-d", shared)).toMatch(/^[1-9].*orch volume forget j_v --slot 2/s);
  stopJob();
  expect(await said("volume", "forget", "j_v", "--slot", "1")).toContain(
    `old data again if it starts on ${first}`,
  );
  expect(await said("run", "-d", shared)).not.toContain("Warning");
  expect(places()).toEqual([second, second, second]);
});

async function otherNode(): Promise<string> {
  await said("run", "-d", file("", "image: web, scale: 2"));
  expect(places()).toEqual([places()[0], places()[0]]);
  return present(
    ["a", "b"].find((name) => !places().includes(name)),
    "one node is free",
  );
}

test("a volume that is copied by hand after the stop is named and used", async () => {
  const other = await otherNode();
  stopJob();
  createVolumeOn(other);
  expect(await said("volume", "forget", "j_v")).toMatch(new RegExp(`^0 .*was found on ${other}`));
  expect(startJob()).toEqual([other, other]);
});

test.for([true, false])("an outdated volume is used only on request: %s", async (isWanted) => {
  const other = await otherNode();
  createVolumeOn(other);
  stopJob();
  expect(await said("volume", "forget", "j_v")).toMatch(/^[1-9].*seems outdated/s);
  expect(
    await said("volume", "forget", "j_v", isWanted ? `--use=${other}` : "--ignore-found"),
  ).toMatch(/^0/);
  expect(startJob().map((name) => name === other)).toEqual([isWanted, isWanted]);
});

/** Lets each node say for some time that it has carried out its orders about data. */
function obeyOrders(): void {
  for (let round = 0; round < 10; round++) {
    for (const machine of server.world.machines.values())
      for (const { id, operation } of ordersOf(server.machine.node.replica.state, machine.id))
        machine.deliver({
          kind: "data-report",
          report: { order: id, result: { generation: operation } },
        });
    server.world.pass(1_000);
  }
}

test("the copy of a forgotten volume is named, and can still be recovered", async () => {
  await said("run", "-d", file("copies: 1"));
  obeyOrders();
  stopJob();
  const from = /orch volume recover j_v --from (\w)/.exec(
    await said("volume", "forget", "j_v"),
  )?.[1];
  startJob();
  const { body } = await server.pool.request({
    method: "GET",
    path: `/v1/volumes/j_v/recovery?from=${from}`,
  });
  expect(await body.json()).toMatchObject({ from: { kind: "copy", nodeName: from } });
});
