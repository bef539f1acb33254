import { mkdirSync, mkdtempSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../runtime/docker/client.ts";
import { startDockerEngine } from "../fixtures/docker-engine.ts";
import { orch } from "../fixtures/orch-process.ts";
import { PASSWORD, Registry, USER } from "../fixtures/registry.ts";
import { slowly, startNode, succeeds } from "./stack.ts";

test("on a full disk a new job waits, an update works, and its old image is removed", async () => {
  const engine = await startDockerEngine();
  const client = connect(engine.address);
  const { DockerRootDir: root }: { DockerRootDir: string } = await client.info();
  // This test must never fill a real disk. inside.ts gives the engine a small one.
  expect(statfsSync(root).blocks * statfsSync(root).bsize).toBeLessThan(2 ** 30);
  const filler = join(root, "filler");
  onTestFinished(() => rmSync(filler, { recursive: true, force: true }));
  const registry = new Registry(mkdtempSync(join(tmpdir(), "registry-")));
  onTestFinished(() => registry.stop());
  await registry.listen();
  const cluster = await startNode(process.env["DOCKER_HOST"] ?? "", "auto");
  onTestFinished(() => cluster.stop());
  const cli = (line: string): Promise<string> => succeeds(cluster, ...line.split(" "));
  const ORCH_HOST = `unix://${cluster.node(1).socketPath}`;
  await orch(["registry", "login", registry.host, "-u", USER], { ORCH_HOST }, PASSWORD);
  const [first, second] = [await registry.push("first", ""), await registry.push("second", "")];
  await engine.importBusybox("operator/own:1");
  const images = async (): Promise<string> => JSON.stringify(await client.listImages());
  await cli(`run --name app --image ${first}`);
  await cluster.node(1).end("SIGKILL");
  await cluster.node(1).restart();
  expect(await images()).toContain("/first");

  const { bavail, blocks, bsize } = statfsSync(root);
  writeFileSync(filler, Buffer.alloc(Math.floor(bavail - blocks * 0.08) * bsize));
  await expect.poll(() => cli("node ls"), slowly).toContain("ready, disk pressure");
  await cli(`run --name late --image ${second} --no-wait`);
  await expect.poll(() => cli("ps late"), slowly).toContain("1 has disk pressure");
  await cli(`run --name app --image ${second}`);
  await expect.poll(images, slowly).not.toContain("/first");
  expect(await images()).toContain("operator/own");
  rmSync(filler);
  await expect.poll(() => cli("ps late"), slowly).toContain("running");

  mkdirSync(filler);
  for (let left = statfsSync(root).ffree; left > 500; left--)
    writeFileSync(join(filler, String(left)), "");
  await expect.poll(() => cli("events"), slowly).toContain("Docker engine has few free inodes");
}, 300_000);
