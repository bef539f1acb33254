import { afterEach, expect, test } from "vitest";
import { isVoter } from "../../consensus/membership.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../test/fixtures/node-world.ts";
import { clusterSchema } from "../../contract/cluster.ts";
import { faultSchema, writeSchema } from "../../contract/common.ts";

// Tests the mass-failure hold over the real HTTP server.

let server: ApiServer;

afterEach(() => server.stop());

/** Starts five nodes with two tasks each, and stops all except the manager and one voter. */
async function afterMassFailure(): Promise<ApiServer> {
  const { world, a } = NodeWorld.founded();
  const others = ["b", "c", "d", "e"].map((name) => world.join(name, a));
  world.pass(60_000);
  const service = serviceSpec("s", { replicas: 10 });
  a.write(jobPut("j", service), "put");
  world.pass(5_000);
  const { membership, state } = a.node.replica;
  const spared = others.find(({ node }) => isVoter(membership, node.replica.raftId));
  for (const machine of others) if (machine !== spared) machine.isUp = false;
  world.until("the tasks of three nodes are lost", () => state.taskCount("lost") === 6);
  return ApiServer.of(world, a);
}

interface Reply {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: unknown;
}

async function release(key: string, body: string | null = null): Promise<Reply> {
  const headers = {
    "idempotency-key": key,
    ...(body === null ? {} : { "content-type": "application/json" }),
  };
  const path = "/v1/cluster/release";
  const response = await server.pool.request({ method: "POST", path, headers, body });
  return { headers: response.headers, body: await response.body.json() };
}

async function massFailureHold(): Promise<unknown> {
  const response = await server.pool.request({ method: "GET", path: "/v1/cluster" });
  return clusterSchema.parse(await response.body.json()).massFailureHold;
}

test("the mass-failure hold is shown, and released once under a key", async () => {
  server = await afterMassFailure();
  expect(await massFailureHold()).toMatchObject({ down: 3, nodes: 5 });
  const done = await release("release-1");
  expect(done.headers["idempotency-key"]).toBe("release-1");
  expect(writeSchema.parse(done.body)).toEqual({ version: null, changed: true });
  expect(await massFailureHold()).toBeNull();
  expect((await release("release-1", "{}")).body).toEqual(done.body);
  expect(writeSchema.parse((await release("release-2")).body).changed).toBe(false);
});

test("a release takes no arguments, because it always releases all tasks", async () => {
  server = await ApiServer.start();
  const refused = await release("release-3", '{"node":"a"}');
  expect(faultSchema.parse(refused.body).code).toBe("invalid");
  expect(server.backend.asked).toEqual([]);
});
