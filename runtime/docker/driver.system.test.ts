import { createServer } from "node:net";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from "vitest";
import type { TaskId } from "../../state/ids.ts";
import { taskId } from "../../state/ids.ts";
import { EngineBench, eventually, specOf } from "../../test/compliance/engine.ts";
import type { DockerEngine } from "../../test/fixtures/docker-engine.ts";
import { startDockerEngine } from "../../test/fixtures/docker-engine.ts";
import type { ContainerSpec } from "../engine.ts";
import { connect } from "./client.ts";
import { askEngines } from "./presence.ts";
import { DockerDriver } from "./driver.ts";
import { followVolumes } from "./data/volumes.ts";
import { DockerStorage } from "./images/cleanup.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import type { Owner } from "../owner.ts";
import { requireNeeds } from "./needs.ts";

const IMAGE = "orch-test/busybox:1";
const OWNER = ownerOf("node-a", { clusterId: "cluster-12345678" });
const TASK = taskId("1-0");

let engine: DockerEngine;
let bench: EngineBench;

beforeAll(async () => {
  engine = await startDockerEngine();
  await engine.importBusybox(IMAGE);
});
afterAll(() => engine.stop());
beforeEach(() => {
  bench = open();
});
afterEach(async () => {
  await bench.removeAll();
  await bench.driver.close();
});

function open(owner: Owner = OWNER): EngineBench {
  return new EngineBench(new DockerDriver({ ...owner, address: engine.address }));
}

function spec(
  script: string,
  change: Partial<ContainerSpec> = {},
  task: TaskId = TASK,
): ContainerSpec {
  const command = ["/bin/sh", "-c", `trap 'exit 143' TERM; ${script}`];
  return specOf({ image: IMAGE, commands: { forever: [] } }, task, { command, ...change });
}

const FOREVER = "while :; do sleep 0.1; done";

test("a container has its name, labels, limits and mounts", async () => {
  const client = connect(engine.address);
  await bench.runs(
    spec("echo kept >/data/file; cat /proc/mounts; pwd; " + FOREVER, {
      limits: { cpuMilli: 500, memoryMib: 64 },
      workingDir: "/tmp",
      options: { labels: { "com.docker.swarm.task.id": "forged" } },
      volumes: [
        {
          kind: "named",
          name: "data",
          target: "/data",
          readOnly: false,
          driver: null,
          shared: false,
        },
        { kind: "tmpfs", target: "/fast", sizeMib: 4 },
        { kind: "bind", source: "/etc", target: "/host", readOnly: true, shared: false },
      ],
    }),
  );
  const [found] = await client.listContainers({ filters: { label: ["orch.task=1-0"] } });
  expect(found?.Names).toEqual(["/shop_web.1.1-0"]);
  expect(found?.Labels).toMatchObject({
    "orch.cluster": OWNER.clusterId,
    "orch.node": OWNER.nodeId,
    "orch.slot": "shop.web.1",
    "orch.job": "shop",
    "com.docker.stack.namespace": "shop",
    "com.docker.swarm.task.id": "1-0",
    "orch.service": "web",
  });
  const { HostConfig: host } = await client.getContainer(found?.Id ?? "").inspect();
  expect(host).toMatchObject({
    NanoCpus: 500_000_000,
    Memory: 67_108_864,
    RestartPolicy: { Name: "no" },
  });
  const { signal } = new AbortController();
  const lines: string[] = [];
  for await (const line of bench.driver.logs(TASK, {
    follow: true,
    tail: null,
    since: null,
    signal,
  })) {
    lines.push(line.text);
    if (line.text === "/tmp") break;
  }
  expect(lines.join("\n")).toMatch(/ \/data .* rw/u);
  expect(lines.join("\n")).toMatch(/ \/fast tmpfs rw.*size=4096k/u);
  expect(lines.find((line) => line.includes(" /host "))).toMatch(/ ro[, ]/u);
  await bench.does({ kind: "remove", task: TASK });
  const volume = client.getVolume("shop_data");
  expect(await volume.inspect()).toMatchObject({ Name: "shop_data" });
  await volume.remove();
});

