import { readFileSync } from "node:fs";
import { join } from "node:path";
import type Docker from "dockerode";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeView } from "../../contract/nodes.ts";
import { connect } from "../../runtime/docker/client.ts";
import { startDockerEngine } from "../fixtures/docker-engine.ts";
import type { RealCluster } from "../fixtures/real-cluster.ts";
import { IMAGE, runStack, served, slowly, startNode, succeeds } from "./stack.ts";

let cluster: RealCluster;
let client: Docker;

beforeAll(async () => {
  const engine = await startDockerEngine();
  await engine.importBusybox(IMAGE);
  client = connect(engine.address);
  await client.createContainer({ name: "operator", Image: IMAGE, Cmd: ["true"] });
  cluster = await startNode(process.env["DOCKER_HOST"] ?? "");
  await runStack(cluster, "sesame");
});
afterAll(() => cluster.stop());

test("names, a secret, a health check and a published port work", async () => {
  expect(await served(cluster, "sesame")).toHaveLength(2);
});

test("exec returns both outputs and the exit code", async () => {
  const script = "busybox wget -qO- http://db; echo bad >&2; exit 3";
  const ended = await cluster.node(1).orch("exec", "shop.web", "sh", "-c", script);
  expect(ended).toEqual({ code: 3, stdout: "sesame", stderr: "bad\n" });
});

test("logs shows the output", async () => {
  expect(await succeeds(cluster, "logs", "shop.db")).toContain("db is up");
});

test("cp copies in both directions", async () => {
  const back = join(cluster.folder, "back.txt");
  await succeeds(cluster, "cp", join(cluster.folder, "word.txt"), "shop.db:/data/copy");
  await succeeds(cluster, "cp", "shop.db:/data/copy", back);
  expect(readFileSync(back, "utf8")).toBe("sesame");
});

test("stats measures the tasks, if the engine has control groups", async () => {
  const { CgroupDriver }: { CgroupDriver: string } = await client.info();
  const table = await succeeds(cluster, "stats", "--no-stream");
  expect(table.includes("shop.db.1") || CgroupDriver === "none").toBe(true);
});

test("a node that was killed keeps its containers and the id of its engine", async () => {
  const node = cluster.node(1);
  const look = async (): Promise<unknown> => [
    (await served(cluster, "sesame")).map(({ id, attempts }) => [id, attempts]),
    (await node.get<NodeView>("/v1/nodes/n1")).engineId,
  ];
  const before = await look();
  await node.end("SIGKILL");
  await node.restart();
  expect(await look()).toEqual(before);
});

test("an unhealthy task is restarted", async () => {
  await succeeds(cluster, "exec", "shop.db", "sh", "-c", "echo >/tmp/ill");
  await expect.poll(async () => (await served(cluster, "sesame"))[0]?.attempts, slowly).toBe(2);
});

const left = async (): Promise<unknown> => [
  (await client.listContainers({ all: true }))
    .flatMap(({ Names }) => Names)
    .filter((name) => /operator|shop/u.test(name)),
  (await client.listNetworks()).map(({ Name }) => Name).filter((name) => name.includes("back")),
  (await client.listVolumes()).Volumes.map(({ Name }) => Name),
];

test("a removed job leaves only its volume and the operator's container", async () => {
  await succeeds(cluster, "stop", "shop");
  await succeeds(cluster, "job", "rm", "shop");
  await expect.poll(left).toEqual([["/operator"], [], ["shop_data"]]);
});
