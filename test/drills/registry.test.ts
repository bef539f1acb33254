import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { beforeAll, beforeEach, expect, test } from "vitest";
import type { TaskView } from "../../contract/tasks.ts";
import { connect } from "../../runtime/docker/client.ts";
import { type PrivateEngine, startPrivateEngine } from "../fixtures/docker-engine.ts";
import { filesUnder, openedFile } from "../fixtures/opened-files.ts";
import { orch, type OrchFinished } from "../fixtures/orch-process.ts";
import { RealCluster } from "../fixtures/real-cluster.ts";
import { PASSWORD, Registry, USER } from "../fixtures/registry.ts";
import { need } from "../needs/need.ts";

// Covers: runtime/docker/images/ node/features/images/ node/features/images/news/ node/api/submit/

const folder = mkdtempSync(join(tmpdir(), "orch-registry-"));
let registry: Registry;
let engine: PrivateEngine;
let cluster: RealCluster;

beforeAll(async () => {
  need("docker-registry", "rsync");
  registry = new Registry(folder);
  await registry.listen();
  return () => {
    registry.stop();
    rmSync(folder, { recursive: true });
  };
});

beforeAll(async () => {
  engine = await startPrivateEngine();
  return () => engine.stop();
});

beforeAll(async () => {
  const environment = {
    DOCKER_HOST: engine.host,
    DOCKER_CONFIG: folder,
    PATH: `${process.env["PATH"]}:${folder}`,
  };
  cluster = await RealCluster.start({ nodes: 3, flags: ["--driver", "docker"], environment });
  return () => cluster.stop();
});

beforeEach(async () => {
  registry.hangs = null;
  registry.spoils = null;
  await login(PASSWORD);
});

function cli(line: string, input = ""): Promise<OrchFinished> {
  return orch(line.split(" "), { ORCH_HOST: `unix://${cluster.node(2).socketPath}` }, input);
}

function login(password: string): Promise<OrchFinished> {
  return cli(`registry login ${registry.host} -u ${USER}`, `${password}\n`);
}

/** Submits a job with one service, and returns what `orch run` says. */
async function run(name: string, service: object, flags = "--no-wait"): Promise<string> {
  const services = { s: { network_mode: "none", ...service } };
  return (await cli(`run - ${flags}`, JSON.stringify({ name, services }))).stderr;
}

async function labels(job: string, name = "content"): Promise<unknown[]> {
  const all = await connect(engine.address).listContainers({
    filters: { label: [`orch.job=${job}`] },
  });
  return all.map(({ Labels }) => Labels[name]);
}

async function messages(job: string): Promise<string> {
  const tasks = await cluster.node(1).get<TaskView[]>(`/v1/tasks?job=${job}&all=true`);
  return tasks.map(({ state, message }) => `${state}: ${message}`).join("\n");
}

test("a private image needs a login, which is checked, sealed and part of a backup", async () => {
  const image = await registry.push("private", "one");
  writeFileSync(join(folder, "phrase"), "open sesame");
  const backup = `${folder}/backup --passphrase-file ${folder}/phrase`;
  expect(await cli(`cluster backup ${backup}`)).toMatchObject({ code: 0 });
  await cli(`registry logout ${registry.host}`);
  expect((await login("wrong")).stderr).toContain("refuses the login");
  expect((await cli("registry ls -q")).stdout).toBe("");
  expect(await run("private", { image })).toContain(`orch registry login ${registry.host}`);
  await expect.poll(() => messages("private")).toContain("If the image is private");
  expect(await cli(`cluster restore ${backup}`)).toMatchObject({ code: 0 });
  expect((await cli("registry ls -q")).stdout).toBe(`${registry.host}\n`);
  await expect.poll(() => labels("private")).toEqual(["one"]);
  const places = cluster.nodes.flatMap(({ socketPath, logPath }) => [dirname(socketPath), logPath]);
  expect(spawnSync("grep", ["-rF", PASSWORD, `${folder}/backup`, ...places]).status).toBe(1);
  const stored = cluster.nodes.flatMap(({ dataDir }) => filesUnder(dataDir));
  expect(stored.filter((path) => openedFile(path).includes(PASSWORD))).toEqual([]);
});