test("the output of both streams is complete and in order, and `tail` and `since` limit it", async () => {
  await bench.runs(
    spec("i=0; while [ $i -lt 500 ]; do i=$((i+1)); echo line $i; done; echo problem >&2"),
  );
  await bench.hears(TASK, ["running", "exited"]);
  const { signal } = new AbortController();
  const all: string[] = [];
  const errors: string[] = [];
  for await (const line of bench.driver.logs(TASK, {
    follow: false,
    tail: null,
    since: null,
    signal,
  })) {
    (line.stream === "stdout" ? all : errors).push(line.text);
  }
  expect(all).toEqual(Array.from({ length: 500 }, (_, index) => `line ${index + 1}`));
  expect(errors).toEqual(["problem"]);
  const tail: string[] = [];
  for await (const line of bench.driver.logs(TASK, {
    follow: false,
    tail: 2,
    since: null,
    signal,
  })) {
    tail.push(line.text);
  }
  expect(tail).toHaveLength(2);
});

test("a container that ran out of memory says so if the engine noticed it", async () => {
  const limits = { cpuMilli: null, memoryMib: 8 };
  const said: (string | undefined)[] = [];
  // With version 1 of control groups, the engine may not notice that a container ran out of memory
  // if the container dies immediately. So try up to 20 containers.
  while (!said.includes("out of memory") && said.length < 20) {
    const task = taskId(`${said.length + 1}-0`);
    await bench.runs(spec("exec dd if=/dev/zero of=/dev/null bs=64M", { limits }, task));
    const status = await bench.hears(task, ["running", "exited"]);
    expect(status.exitCode).toBe(137);
    said.push(status.message);
  }
  expect(said.at(-1)).toBe("out of memory");
  expect(new Set(said.slice(0, -1))).toEqual(new Set(said.length > 1 ? ["killed by SIGKILL"] : []));
});

test("a node still recognises its containers after the cluster's id has changed", async () => {
  await bench.runs(spec(FOREVER));
  const recovered = open({ ...OWNER, clusterId: "recovered-12345678" });
  expect(await recovered.status(TASK)).toMatchObject({ state: "running" });
  await recovered.does({ kind: "remove", task: TASK });
  expect(await bench.statuses()).toEqual([]);
});

test("a volume that must have data is not created anew if it is gone", async () => {
  const client = connect(engine.address);
  await client.createVolume({ Name: "shop_there" });
  const usedVolumes = ["shop_there", "shop_gone"];
  const gone = await bench.step({ kind: "create", spec: spec(FOREVER, { usedVolumes }) });
  expect(gone).toMatchObject({
    kind: "failed",
    fault: { code: "engine-refused", message: expect.stringContaining("shop_gone") },
  });
  await bench.does({ kind: "create", spec: spec(FOREVER, { usedVolumes: ["shop_there"] }) });
});

test("a new volume is reported, and no task is created while Compose's container writes to it", async () => {
  const client = connect(engine.address);
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  let names: readonly string[] | null = null;
  void followVolumes(engine.address, (now) => (names = now), stop.signal);
  await vi.waitUntil(() => names !== null, 30_000);
  const old = await client.createContainer({
    Image: IMAGE,
    Cmd: ["sleep", "600"],
    Labels: { "com.docker.compose.service": "web" },
    HostConfig: { Binds: ["shop_earlier:/d"], NetworkMode: "none" },
  });
  await old.start();
  await vi.waitUntil(() => names?.includes("shop_earlier"), 30_000);
  const volume = {
    kind: "named",
    name: "earlier",
    target: "/d",
    driver: null,
    shared: false,
  } as const;
  const writer = spec(FOREVER, { volumes: [{ ...volume, readOnly: false }] });
  const outcome = await bench.step({ kind: "create", spec: writer });
  await old.remove({ force: true });
  expect(outcome).toMatchObject({ kind: "failed", fault: { code: "conflict" } });
  await bench.does({ kind: "create", spec: writer });
  await bench.removeAll();
  await client.getVolume("shop_earlier").remove();
});

