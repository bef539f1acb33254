import { randomBytes, randomUUID } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  watch,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { sendArtifact, sendFile } from "../../cli/artifacts/send.ts";
import { Client } from "../../cli/client/client.ts";
import { parseHost } from "../../cli/client/endpoint.ts";
import { present } from "../../lib/assert.ts";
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
  client = newClient();
});

afterAll(async () => {
  await client.close();
  await cluster.stop();
});

/** It asks the node that holds no log first. */
function newClient(): Client {
  const endpoints = cluster.nodes
    .toReversed()
    .map(({ socketPath }) => parseHost(`unix://${socketPath}`, null));
  return new Client({ endpoints, timeoutMs: 30_000, onConnected: () => {} });
}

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

/** Sends a file that a job needs, and returns its key when three nodes have stored it. */
async function needed(job: string, sizeMib: number): Promise<string> {
  const content = await send(fileOf(sizeMib));
  const folders = [{ source: "./data", target: "/data", content }];
  const web = { command: ["true"], deploy: { replicas: 0 }, "x-orch": { folders } };
  const answer = await cluster.put(cluster.node(1), job, JSON.stringify({ services: { web } }));
  expect(answer.text).toContain(job);
  expect(answer.status).toBeLessThan(300);
  await expect.poll(() => holdersOf(content).length, patient).toBe(3);
  return content;
}

/** A listing makes the manager look at the holders, which it otherwise does every ten minutes. */
async function copiesAfterLook(key: string): Promise<number> {
  await cluster.running[0]?.request("/v1/images");
  return holdersOf(key).length;
}

test("two clients send one file at once, and three of four nodes keep it", async () => {
  const path = fileOf(2);
  const [key] = await Promise.all([send(path), send(path)]);
  await expect.poll(() => holdersOf(key).length, patient).toBe(3);
});

test("holders get a file while it is uploaded, and a piece may overtake another", async () => {
  const path = fileOf(6);
  const [hash, upload, bytes] = [await hashOfFile(path), randomUUID(), readFileSync(path)];
  const put = (offset: number, end: number) =>
    client.putPiece("/v1/uploads/{upload}/{hash}", {
      upload,
      hash,
      offset,
      body: bytes.subarray(offset, end),
    });
  await put(0, 1 << 20);
  await Promise.all([put(5 << 20, 6 << 20), put(1 << 20, 5 << 20)]);
  const sizes = () =>
    [1, 2, 3].map((at) => {
      const part = join(cluster.node(at).dataDir, "artifacts/parts", hash.slice(7));
      return statSync(part, { throwIfNoEntry: false })?.size;
    });
  await expect.poll(sizes, patient).toEqual([6 << 20, 6 << 20, 6 << 20]);
  expect(holdersOf(hash)).toEqual([]);
  await send(path);
  await expect.poll(() => holdersOf(hash).length, patient).toBe(3);
  await expect.poll(sizes, patient).toEqual([undefined, undefined, undefined]);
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
  const sent = sendArtifact(
    client,
    about,
    () => {},
    async (upload) => upload.sendFiles(new Map([[key, path]]), fileAsBlob).then(() => [key]),
  );
  await expect(sent).rejects.toThrow("is damaged");
  expect(holdersOf(key)).toEqual([]);
});

test("an upload passes over a node that cannot write it", async () => {
  const parts = join(cluster.node(4).dataDir, "artifacts/parts");
  mkdirSync(dirname(parts), { recursive: true });
  rmSync(parts, { recursive: true, force: true });
  writeFileSync(parts, "");
  const own = newClient();
  onTestFinished(() => own.close().then(() => rmSync(parts)));
  const key = await sendFile(own, { kind: "package", name: "file", path: fileOf(1) }, () => {});
  await expect.poll(() => holdersOf(key).length, patient).toBe(3);
});

test("a lost copy of a needed file is replaced", async () => {
  const key = await needed("small", 1);
  rmSync(join(present(holdersOf(key)[0], "it is held").dataDir, "artifacts/blobs", key.slice(7)));
  await expect.poll(() => copiesAfterLook(key), patient).toBe(3);
});

test("the node that takes an upload dies, and the others get the file", async () => {
  const first = cluster.nodes.find(({ socketPath }) => socketPath === client.endpoint.socketPath);
  let killed: Promise<unknown> | undefined;
  const key = await send(fileOf(8), () => void (killed ??= first?.end("SIGKILL")));
  await killed;
  expect(readdirSync(join(first?.dataDir ?? "", "artifacts/parts"))).toHaveLength(1);
  await expect.poll(() => holdersOf(key).length, patient).toBe(3);
});

test("a holder dies while another node copies from it, and the next one continues", async () => {
  const key = await needed("large", 16);
  // The manager is the last source, so the copy begins with the other node.
  const manager = await cluster.manager();
  const [taker, source] = cluster.running.filter((node) => node !== manager);
  const folder = join(present(taker, "three nodes run").dataDir, "artifacts");
  mkdirSync(join(folder, "parts"), { recursive: true });
  let killed: Promise<unknown> | undefined;
  const watcher = watch(join(folder, "parts"), () => void (killed ??= source?.end("SIGKILL")));
  onTestFinished(() => watcher.close());
  rmSync(join(folder, "blobs", key.slice(7)));
  // A look finds nothing missing while the first copy is still being completed.
  const hasBegun = () => manager.get("/v1/images").then(() => killed !== undefined);
  await expect.poll(hasBegun, patient).toBe(true);
  await expect.poll(() => holdersOf(key).includes(present(taker, "it runs")), patient).toBe(true);
  await killed;
  expect(source?.isRunning).toBe(false);
  expect(manager.logEnd()).not.toContain(`Cannot take ${key.slice(0, 19)}`);
});
