import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { taskId } from "../../../state/ids.ts";
import { EngineBench, specOf } from "../../../test/compliance/engine.ts";
import { startDockerEngine } from "../../../test/fixtures/docker-engine.ts";
import { EngineProxy } from "../../../test/fixtures/engine-proxy.ts";
import { ownerOf } from "../../../test/fixtures/owner.ts";
import { connect } from "../client.ts";
import { DockerDriver } from "../driver.ts";
import { Survey } from "./survey.ts";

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

test("one failed health check is reported, and a quiet container is not inspected", async () => {
  const engine = await startDockerEngine();
  onTestFinished(() => engine.stop());
  await engine.importBusybox(IMAGE);
  const owner = ownerOf("node-faltering", { clusterId: "cluster-12345678" });
  const bench = new EngineBench(new DockerDriver({ ...owner, address: engine.address }));
  const inspections = vi.spyOn(Survey.prototype, "inspect");
  onTestFinished(async () => {
    inspections.mockRestore();
    await bench.removeAll();
    await bench.driver.close();
  });
  const health = {
    test: ["CMD-SHELL", "echo >>/checks; if [ -e /broken ]; then echo behind; exit 1; fi"],
    intervalMs: 200,
    timeoutMs: 20_000,
    retries: 1_000,
    startPeriodMs: null,
    startIntervalMs: null,
  };
  const command = ["/bin/sh", "-c", "trap 'exit 143' TERM; while :; do sleep 0.1; done"];
  await bench.runs(specOf({ image: IMAGE, commands: { forever: [] } }, TASK, { command, health }));
  const run = (script: string): Promise<void> =>
    bench.does({ kind: "test", task: TASK, argv: ["/bin/sh", "-c", script], timeoutMs: 30_000 });
  const last = (): unknown => [bench.heard.at(-1)?.health, bench.heard.at(-1)?.failedCheck];
  const SOON = { timeout: 30_000 };
  const checks = "rm /checks; until [ $(cat /checks | wc -l) -ge 5 ]; do sleep 0.1; done";
  await expect.poll(last, SOON).toEqual(["healthy", undefined]);
  await run(checks);
  inspections.mockClear();
  // The active check of a standby fails all the time.
  await run("exit 1");
  await run(checks);
  expect(inspections).not.toHaveBeenCalled();
  await run("echo >/broken");
  await expect.poll(last, SOON).toEqual(["healthy", "exit code 1: «behind»"]);
  await run("rm /broken");
  await expect.poll(last, SOON).toEqual(["healthy", undefined]);
});
