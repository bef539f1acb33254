import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ContainerInspectInfo } from "dockerode";
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import type { TaskId } from "../../state/ids.ts";
import { taskId } from "../../state/ids.ts";
import type { NetworkSpec } from "../../state/spec.ts";
import { EngineBench, eventually, specOf } from "../../test/compliance/engine.ts";
import type { DockerEngine } from "../../test/fixtures/docker-engine.ts";
import { startDockerEngine } from "../../test/fixtures/docker-engine.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import type { ContainerSpec } from "../engine.ts";
import { connect } from "./client.ts";
import { DockerDriver } from "./driver.ts";

/** Two nodes on a real engine, whose containers find each other by name. */

const IMAGE = "orch-test/httpd:1";
const patient = { timeout: 30_000, interval: 100 };

const folder = mkdtempSync(join(tmpdir(), "orch-networks-"));
let engine: DockerEngine;
let one: EngineBench;
let other: EngineBench;

function benchOf(node: string): EngineBench {
  const owner = ownerOf(node, { folder: join(folder, node) });
  return new EngineBench(new DockerDriver({ ...owner, address: engine.address }));
}

beforeAll(async () => {
  engine = await startDockerEngine();
  await engine.importBusybox(IMAGE);
  one = benchOf("node-one");
  other = benchOf("node-other");
});

afterEach(async () => {
  for (const bench of [one, other]) await bench.removeAll();
  await eventually("all networks are removed", async () => (await networks()).length === 0);
});

afterAll(async () => {
  for (const bench of [one, other]) await bench.driver.close();
  await engine.stop();
  rmSync(folder, { recursive: true });
});

const nap = { image: IMAGE, commands: { forever: ["sleep", "600"] } };

let tasks = 0;

/** A container of the service `job.service` that answers with `job.service`. */
function serving(name: string, change: Partial<ContainerSpec> = {}): ContainerSpec {
  const [job = "", service = ""] = name.split(".");
  tasks += 1;
  const command = ["sh", "-c", `echo ${name} >/tmp/index.html; exec httpd -f -p 80 -h /tmp`];
  const names = { job, service, slot: `${name}.1`, command };
  return specOf(nap, taskId(`${tasks}-0`), { ...names, ...change });
}

async function containerOf(task: TaskId): Promise<ContainerInspectInfo> {
  const client = connect(engine.address);
  const filters = { label: [`orch.task=${task}`] };
  const [found] = await client.listContainers({ all: true, filters });
  return client.getContainer(found?.Id ?? "").inspect();
}

async function networks(): Promise<readonly string[]> {
  const listed = await connect(engine.address).listNetworks();
  const names = listed.map(({ Name }) => Name);
  return names.filter((name) => !["bridge", "host", "none", "podman"].includes(name)).toSorted();
}

/**
 * Sends a request to a host name from inside a container. Returns the answer, or "" if there is
 * none.
 */
function ask(bench: EngineBench, from: ContainerSpec, name: string): Promise<string> {
  return lastLine(bench, from, `printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 5 ${name} 80`);
}

/** Runs a script in a container, and returns the last line of its output. */
async function lastLine(bench: EngineBench, from: ContainerSpec, script: string): Promise<string> {
  const how = { environment: [], user: null, workingDir: null, terminal: null };
  const { signal } = new AbortController();
  const nothing = (async function* (): AsyncGenerator<never> {})();
  const request = { kind: "exec", command: ["sh", "-c", script], ...how } as const;
  let answer = "";
  for await (const output of bench.driver.open(from.task, request, nothing, signal)) {
    if (output.kind === "stdout") answer += Buffer.from(output.data).toString();
  }
  return answer.trim().split("\n").at(-1) ?? "";
}

async function answers(
  bench: EngineBench,
  from: ContainerSpec,
  names: readonly string[],
): Promise<Readonly<Record<string, string>>> {
  const all: [string, string][] = [];
  for (const name of names) all.push([name, await ask(bench, from, name)]);
  return Object.fromEntries(all);
}