test("the VOLUME of an image outlives a task, but a new job of the same name gets a new one", async () => {
  const client = connect(engine.address);
  const model = await client.createContainer({
    Image: IMAGE,
    Cmd: ["sh"],
    Volumes: { "/kept/": {}, "/fast": {} },
  });
  await model.commit({ repo: "orch-test/with-volume", tag: "1" });
  await model.remove({ v: true });
  const keys = { image: "orch-test/with-volume:1", options: { tmpfs: ["/fast:size=1m"] } };
  const nowMs = Date.now();
  const seen: string[] = [];
  for (const [i, volumesSinceMs] of [nowMs, nowMs, nowMs + 1].entries()) {
    const task = taskId(`v-${i}`);
    await bench.runs(
      spec(`touch /kept/${i}; echo /kept/*; ${FOREVER}`, { ...keys, volumesSinceMs }, task),
    );
    seen.push((await bench.firstLine(task)).text);
    expect(await bench.status(task)).toMatchObject({ hasVolumes: true, anonymous: ["/kept"] });
    await bench.does({ kind: "remove", task });
  }
  expect(seen).toEqual(["/kept/0", "/kept/0 /kept/1", "/kept/2"]);
  const copied = { ...keys, usedAnonymous: ["/kept"] };
  const pruned = spec(FOREVER, { ...copied, volumesSinceMs: nowMs + 2 });
  await expect(bench.runs(pruned)).rejects.toThrow("no longer on this node");
  await expect(requireNeeds(client, pruned)).rejects.toHaveProperty(
    "fault.hint",
    expect.stringMatching(/^If it has a/),
  );

  // Only the path that another container provides is left out.
  const other = await client.createContainer({
    Image: IMAGE,
    Cmd: ["sh"],
    Volumes: { "/fast": {} },
  });
  onTestFinished(() => other.remove({ v: true }));
  const options = { volumesFrom: [`container:${other.id}:ro`] };
  const script = `touch /fast/x 2>&-; echo /kept/* /fast/*; ${FOREVER}`;
  await bench.runs(spec(script, { ...copied, options, volumesSinceMs: nowMs }));
  expect((await bench.firstLine(TASK)).text).toBe("/kept/0 /kept/1 /fast/*");
});

test("a container of another cluster with the same name is not touched, and does not prevent a create", async () => {
  const other = open(ownerOf("node-b", { clusterId: "other-87654321" }));
  await other.runs(spec(FOREVER));
  await bench.runs(spec(FOREVER));
  expect((await bench.statuses()).length).toBe(1);
  await bench.does({ kind: "remove", task: TASK });
  expect(await other.status(TASK)).toMatchObject({ state: "running" });
  expect(other.states(TASK)).toEqual(["running"]);
  await other.removeAll();
  await other.driver.close();
});

test("a container that a user removed is reported as gone, and a killed one as exited", async () => {
  const client = connect(engine.address);
  await bench.runs(spec(FOREVER));
  const [found] = await client.listContainers({ filters: { label: ["orch.task=1-0"] } });
  const container = client.getContainer(found?.Id ?? "");
  await container.kill({ signal: "SIGKILL" });
  expect(await bench.hears(TASK, ["running", "exited"])).toMatchObject({
    exitCode: 137,
    message: "killed by SIGKILL",
  });
  await container.remove();
  await bench.hears(TASK, ["running", "exited", "gone"]);
});

test.each<[string, Partial<ContainerSpec>, string]>([
  [
    "a command that does not exist in the image",
    { command: ["no-such-command"] },
    "no-such-command",
  ],
  [
    "a path that does not exist on the node",
    {
      volumes: [
        { kind: "bind", source: "/no/such/path", target: "/x", readOnly: false, shared: false },
      ],
    },
    "/no/such/path",
  ],
])("%s is named in the refusal", async (_, change, named) => {
  const created = await bench.step({ kind: "create", spec: spec(FOREVER, change) });
  const outcome =
    created.kind === "failed" ? created : await bench.step({ kind: "start", task: TASK });
  expect(outcome).toMatchObject({ kind: "failed", fault: { code: "engine-refused" } });
  expect(JSON.stringify(outcome)).toContain(named);
});

