import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { EngineBench, specOf } from "../../test/compliance/engine.ts";
import { startDockerEngine } from "../../test/fixtures/docker-engine.ts";
import { EngineProxy } from "../../test/fixtures/engine-proxy.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import { connect } from "./client.ts";
import { DockerDriver } from "./driver.ts";

const IMAGE = "orch-test/busybox:1";
const TASK = taskId("1-0");

test("a stop reaches a container that the engine neither lists nor inspects", async () => {
  const engine = await startDockerEngine();
  onTestFinished(() => engine.stop());
  await engine.importBusybox(IMAGE);
  const folder = mkdtempSync(join(tmpdir(), "orch-survey-"));
  const path = join(folder, "proxy.sock");
  const proxy = new EngineProxy(engine.address.kind === "socket" ? engine.address.path : "");
  await proxy.listen(path);
  const owner = ownerOf("node-unlisted", { clusterId: "cluster-12345678" });
  const bench = new EngineBench(new DockerDriver({ ...owner, address: { kind: "socket", path } }));
  onTestFinished(async () => {
    proxy.harm = () => null;
    await bench.removeAll();
    await bench.driver.close();
    proxy.close();
    rmSync(folder, { recursive: true });
  });
  const command = ["/bin/sh", "-c", "trap 'exit 143' TERM; while :; do sleep 0.1; done"];
  await bench.runs(specOf({ image: IMAGE, commands: { forever: [] } }, TASK, { command }));
  proxy.harm = (url) =>
    url.includes("/containers/json") ? "empty" : url.includes("/json") ? "fails" : null;
  expect(await bench.statuses()).toEqual([]);
  await bench.does({ kind: "stop", task: TASK, graceMs: 1_000 });
  const filters = { label: [`orch.node=${owner.nodeId}`] };
  const found = await connect(engine.address).listContainers({ all: true, filters });
  expect(found.map(({ State }) => State)).toEqual(["exited"]);
});