async function removed(bench: EngineBench, ...specs: readonly ContainerSpec[]): Promise<void> {
  for (const { task } of specs) await bench.does({ kind: "remove", task });
}

test("services of a job find each other by all their names, and two jobs never meet", async () => {
  const aliases = ["database", "pg.example.org"];
  const db = serving("shop.db", {
    options: { containerName: "shop-pg" },
    networks: [{ name: "default", aliases }],
  });
  const web = serving("shop.web");
  const otherDb = serving("blog.db");
  const otherWeb = serving("blog.web");
  // Both nodes create the networks at the same moment.
  await Promise.all([one.runs(db), other.runs(web), one.runs(otherDb), other.runs(otherWeb)]);
  expect(await networks()).toEqual(["blog_default", "shop_default"]);
  await eventually("db answers", async () => (await ask(other, web, "db")) === "shop.db");
  const names = ["db", "shop_db", "shop-pg", ...aliases, "blog_db"];
  const found = Object.fromEntries(names.map((name) => [name, "shop.db"]));
  expect(await answers(other, web, names)).toEqual({ ...found, blog_db: "" });
  expect(await answers(other, otherWeb, ["db", "shop_db"])).toEqual({ db: "blog.db", shop_db: "" });

  // A restart in place keeps the names.
  await one.does({ kind: "stop", task: db.task, graceMs: 0 });
  await one.does({ kind: "start", task: db.task });
  await eventually("database answers", async () => {
    return (await ask(other, web, "database")) === "shop.db";
  });

  await removed(one, db, otherDb);
  await removed(other, web);
  await vi.waitFor(async () => expect(await networks()).toEqual(["blog_default"]), patient);
  await removed(other, otherWeb);
  await vi.waitFor(async () => expect(await networks()).toEqual([]), patient);
});

test("two jobs do not meet if their names and those of their networks add up to the same", async () => {
  const first = serving("shop.db", { networks: [{ name: "test_back" }] });
  const second = serving("shop_test.db", { networks: [{ name: "back" }] });
  await Promise.all([one.runs(first), one.runs(second)]);
  expect(await networks()).toHaveLength(2);
});

test("a job stays in one network when the network that had its name is gone", async () => {
  const foreign = await connect(engine.address).createNetwork({ Name: "shop_default" });
  await one.runs(serving("shop.db"));
  await foreign.remove();
  await other.runs(serving("shop.web"));
  expect(await networks()).toHaveLength(1);
});

test("jobs meet in an external network, which must exist and stays", async () => {
  const client = connect(engine.address);
  const proxy: NetworkSpec = { name: "proxy", engineName: "orch-test-proxy", isExternal: true };
  const app = serving("app.api", { networks: [{ name: "default" }, proxy] });
  const traefik = serving("edge.traefik", { networks: [proxy] });
  expect(await one.step({ kind: "create", spec: app })).toMatchObject({
    kind: "failed",
    fault: { code: "engine-refused", message: expect.stringContaining("orch-test-proxy") },
  });
  const created = await client.createNetwork({ Name: "orch-test-proxy" });
  try {
    await one.runs(app);
    await other.runs(traefik);
    await eventually("the jobs find each other", async () => {
      const found = [await ask(other, traefik, "api"), await ask(one, app, "traefik")];
      return found.join(" ") === "app.api edge.traefik";
    });
    await removed(one, app);
    await removed(other, traefik);
    await vi.waitFor(async () => expect(await networks()).toEqual(["orch-test-proxy"]), patient);
  } finally {
    await created.remove();
  }
});

