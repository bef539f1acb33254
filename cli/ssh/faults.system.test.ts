import { once } from "node:events";
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type ApiHandler, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { ownHost } from "../../test/fixtures/loopback.ts";
import { orch, type OrchFinished } from "../../test/fixtures/orch-process.ts";
import { Laptop, type Sshd } from "../../test/fixtures/sshd.ts";

// The real program and a real sshd. Behind them, servers answer as nodes would.

let laptop: Laptop;
let sshd: Sshd;
let api: TestApi;
const apis: TestApi[] = [];
const servers: Server[] = [];

beforeAll(async () => {
  laptop = new Laptop();
  [sshd, api] = await Promise.all([laptop.startSshd(), node("one")]);
});

afterAll(async () => {
  for (const server of servers) server.close();
  await Promise.all([laptop.stop(), ...apis.map((each) => each.stop())]);
});

async function node(cluster: string, more: Record<string, ApiHandler> = {}): Promise<TestApi> {
  const health = sendJson({ cluster });
  const made = await TestApi.start({ "GET /healthz": health, "*": sendJson([]), ...more });
  apis.push(made);
  return made;
}

/** A port that stands for the network between the laptop and a machine. */
async function listen(accept: (socket: Socket) => void): Promise<string> {
  const host = ownHost();
  const server = createServer((socket) => accept(socket.on("error", () => undefined)));
  servers.push(server.listen(2222, host));
  await once(server, "listening");
  return host;
}

function url(user: Parameters<Sshd["address"]>[0] = "root", { folder } = api): string {
  return `ssh://${sshd.address(user)}${folder}`;
}

function run(line: string, variables: Record<string, string> = {}): Promise<OrchFinished> {
  return orch(line.split(" "), { ...laptop.environment, ...variables });
}

async function failure(host: string): Promise<string> {
  const { code, stderr } = await run(`job ls --host ${host}`);
  return `${code} ${stderr}`;
}

function alias(name: string, ...settings: string[]): void {
  appendFileSync(laptop.configFile, `Host ${name}\n${settings.join("\n")}\n`);
}

test("aliases and jump hosts come from the user's configuration", async () => {
  const way = [`HostName ${sshd.host}`, `Port ${sshd.port}`, `ProxyJump ${sshd.address("guest")}`];
  alias("behind", ...way, "RemoteCommand tmux", "RequestTTY force");
  expect(await run(`job ls --json --host ssh://behind${api.socketPath}`)).toEqual({
    code: 0,
    stdout: "[]\n",
    stderr: "",
  });
  expect(sshd.log).toContain("Accepted publickey for guest");
});

