import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { sendArtifact, sendFile } from "../../cli/artifacts/send.ts";
import { Client } from "../../cli/client/client.ts";
import { parseHost } from "../../cli/client/endpoint.ts";
import { fileAsBlob, hashOfFile } from "../../runtime/blobs.ts";
import { patient, RealCluster, type RealNode } from "../fixtures/real-cluster.ts";

let cluster: RealCluster;
let client: Client;

beforeAll(async () => {
  const flags = ["--driver", "process", "--image-budget", "40m"];
  cluster = await RealCluster.start({ nodes: 3, spare: 1, flags });
  const { token } = await cluster.node(1).get<{ token: string }>("/v1/nodes/token");
  cluster.node(4).spawn("join", cluster.node(1).listen, "--token", token, "--no-vote");
  await cluster.node(4).ready();
  const endpoints = cluster.nodes
    .toReversed()
    .map(({ socketPath }) => parseHost(`unix://${socketPath}`, null));
  client = new Client({ endpoints, timeoutMs: 30_000, onConnected: () => {} });
});

afterAll(async () => {
  await client.close();
  await cluster.stop();
});

function fileOf(sizeMib: number): string {
  const path = join(cluster.folder, randomBytes(4).toString("hex"));
  writeFileSync(path, randomBytes(sizeMib << 20));
  return path;
}

function holdersOf(hash: string): RealNode[] {
  const path = (node: RealNode) => join(node.dataDir, "artifacts/blobs", hash.slice(7));
  return cluster.running.filter((node) => existsSync(path(node)));
}

const send = (path: string, report = () => {}) =>
  sendFile(client, { kind: "package", name: "file", path }, report);

test("two clients send one file at once, and three of four nodes keep it", async () => {
  const path = fileOf(2);
  const [key = ""] = await Promise.all([send(path), send(path)]);
  await expect.poll(() => holdersOf(key).length, patient).toBe(3);
});

test("a file above the budget and a file that has changed on the way are refused", async () => {
  await expect(send(fileOf(41))).rejects.toThrow(/No node can hold file.*its budget is 40 MiB/u);
  const [path, key] = [fileOf(1), await hashOfFile(fileOf(1))];
  const about = {
    kind: "package",
    name: "file",
    key,
    architecture: null,
    createdMs: null,
    origin: "job",
  } as const;
  const sources = new Map([[key, { path, pack: fileAsBlob }]]);
  const sent = sendArtifact(
    client,
    about,
    () => {},
    async () => ({ blobs: [key], sources }),
  );
  await expect(sent).rejects.toThrow("is damaged");
  expect(holdersOf(key)).toEqual([]);
});

test("the node that takes an upload dies, and the others get the file", async () => {
  const first = cluster.nodes.find(({ socketPath }) => socketPath === client.endpoint.socketPath);
  let killed;
  const key = await send(fileOf(8), () => void (killed ??= first?.end("SIGKILL")));
  await killed;
  expect(readdirSync(join(first?.dataDir ?? "", "artifacts/parts"))).toHaveLength(1);
  await expect.poll(() => holdersOf(key).length, patient).toBe(3);
});