test("a job's network has the settings of the file, and a container its fixed address", async () => {
  const pools = [{ subnet: "10.213.7.0/24", gateway: "10.213.7.1" }];
  const back: NetworkSpec = {
    name: "back",
    isInternal: true,
    labels: { team: "a" },
    driverOptions: { "com.docker.network.driver.mtu": "1400" },
    ipam: { pools },
    ipv4Address: "10.213.7.20",
  };
  const db = serving("shop.db", { networks: [back] });
  await one.runs(db);
  const { NetworkSettings } = await containerOf(db.task);
  expect(NetworkSettings.Networks["shop_back"]?.IPAddress).toBe("10.213.7.20");
  expect(await connect(engine.address).getNetwork("shop_back").inspect()).toMatchObject({
    Internal: true,
    Labels: { team: "a" },
    Options: { "com.docker.network.driver.mtu": "1400" },
    IPAM: { Config: [{ Subnet: "10.213.7.0/24", Gateway: "10.213.7.1" }] },
  });
  await removed(one, db);
});

test("a network of another owner is neither used nor removed", async () => {
  const client = connect(engine.address);
  const foreign = await client.createNetwork({ Name: "shop_default" });
  try {
    const db = serving("shop.db");
    await one.runs(db);
    expect(await networks()).toEqual(["shop_default", "shop_default.c1"]);
    await removed(one, db);
    await vi.waitFor(async () => expect(await networks()).toEqual(["shop_default"]), patient);
  } finally {
    await foreign.remove();
  }
});

test("after a recovery, new tasks join the network of those that still run", async () => {
  const owner = { ...ownerOf("node-one"), clusterId: "recovered" };
  const recovered = new EngineBench(new DockerDriver({ ...owner, address: engine.address }));
  await one.runs(serving("shop.db"));
  await recovered.runs(serving("shop.web"));
  expect(await networks()).toEqual(["shop_default"]);
  await recovered.driver.close();
});

test("a task whose network was removed gets a new container", async () => {
  const db = serving("shop.db");
  await one.runs(db);
  await one.does({ kind: "stop", task: db.task, graceMs: 0 });
  await connect(engine.address).getNetwork("shop_default").remove();
  expect(await one.step({ kind: "start", task: db.task })).toMatchObject({
    kind: "failed",
    fault: { code: "engine-refused" },
  });
  await one.runs(db);
  await eventually("db answers", async () => (await ask(one, db, "db")) === "shop.db");
  await removed(one, db);
});

test.for(["front", "back"])("a container starts after a late sweep of %s", async (lost) => {
  const ipam = { pools: [{ subnet: "10.213.9.0/24" }] };
  const front = { name: "front", ipam, ipv4Address: "10.213.9.20" };
  const db = serving("shop.db", { networks: [front, { name: "back" }] });
  await one.does({ kind: "create", spec: db });
  // The sweep has found the network unused just before the container was created.
  await connect(engine.address).getNetwork(`shop_${lost}`).remove();
  await one.does({ kind: "start", task: db.task });
  expect((await containerOf(db.task)).NetworkSettings.Networks).toMatchObject({
    shop_front: { IPAddress: "10.213.9.20" },
    shop_back: { IPAddress: expect.stringMatching(/\d/u) },
  });
});

test("a node that starts removes the networks that it left behind when it was killed", async () => {
  const Labels = { "orch.cluster": ownerOf("node-one").clusterId };
  const client = connect(engine.address);
  await client.createNetwork({ Name: "left_default", Labels });
  const foreign = await client.createNetwork({
    Name: "other_default",
    Labels: { "orch.cluster": "other" },
  });
  const again = benchOf("node-killed");
  await vi.waitFor(async () => expect(await networks()).toEqual(["other_default"]), patient);
  await again.driver.close();
  await foreign.remove();
});

test("an engine without free addresses refuses the network with a clear message", async () => {
  const pools = [{ subnet: "10.213.8.0/24" }];
  const first = serving("shop.a", { networks: [{ name: "a", ipam: { pools } }] });
  const second = serving("shop.b", { networks: [{ name: "b", ipam: { pools } }] });
  await one.runs(first);
  const outcome = await one.step({ kind: "create", spec: second });
  expect(outcome).toMatchObject({ kind: "failed", fault: { code: "engine-refused" } });
  expect(JSON.stringify(outcome)).toContain("shop_b");
  await removed(one, first);
});