test("later replicas get the first digest, until the policy follows the moved tag", async () => {
  const image = await registry.push("moving", "one");
  await run("moving", { image, scale: 0 });
  await registry.push("moving", "two");
  await run("moving", { image, scale: 2 });
  await expect.poll(() => labels("moving")).toEqual(["one", "one"]);
  const always = { image, pull_policy: "always" };
  await run("moving", always);
  await expect.poll(() => labels("moving")).toEqual(["two"]);
  expect(await run("moving", always)).toContain("has not changed");
  registry.hangs = "/moving/";
  expect(await run("moving", always)).toMatch(/did not answer in time.*has not changed/su);
});

test("a service with data keeps its image, also after its job was removed", async () => {
  const image = await registry.push("db", "one");
  const service = { image, volumes: ["/d", `${folder}/db:/db`] };
  await run("db", service, "--timeout 60s");
  await registry.push("db", "two");
  expect(await run("db", service)).toContain("has not changed");
  expect(await cli("down db --yes")).toMatchObject({ code: 0 });
  await run("db", service, "--timeout 60s");
  expect(await labels("db")).toEqual(["one"]);
  await run("db", service, "--pull --timeout 60s");
  await expect.poll(() => labels("db")).toContain("two");
}, 180_000);

test.each([
  ["converts", "echo new > /d/tables", /is paused.*written tables.*job again.*--with-data/su],
  ["uploads", "echo new > /d/upload", /was rolled back/u],
])(
  "only an update that converts its data stays when it fails: %s",
  async (name, write, outcome) => {
    await engine.importBusybox("base:1");
    const release = async (script: string): Promise<OrchFinished> => {
      const Cmd = ["sh", "-c", script];
      const step = await connect(engine.address).createContainer({ Image: "base:1", Cmd });
      await step.commit({ repo: name });
      await step.remove();
      const s = { image: name, volumes: ["data:/d"], expose: [80], stop_signal: "SIGKILL" };
      const services = { s: { ...s, network_mode: "none", restart: "always" } };
      return cli("run - --timeout 90s", JSON.stringify({ name, services, volumes: { data: {} } }));
    };
    expect(await release("echo old > /d/tables; sleep 600")).toMatchObject({ code: 0 });
    const { code, stderr } = await release(`${write}; exit 1`);
    expect([code, stderr]).toEqual([1, expect.stringMatching(outcome)]);
  },
  240_000,
);

test("a local image never reaches the registry, and a new build is an update", async () => {
  const repo = `${registry.host}/built`;
  await engine.importBusybox("base:1");
  const build = async (): Promise<void> => {
    const Env = [`BUILD=${crypto.randomUUID()}`];
    const step = await connect(engine.address).createContainer({
      Image: "base:1",
      Cmd: ["true"],
      Env,
    });
    await step.commit({ repo });
    await step.remove();
  };
  const service = { image: repo, command: "sleep 600", stop_signal: "SIGKILL" };
  await build();
  expect(await run("built", service, "--timeout 60s")).toContain("runs (version");
  expect(await run("built", service)).toContain("has not changed");
  await build();
  expect(await run("built", service)).toContain("was submitted");
  await run("never", { image: `${repo}:2`, pull_policy: "never" });
  await expect.poll(() => messages("never")).toContain("forbids a pull");
  expect(registry.requests.join()).not.toContain("/built/");
});

test("one engine runs two platforms of one tag, and a missing platform is named", async () => {
  const image = await registry.push("multi", "one");
  for (const name of ["amd64", "s390x"]) {
    await run(name, { image, platform: `linux/${name}` });
    await expect.poll(() => labels(name, "architecture")).toEqual([name]);
  }
  await run("native", { image });
  await expect
    .poll(() => labels("native", "architecture"))
    .toEqual([process.arch === "x64" ? "amd64" : "arm64"]);
  await run("riscv", { image, platform: "linux/riscv64" });
  await expect.poll(() => messages("riscv")).toContain("not built for this platform");
});

