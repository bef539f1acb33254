import { expect, test } from "vitest";
import { idOf, nodeFacts, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { dockerRequest as send } from "../../../../test/fixtures/docker-api.ts";

function two(): TestCluster {
  const cluster = new TestCluster();
  const addresses = ["/ip4/10.0.0.7/tcp/7400"];
  cluster.admitWith("alpha", { addresses, publishAddress: "0.0.0.0", engineVersion: "28.1" });
  cluster.admitWith("beta", { labels: { disk: "ssd" } });
  return cluster;
}

const SPEC = { Name: "second", Role: "manager", Availability: "drain", Labels: { zone: "1" } };
const UPDATE = "POST /nodes/beta/update?version=3";

test("all nodes are managers, with the addresses at which others reach them", async () => {
  const cluster = two();
  cluster.liveness("beta", "down");
  const { body } = await send(cluster, "GET /nodes");
  expect(body[0]).toMatchObject({
    Description: { Platform: { Architecture: "x86_64" }, Engine: { EngineVersion: "28.1" } },
    Status: { State: "ready", Addr: "10.0.0.7" },
    ManagerStatus: { Leader: true, Addr: "10.0.0.7:7400" },
  });
  expect(body[1].ManagerStatus).toEqual({ Reachability: "unreachable", Addr: "10.0.0.1:7400" });
});

test.each([
  ["role", "manager", 2],
  ["role", "worker", 0],
  ["name", "al", 1],
  ["node.label", "disk=ssd", 1],
])("the filter %s=%s finds %i nodes", async (name, value, count) => {
  const { body } = await send(two(), `GET /nodes?filters={"${name}":["${value}"]}`);
  expect(body).toHaveLength(count);
});

test("one of two updates wins, and the node's own facts neither prevent nor undo it", async () => {
  const cluster = two();
  const report = (volume: string): unknown =>
    cluster.apply({
      kind: "node-facts",
      node: idOf("beta"),
      facts: nodeFacts("beta", { labels: { disk: "ssd" }, volumes: [volume] }),
    });
  report("one");
  const specs = [SPEC, { ...SPEC, Availability: "pause" }];
  const answers = await Promise.all(specs.map((spec) => send(cluster, UPDATE, spec)));
  expect(answers.map(({ status }) => status)).toEqual([200, 500]);
  report("two");
  expect((await send(cluster, "GET /nodes/beta")).body.Spec).toEqual(SPEC);
  expect((await send(cluster, UPDATE, SPEC)).status).toBe(500);
});

test.each([
  [400, { Role: "leader" }],
  [400, { Availability: "" }],
  [501, { Labels: { "a b": "" } }],
  [413, { Labels: Object.fromEntries(Array.from({ length: 201 }, (_, n) => [`k${n}`, ""])) }],
])("an update that is refused with %i changes nothing", async (status, changes) => {
  const cluster = two();
  const before = cluster.state.findNode("beta");
  expect(await send(cluster, UPDATE, { ...SPEC, ...changes })).toMatchObject({ status });
  expect(cluster.state.findNode("beta")).toBe(before);
});

test("a demotion is answered when the node is a worker, and a promotion undoes it", async () => {
  const cluster = two();
  const demotion = send(cluster, UPDATE, { ...SPEC, Role: "worker" });
  await expect.poll(() => cluster.state.findNode("beta")?.role).toBe("demoting");
  cluster.apply({ kind: "node-demoted", node: idOf("beta") });
  expect((await demotion).status).toBe(200);
  const [worker, other] = (await send(cluster, 'GET /nodes?filters={"role":["worker"]}')).body;
  expect([worker.Spec.Role, worker.ManagerStatus, other]).toEqual(["worker", undefined, undefined]);
  await send(cluster, `POST /nodes/beta/update?version=${worker.Version.Index}`, SPEC);
  expect((await send(cluster, "GET /nodes/beta")).body.Spec).toEqual(SPEC);
});

test("a node that is up is removed only by force", async () => {
  const cluster = two();
  expect((await send(cluster, "DELETE /nodes/beta")).status).toBe(400);
  expect((await send(cluster, "DELETE /nodes/beta?force=1")).status).toBe(200);
  expect((await send(cluster, "GET /nodes/beta")).status).toBe(404);
});
