import { expect, test } from "vitest";
import {
  idOf,
  jobPut,
  nodeFacts,
  serviceSpec,
  TestCluster,
} from "../../../../test/fixtures/cluster.ts";
import { dockerRequest as send } from "../../../../test/fixtures/docker-api.ts";

test.each([
  ["DELETE /volumes/shop_data", { status: 204, body: null }, ["b"]],
  // A node has crashed after its engine deleted the volume, and the client tries again.
  ["DELETE /volumes/shop_data", { status: 404, body: { message: "no such volume" } }, ["b"]],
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
      replicas: "own",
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

const GONE = { status: 204, body: null };

/** Runs the service `Name` with the volume `Source`. */
async function run(cluster: TestCluster, Name: string, Source: string): Promise<void> {
  const ContainerSpec = { Image: "db", Mounts: [{ Type: "volume", Source, Target: "/data" }] };
  await send(cluster, "POST /services/create", { Name, TaskTemplate: { ContainerSpec } });
  cluster.settle();
}

/** A cluster in which the removed service `db` has left a volume on the node `a`. */
async function leftBehind(volume: string): Promise<TestCluster> {
  const cluster = new TestCluster();
  cluster.admit("a");
  await run(cluster, "db", volume);
  await send(cluster, "DELETE /services/db");
  cluster.settle();
  cluster.admit("b");
  return cluster;
}

test("a volume that is made again after its removal attracts its service", async () => {
  const cluster = await leftBehind("data");
  await send(cluster, "DELETE /volumes/data", null, { engine: () => GONE });
  cluster.apply({
    kind: "node-facts",
    node: idOf("a"),
    facts: nodeFacts("a", { volumes: ["data"] }),
  });
  await run(cluster, "db", "data");
  expect([...cluster.state.volumes.values()]).toMatchObject([{ nodeName: "a", cause: "found" }]);
});

test("a slow removal does not forget newer data on another node", async () => {
  const cluster = await leftBehind("data");
  const put = cluster.log.find(({ command }) => command.kind === "service-put");
  const engine = (method: string): typeof GONE | null => {
    if (method !== "DELETE") return null;
    cluster.apply({ kind: "volume-forget", volume: "data", slot: null });
    cluster.apply({ kind: "node-availability", node: idOf("a"), availability: "cordoned" });
    if (put !== undefined) cluster.apply(put.command);
    cluster.settle();
    cluster.apply({ kind: "job-stop", job: "db", service: null });
    cluster.settle();
    return GONE;
  };
  await send(cluster, "DELETE /volumes/data", null, { engine });
  expect([...cluster.state.volumes.values()]).toMatchObject([{ nodeName: "b" }]);
});

test("a removal stops waiting when a new service mounts the volume", async () => {
  const cluster = await leftBehind("data");
  const puts = cluster.log.filter(({ command }) => command.kind === "service-put");
  const engine = (method: string): typeof GONE | null => {
    if (method !== "DELETE") return null;
    const put = puts.pop();
    if (put === undefined) return GONE;
    cluster.apply(put.command);
    return { status: 409, body: null };
  };
  expect((await send(cluster, "DELETE /volumes/data", null, { engine })).status).toBe(409);
});

test("a name with templates means another volume for each service", async () => {
  const volume = "{{.Service.Name}}-{{ .Task.Slot }}-{{.Node.Hostname}}";
  const cluster = await leftBehind(volume);
  await run(cluster, "cache", volume);
  expect(cluster.task("cache", "cache", 1).usedVolumes).toEqual([]);
  await send(cluster, "DELETE /volumes/db-1-a", null, { engine: () => GONE });
  expect([...cluster.state.volumes.values()]).toMatchObject([{ job: "cache" }]);
});

test("replicas stay with a relative path when a client scales their service", async () => {
  const cluster = new TestCluster();
  cluster.admit("a", "b");
  const path = { source: "/app/www", relative: "www", target: "/www" };
  const volumes = [{ kind: "bind", ...path, readOnly: true, shared: false } as const];
  cluster.apply({ ...jobPut("j", serviceSpec("web", { volumes })), caller: idOf("b") });
  const { Spec, Version } = (await send(cluster, "GET /services/j_web")).body;
  Spec.Mode.Replicated.Replicas = 2;
  Spec.TaskTemplate.ContainerSpec.Mounts.push({ Type: "tmpfs", Target: "/tmp" });
  await send(cluster, `POST /services/j_web/update?version=${Version.Index}`, Spec);
  cluster.settle();
  expect(cluster.live("j").map(({ node }) => node)).toEqual([idOf("b"), idOf("b")]);
});

test.each([
  ["DELETE /volumes/data", 409],
  ['POST /volumes/prune?filters={"all":["true"]}', 409],
  ["POST /v1.41/volumes/prune", 409],
  ['POST /v1.41/volumes/prune?filters={"label!":["keep"]}', 200],
  ["POST /volumes/prune", 200],
])("with the data of a stopped job, %s gets %i", async (line, status) => {
  const cluster = new TestCluster();
  cluster.admit("a");
  await run(cluster, "db", "data");
  cluster.apply({ kind: "job-stop", job: "db", service: null });
  cluster.settle();
  const methods: string[] = [];
  const answer = await send(cluster, line, null, {
    engine: (method) => {
      methods.push(method);
      return { status: 200, body: { Volumes: [{ Name: "data" }] } };
    },
  });
  expect([answer.status, methods.some((each) => each !== "GET")]).toEqual([status, status === 200]);
});