test("a helper runs at each pull, and the node's own login is the fallback", async () => {
  const helper = (Secret: string): void =>
    writeFileSync(
      join(folder, "docker-credential-test"),
      `#!/bin/sh\necho '${JSON.stringify({ Username: USER, Secret })}'`,
      { mode: 0o755 },
    );
  helper(PASSWORD);
  expect((await cli(`registry login ${registry.host} --helper test`)).stderr).toContain("accepts");
  helper("expired");
  await run("helped", { image: await registry.push("helped", "one") });
  await expect.poll(() => messages("helped")).toContain("the login from docker-credential-test");
  helper(PASSWORD);
  await expect.poll(() => labels("helped")).toEqual(["one"]);
  await cli(`registry logout ${registry.host}`);
  const auths = { [registry.host]: { auth: btoa(`${USER}:${PASSWORD}`) } };
  writeFileSync(join(folder, "config.json"), JSON.stringify({ auths }));
  await run("own", { image: await registry.push("own", "one") });
  await expect.poll(() => labels("own")).toEqual(["one"]);
  rmSync(join(folder, "config.json"));
});

test("replicas share a pull, which shows its progress and does not delay their stop", async () => {
  const image = await registry.push("slow", "one");
  registry.hangs = "/slow/blobs/";
  registry.requests.length = 0;
  expect(await run("slow", { image, scale: 6 }, "--timeout 8s")).toContain(`pulls ${image}: `);
  await expect.poll(() => messages("slow")).toContain(`preparing: pulls ${image}: 0 of 1 layers`);
  // Each node's pull asks for the image's config. The engine asks for the layer only once.
  expect(registry.requests.filter((line) => line.includes("/slow/blobs/"))).toHaveLength(4);
  expect(await cli("stop slow")).toMatchObject({ code: 0 });
  await expect.poll(() => messages("slow")).toMatch(/^(?:stopped: .*\n?){6}$/u);
});

test("a failure in the middle of a pull is the task's reason", async () => {
  const image = await registry.push("spoilt", "one");
  registry.spoils = "/spoilt/blobs/";
  await run("spoilt", { image });
  await expect
    .poll(() => messages("spoilt"))
    .toMatch(/rejected: .*cannot be pulled: .*verification failed/u);
});

test("a task that stops first runs until its next node has the image, paths and devices", async () => {
  const { name } = cluster.node(3);
  mkdirSync(join(folder, name));
  const source = join(folder, "{{.Node.Hostname}}");
  const service = {
    image: await registry.push("ahead", "one"),
    volumes: [{ type: "bind", source, target: "/own", read_only: true }],
    deploy: { update_config: { order: "stop-first", monitor: "1s" } },
  };
  expect(await run("ahead", service, "--timeout 30s")).toContain("Job ahead runs");
  const drained = await cli(`node drain ${name}`);
  expect(drained).toMatchObject({ code: 1, stderr: expect.stringContaining("needs the path") });
  await cli(`node undrain ${name}`);
  const devices = ["/dev/not-there"];
  expect(await run("ahead", { ...service, devices }, "--timeout 30s")).toContain("was rolled back");

  const image = await registry.push("later", "two");
  registry.hangs = "/later/blobs/";
  await run("ahead", { ...service, image });
  await expect.poll(() => messages("ahead")).toContain(`preparing: pulls ${image}`);
  expect(await messages("ahead")).not.toContain("stopped");
  expect(await labels("ahead")).toEqual(["one"]);
  await cli("stop ahead");
}, 120_000);

test("a pull continues after the engine was killed, and its task is not rejected", async () => {
  const image = await registry.push("crash", "one");
  registry.hangs = "/crash/blobs/";
  await run("crash", { image });
  await expect.poll(() => messages("crash")).toContain("layers");
  await engine.kill();
  registry.hangs = null;
  await engine.restart();
  await expect.poll(() => labels("crash")).toEqual(["one"]);
  expect(await messages("crash")).not.toContain("rejected");
});

test("a moved tag is listed, and nothing is changed or pulled for that", async () => {
  const image = await registry.push("news", "first");
  await run("news", { image }, "-q");
  await registry.push("news", "second");
  const seen = registry.requests.length;
  expect(JSON.parse((await cli("image outdated --json")).stdout)).toContainEqual(
    expect.objectContaining({ job: "news", hasMoved: true }),
  );
  expect(registry.requests.slice(seen).filter((it) => /^GET .*(manifests|blobs)/.test(it))).toEqual(
    [],
  );
  expect(await labels("news")).toEqual(["first"]);
  await run("news", { image }, "--pull");
  expect(JSON.parse((await cli("image outdated --json")).stdout)).not.toContainEqual(
    expect.objectContaining({ job: "news" }),
  );
});