describe("an engine that restarts", () => {
  test("every exit is reported once, and steps fail with engine-unavailable in the meantime", async () => {
    const [ending, living, fresh] = [taskId("2-0"), taskId("2-1"), taskId("2-2")];
    await bench.runs(spec("sleep 1; exit 6", {}, ending));
    await bench.runs(spec(FOREVER, {}, living));
    await bench.hears(living, ["running"]);
    await engine.kill();
    for (const step of [
      { kind: "create", spec: spec(FOREVER, {}, fresh) },
      { kind: "start", task: living },
      { kind: "stop", task: living, graceMs: 100 },
      { kind: "remove", task: living },
    ] as const) {
      expect(await bench.step(step)).toMatchObject({
        kind: "failed",
        fault: { code: "engine-unavailable" },
      });
    }
    await expect(bench.statuses()).rejects.toThrow("cannot list containers now");
    await expect(bench.driver.ping()).rejects.toMatchObject({
      fault: { code: "engine-unavailable" },
    });
    await engine.restart();
    await eventually("the end is heard", () => bench.states(ending).includes("exited"));
    await bench.runs(spec("exit 4", {}, fresh));
    await bench.hears(fresh, ["running", "exited"]);
    const statuses = await bench.statuses();
    for (const task of [ending, living]) {
      const last = bench.heard.findLast((status) => status.task === task);
      expect(statuses.find((status) => status.task === task)).toEqual(last);
      expect(bench.states(task).filter((state) => state === "exited").length).toBeLessThanOrEqual(
        1,
      );
    }
    await bench.does({ kind: "remove", task: living });
  });

  test("a driver that was created before the engine started works afterwards", async () => {
    await bench.runs(spec(FOREVER));
    await bench.driver.close();
    await engine.kill();
    bench = open();
    const before = await bench.step({ kind: "start", task: TASK });
    expect(before).toMatchObject({ kind: "failed", fault: { code: "engine-unavailable" } });
    await engine.restart();
    await eventually("it tells what is there", () => bench.states(TASK).length > 0);
    await bench.does({ kind: "start", task: TASK });
    await eventually("it hears of the start", () => bench.states(TASK).at(-1) === "running");
  });
});

test("an image's own health check counts from the start of the container", async () => {
  const client = connect(engine.address);
  const checked = "orch-test/checked:1";
  await bench.runs(spec(FOREVER));
  const [made] = await client.listContainers({ filters: { label: [`orch.task=${TASK}`] } });
  const changes = 'HEALTHCHECK --interval=100ms --retries=100 CMD ["ls", "/tmp/up"]';
  const [repo, tag] = checked.split(":");
  await client.getContainer(made?.Id ?? "").commit({ repo, tag, changes });
  const task = taskId("1-1");
  const off = taskId("1-2");
  const none = { intervalMs: null, timeoutMs: null, startPeriodMs: null, startIntervalMs: null };
  const health = { ...none, retries: null, test: ["NONE"] };
  await bench.runs(spec(`sleep 1; echo >/tmp/up; ${FOREVER}`, { image: checked }, task));
  await bench.runs(spec(FOREVER, { image: checked, health }, off));
  await eventually(
    "the check passes",
    async () => (await bench.status(task))?.health === "healthy",
  );
  const first = bench.heard.find((status) => status.task === task);
  expect(first).toMatchObject({ state: "running", health: "starting" });
  expect(await bench.status(off)).toMatchObject({ state: "running", health: null });
});

test("an engine that accepts connections but never answers is not used", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-mute-"));
  const path = join(folder, "docker.sock");
  const sockets = new Set<{ destroy: () => void }>();
  const server = createServer((socket) => sockets.add(socket));
  server.listen(path);
  await once(server, "listening");
  const before = performance.now();
  const silent = [{ kind: "socket", path }] as const;
  expect(await askEngines(silent, 2_000)).toMatchObject({ kind: "away" });
  expect(performance.now() - before).toBeLessThan(5_000);
  const mute = new EngineBench(new DockerDriver({ ...OWNER, address: { kind: "socket", path } }));
  expect(await mute.step({ kind: "stop", task: TASK, graceMs: 0 })).toMatchObject({
    kind: "failed",
    fault: { code: "engine-unavailable" },
  });
  await mute.driver.close();
  for (const socket of sockets) socket.destroy();
  server.close();
  rmSync(folder, { recursive: true });
});