test("a sidecar has the network, processes, memory and volumes of its primary", async () => {
  const volumes = [
    { kind: "bind", source: "/etc", target: "/shared", readOnly: true, shared: false },
  ] as const;
  const vpn = serving("shop.vpn", {
    volumes,
    options: { ipc: "shareable", containerName: "tunnel" },
  });
  const options = {
    networkMode: "service:vpn",
    pid: "service:vpn",
    ipc: "container:tunnel",
    volumesFrom: ["vpn:ro"],
  };
  const app = serving("shop.app", { command: ["sleep", "600"], options });
  expect(await one.step({ kind: "create", spec: app })).toMatchObject({
    fault: { code: "engine-refused", message: expect.stringContaining('the service "vpn"') },
  });
  await one.runs(vpn);
  // The slot has another container, which does not run.
  await one.does({ kind: "create", spec: serving("shop.vpn") });
  await one.runs(app);
  const script =
    "echo $(ls -Li /proc/self/ns/net /proc/self/ns/pid /proc/self/ns/ipc /shared/passwd)";
  const seen = await lastLine(one, app, script);
  expect(seen).toMatch(/ipc.*net.*pid.*passwd/u);
  expect(seen).toBe(await lastLine(one, vpn, script));
  await removed(one, app);
});

test("an external link gives a container of another job a further name", async () => {
  const both = [{ name: "both", engineName: "orch-test-both" }];
  const web = serving("shop.web", { networks: both, options: { externalLinks: ["pg:database"] } });
  await one.runs(serving("blog.db", { networks: both, options: { containerName: "pg" } }));
  await one.runs(web);
  await vi.waitFor(async () => expect(await ask(one, web, "database")).toBe("blog.db"), patient);
});

test("hooks run in order, and pre_stop also after a restart of the node", async () => {
  const postStart = [
    {
      command: ["sh", "-c", "echo $A $PWD >/tmp/said"],
      environment: { A: "a" },
      workingDir: "/bin",
    },
    { command: ["sh", "-c", "echo $(cat /tmp/said) >/proc/1/fd/1"] },
  ];
  const preStop = [
    { command: ["sh", "-c", "kill -$SIGNAL 1"], environment: { SIGNAL: "USR1", KEY: "hunter2" } },
    { command: ["sleep", "600"] },
  ];
  const command = ["sh", "-c", "trap 'exit 7' USR1; echo set >/tmp/trap; sleep 600 & wait"];
  const web = serving("shop.web", {
    command,
    options: { networkMode: "none", postStart, preStop },
  });
  await one.runs(web);
  expect((await one.firstLine(web.task)).text).toBe("a /bin");
  expect(JSON.stringify(await containerOf(web.task))).not.toContain("hunter2");
  await eventually(
    "the trap is set",
    async () => (await lastLine(one, web, "cat /tmp/trap")) === "set",
  );
  const again = benchOf("node-one");
  await again.statuses();
  await again.does({ kind: "stop", task: web.task, graceMs: 30_000 });
  await eventually(
    "the hook has ended it",
    async () => (await again.status(web.task))?.exitCode === 7,
  );
  await again.driver.close();
});

test("a failed post_start ends the container, and hooks that hang do not prevent a stop", async () => {
  const postStart = [{ command: ["sh", "-c", "echo no way; exit 3"] }];
  const failing = serving("shop.a", { options: { networkMode: "none", postStart } });
  await one.runs(failing);
  expect(await one.hears(failing.task, ["running", "exited"])).toMatchObject({
    message: "post_start hook 1 exited with code 3: «no way»",
  });
  const hangs = [{ command: ["sleep", "600"] }];
  const slow = serving("shop.b", {
    options: { networkMode: "none", postStart: hangs, preStop: hangs },
  });
  await one.runs(slow);
  await one.does({ kind: "stop", task: slow.task, graceMs: 200 });
  expect(await one.status(slow.task)).toMatchObject({
    state: "exited",
    message: "killed by SIGKILL",
  });
});