test("a host key that is unknown or has changed, and a refused key, are named", async () => {
  const way = [`HostName ${sshd.host}`, `Port ${sshd.port}`];
  alias("unknown", ...way, "HostKeyAlias unknown");
  alias("changed", ...way, "HostKeyAlias changed");
  const otherKey = readFileSync(join(laptop.folder, "key.pub"), "utf8");
  appendFileSync(laptop.knownHostsFile, `changed ${otherKey}`);
  alias("refused", ...way, "User stranger");
  const hosts = ["unknown", "changed", "refused"];
  expect(await Promise.all(hosts.map((host) => failure(`ssh://${host}`)))).toEqual([
    expect.stringMatching(
      /^77 Error: The host key of ssh:\/\/unknown is not known\nHint: Run `ssh/,
    ),
    expect.stringContaining("77 Error: The host key of ssh://changed has changed"),
    expect.stringContaining("77 Error: The login to ssh://refused was refused"),
  ]);
});

test("a machine without orch, with an old orch or without a node, and a user without sudo", async () => {
  const bin = join(laptop.folder, "old");
  mkdirSync(bin);
  const old = `#!/bin/sh\necho "Error: Unknown command '$1'" >&2\nexit 64\n`;
  writeFileSync(join(bin, "orch"), old, { mode: 0o755 });
  const bare = await laptop.startSshd({ path: "/usr/bin:/bin" });
  writeFileSync(join(bare.folder, "guest/.bashrc"), `PATH=${bin}:$PATH\n`);
  const hosts = [bare.address(), bare.address("guest"), `${sshd.address()}/nowhere`];
  expect(
    await Promise.all([...hosts.map((host) => `ssh://${host}`), url("asked")].map(failure)),
  ).toEqual([
    expect.stringMatching(/^1 Error: The machine .* has no orch\nHint: .*orch node add/),
    expect.stringMatching(/^1 Error: The orch of .* is too old/),
    expect.stringMatching(/^69 Error: No node runs on .*: \/nowhere \(no such socket\)/),
    expect.stringMatching(/^77 .* may not use the node: sudo: a password.*\n.*asked ALL=/),
  ]);
});

test("a machine that sends the user away is quoted", async () => {
  const cloud = await laptop.startSshd();
  writeFileSync(join(cloud.folder, "guest/.bashrc"), "echo Log in as ubuntu.; echo; exit 142\n");
  expect(await failure(`ssh://${cloud.address("guest")}`)).toContain("answered: Log in as ubuntu");
  const added = await run(`node add --new-cluster cloud ${cloud.address("guest")}`);
  expect(added.stderr).toContain("Log in as ubuntu");
});

test("node add recognises sudo's question between the heartbeats", async () => {
  const added = await run(`node add --new-cluster asked ${sshd.address("asked")}`);
  expect(added.stderr).toContain("sudo needs a password, and there is no terminal");
});

test("if ssh drops during a write or its answer, the write is sent again with its key", async () => {
  const cables: Socket[] = [];
  const host = await listen((socket) => {
    const far = connect(sshd.port, sshd.host).on("error", () => undefined);
    cables.push(socket, far);
    socket.pipe(far).pipe(socket);
  });
  alias("flaky", `HostName ${host}`, "Port 2222", "StrictHostKeyChecking accept-new");
  const cut = (): void => cables.splice(0).forEach((cable) => cable.destroy());
  const keys: unknown[] = [];
  const { folder } = await node("one", {
    "PUT /v1/nodes/token": ({ key }, response) => {
      if (keys.push(key) === 1) return cut();
      if (keys.length > 2) return void response.end("{}");
      response.write("{");
      cables[1]?.once("data", () => setImmediate(cut));
    },
    "GET /v1/nodes/token": sendJson({ token: "new" }),
  });
  const done = await run(`node token --rotate --host ssh://flaky${folder}`);
  expect(done).toEqual({ code: 0, stdout: "new\n", stderr: "" });
  expect(keys).toEqual([expect.any(String), keys[0], keys[0]]);
});

test("a context skips a silent machine and a node of another cluster, and says so", async () => {
  const silent = await listen((socket) => socket.resume());
  alias("silent", `HostName ${silent}`, "Port 2222", "ConnectTimeout 1");
  const other = await node("two");
  expect((await run(`context add prod ${url()} ${url("root", other)}`)).code).toBe(77);
  expect((await run(`context add prod ${url()}`)).code).toBe(0);
  const file = join(laptop.environment.XDG_CONFIG_HOME, "orch/contexts.json");
  const first = `"ssh://silent", "${url("root", other)}", "${url()}"`;
  writeFileSync(file, readFileSync(file, "utf8").replace(`"${url()}"`, first));
  await run("context use prod");
  expect((await run("job ls")).stderr.split("\n").slice(0, 3)).toEqual([
    expect.stringMatching(/^Warning: No connection to ssh:\/\/silent: .*timed out/),
    expect.stringMatching(/^Warning: The node of .* belongs to another cluster/),
    `Using the context prod (${url()})`,
  ]);
  expect(other.seen.filter((seen) => seen.url !== "/healthz")).toEqual([]);
  expect((await run("context ls")).stdout).toContain(`*        ${url()}, ssh://silent`);
  expect((await run("node stop")).stderr).toContain("not on the context prod");
  expect((await run("context rm prod")).stderr).toContain("now go to this machine's node");
});

test("commands for this machine refuse a remote cluster", async () => {
  const refusals = await Promise.all([
    run(`node init --host ${url()}`),
    run("node uninstall", { ORCH_HOST: url() }),
    run(`node leave --host ${url()}`),
  ]);
  expect(refusals.map(({ code, stderr }) => `${code} ${stderr}`)).toEqual([
    expect.stringMatching(/^64 .*`orch node init` acts only on this machine, but --host/),
    expect.stringMatching(/^64 .*`orch node uninstall` acts only on this machine, but ORCH_HOST/),
    expect.stringMatching(/^64 .*needs the name of the node/),
  ]);
});