test("only images that the node has pulled, and that nobody uses, are removed", async () => {
  const client = connect(engine.address);
  const owner = { ...OWNER, folder: mkdtempSync(join(tmpdir(), "orch-images-")) };
  const prefix = `orch-test/clean-${process.pid}`;
  const storage = new DockerStorage(client, owner);
  const load = (tag: string): Promise<void> => engine.importBusybox(`${prefix}:${tag}`);
  for (const tag of ["unused", "used", "tagged"])
    await storage.pulling(`${prefix}:${tag}`, () => load(tag));
  await load("own");
  // The pull finds that the operator's image is up to date.
  await storage.pulling(`${prefix}:own`, () => Promise.resolve());
  await client.getImage(`${prefix}:tagged`).tag({ repo: prefix, tag: "mine" });
  // A pull of the operator's tag does not make it a tag of the node.
  await storage.pulling(`${prefix}:mine`, () => Promise.resolve());
  const container = await client.createContainer({ Image: `${prefix}:used`, Cmd: ["true"] });
  const nowMs = Date.now();
  const after = (hours: number, isUrgent: boolean): Promise<readonly string[]> =>
    new DockerStorage(client, owner).removeImages(isUrgent, nowMs + hours * 3_600_000);

  await storage.reserve(`${prefix}:unused`);
  expect(await storage.removeImages(true, nowMs + 60_000)).toEqual([]);
  expect(await after(1, false)).toEqual([]);
  expect(await after(1, true)).toEqual([`${prefix}:unused`]);
  await container.remove();
  expect(await after(24.5, false)).toEqual([]);
  expect(await after(25, false)).toEqual([`${prefix}:used`]);
  expect(await after(100, true)).toEqual([]);
  // This fails if one of them is gone.
  for (const tag of ["own", "tagged", "mine"]) await client.getImage(`${prefix}:${tag}`).remove();
  rmSync(owner.folder, { recursive: true });
});

test("a container_name passes from Compose's container to the running task, and back", async () => {
  const client = connect(engine.address);
  const Labels = { "com.docker.compose.project": "named" };
  const original = await client.createContainer({
    name: "db",
    Image: IMAGE,
    Cmd: ["true"],
    Labels,
  });
  onTestFinished(() => original.remove());
  const holder = async (): Promise<string | undefined> =>
    (await client.getContainer("db").inspect()).Config.Labels["orch.task"];
  const [next, options] = [taskId("2-0"), { containerName: "db", labels: Labels }];
  await bench.runs(spec(FOREVER, { options }));
  await bench.runs(spec(FOREVER, { options }, next));
  expect(await holder()).toBe(TASK);
  await bench.does({ kind: "stop", task: TASK, graceMs: 1_000 });
  expect(await holder()).toBe(next);
  await bench.does({ kind: "stop", task: next, graceMs: 1_000 });
  expect((await original.inspect()).Name).toBe("/db");
});

test("a container that another program creates anew with another image says so", async () => {
  const client = connect(engine.address);
  await bench.runs(spec(FOREVER));
  expect((await bench.status(TASK))?.otherImage).toBeUndefined();
  const old = client.getContainer(bench.driver.containerIdOf?.(TASK) ?? "");
  const { Config } = await old.inspect();
  const newer: { readonly Id: string } = await old.commit({ repo: "orch-test/newer" });
  await old.remove({ force: true });
  await expect.poll(() => bench.states(TASK).at(-1)).toBe("gone");
  const { Cmd, Labels } = Config;
  await (await client.createContainer({ Image: newer.Id, Cmd, Labels })).start();
  await expect.poll(async () => (await bench.status(TASK))?.otherImage).toBe(newer.Id);
});
