import { expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { dockerRequest as send } from "../../../../test/fixtures/docker-api.ts";

test.each([
  ["DELETE /volumes/shop_data", { status: 204, body: null }, ["b"]],
  ["DELETE /volumes/shop_data", { status: 500, body: { message: "busy" } }, ["a", "b"]],
  ["POST /volumes/prune", { status: 200, body: { VolumesDeleted: ["shop_data"] } }, ["b"]],
  ["POST /volumes/prune", { status: 200, body: { VolumesDeleted: null } }, ["a", "b"]],
])("after %s with the answer %j, the data is expected on %j", async (line, answer, nodes) => {
  const cluster = new TestCluster();
  cluster.admit("a", "b");
  const volumes = [
    {
      kind: "named",
      name: "data",
      target: "/data",
      readOnly: false,
      shared: false,
      driver: null,
    } as const,
  ];
  cluster.put("shop", serviceSpec("db", { volumes, replicas: 2 }));
  cluster.settle();
  cluster.apply({ kind: "job-remove", job: "shop", force: true });
  cluster.settle();
  const inUse = answer.status === 204 ? [{ status: 409, body: null }] : [];
  expect(await send(cluster, line, null, { engine: () => inUse.pop() ?? answer })).toEqual(answer);
  expect([...cluster.state.volumes.values()].map(({ nodeName }) => nodeName).toSorted()).toEqual(
    nodes,
  );
});
