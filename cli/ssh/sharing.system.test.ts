import { once } from "node:events";
import {
  appendFileSync,
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  writeFileSync,
} from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { type ApiHandler, finished, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { ownHost } from "../../test/fixtures/loopback.ts";
import { orch, type OrchFinished, spawnOrch } from "../../test/fixtures/orch-process.ts";
import { Laptop, type Sshd } from "../../test/fixtures/sshd.ts";

// The real program and a real sshd. Behind them, a server answers as a node would.

const SOON = { timeout: 30_000 };
const EMPTY = { code: 0, stdout: "[]\n", stderr: "" };
const FOLDER = `orch-logins-${process.getuid?.()}`;

let laptop: Laptop;
let sshd: Sshd;
let api: TestApi;
let cluster: string;
let answer: ApiHandler;
let runtime: string;
let loginsBefore: number;
const cables: Socket[] = [];
const host = ownHost();
const network = createServer((near) => {
  const far = connect(sshd.port, sshd.host);
  for (const end of [near, far]) cables.push(end.on("error", () => undefined));
  near.pipe(far).pipe(near);
});

beforeAll(async () => {
  laptop = new Laptop();
  sshd = await laptop.startSshd({ settings: "MaxSessions 1" });
  api = await TestApi.start({
    "GET /healthz": (_seen, response) => void response.end(JSON.stringify({ cluster })),
    "*": (...call) => answer(...call),
  });
  await once(network.listen(2222, host), "listening");
  const way = `Port 2222\nStrictHostKeyChecking accept-new\nHost * !gate\nHostName ${host}\nUser root`;
  appendFileSync(laptop.configFile, `${way}\nHost apart\nControlMaster no\n`);
  // Node.js ends at a signal that its parent has ignored.
  const pipe = "process.stdin.pipe(net.connect(%p, '%h')).pipe(process.stdout)";
  appendFileSync(laptop.configFile, `Host piped\nProxyCommand ${process.execPath} -e "${pipe}"\n`);
});

beforeEach(() => {
  [cluster, answer, loginsBefore] = ["one", sendJson([]), sshd.logins];
  runtime = mkdtempSync(join(laptop.folder, "run-"));
});

afterEach(cut);

afterAll(async () => {
  network.close();
  await Promise.all([laptop.stop(), api.stop()]);
});

function cut(): void {
  for (const cable of cables.splice(0)) cable.destroy();
}

function environment(alias = "node"): Record<string, string> {
  const ORCH_HOST = `ssh://${alias}${api.folder}`;
  return { ...laptop.environment, XDG_RUNTIME_DIR: runtime, ORCH_HOST };
}

function list(alias?: string): Promise<OrchFinished> {
  return orch(["job", "ls", "--json"], environment(alias));
}

function logins(): number {
  return sshd.logins - loginsBefore;
}

test("later commands use the login of the first, which leaves nothing when its link ends", async () => {
  expect(await list()).toEqual(EMPTY);
  expect(await Promise.all([list(), list()])).toEqual([EMPTY, EMPTY]);
  expect(logins()).toBe(1);
  cut();
  await expect.poll(() => readdirSync(join(runtime, FOLDER)), SOON).toEqual([]);
});

test("a user who has turned sharing off logs in each time", async () => {
  expect([await list("apart"), await list("apart"), logins()]).toEqual([EMPTY, EMPTY, 2]);
  expect(readdirSync(join(runtime, FOLDER))).toEqual([]);
});

test("a user who turns sharing off does not get the login that is still there", async () => {
  await list("later");
  appendFileSync(laptop.configFile, "Host later\nControlMaster no\n");
  expect([await list("later"), logins()]).toEqual([EMPTY, 2]);
});

test("a folder that others can enter gets no socket", async () => {
  mkdirSync(join(runtime, FOLDER));
  chmodSync(join(runtime, FOLDER), 0o777);
  expect(await list("open")).toEqual(EMPTY);
  expect(readdirSync(join(runtime, FOLDER))).toEqual([]);
});

test("a runtime folder of another user, which `su` passes on, gets no socket", async () => {
  chownSync(runtime, 65_534, 65_534);
  expect(await list("foreign")).toEqual(EMPTY);
  expect(readdirSync(runtime)).toEqual([]);
});

test("a login whose link has died is replaced, and so is one whose settings have changed", async () => {
  await list();
  for (const cable of cables) cable.unpipe();
  expect([await list(), await list(), logins()]).toEqual([EMPTY, EMPTY, 2]);
  appendFileSync(laptop.configFile, "Host node\nCompression yes\n");
  expect([await list(), logins()]).toEqual([EMPTY, 3]);
});

test("the keeper holds no lock or pipe that its command has inherited", async () => {
  const script = `(flock 200; orch job ls --json) 200>${runtime}/lock; flock -n ${runtime}/lock true`;
  expect(await finished(spawnOrch(["-c", script], environment(), "pipe", "bash"))).toEqual(EMPTY);
  expect([await list(), logins()]).toEqual([EMPTY, 1]);
});

test("a ProxyCommand that variables lead elsewhere does not get the old login", async () => {
  const proxy = `ssh -l root -W "$WAY:2222" node`;
  appendFileSync(laptop.configFile, `Host proxied\nProxyCommand ${proxy}\n`);
  const variables = environment("proxied");
  const through = (WAY: string, SHLVL: string): Promise<OrchFinished> =>
    orch(["job", "ls", "--json"], { ...variables, WAY, SHLVL });
  expect([await through(host, "1"), await through(host, "2"), logins()]).toEqual([EMPTY, EMPTY, 2]);
  // Nothing listens there.
  expect((await through(ownHost(), "1")).code).toBe(69);
});

test("a machine that is now in another cluster gets no request", async () => {
  const variables = { ...environment(), ORCH_HOST: "" };
  await orch(["context", "add", "prod", `ssh://node${api.folder}`], variables);
  cluster = "two";
  const before = api.seen.length;
  const { stderr } = await orch(["job", "ls", "--context", "prod"], variables);
  expect([stderr, logins()]).toEqual([expect.stringContaining("belongs to another cluster"), 1]);
  expect(api.seen.slice(before).map(({ url }) => url)).toEqual(["/healthz"]);
});

test.for([
  ["node", 1],
  ["piped", 2],
] as const)(
  "signals for the first command do not end the login of a second: %s",
  async ([alias, count]) => {
    const waiting: Parameters<ApiHandler>[1][] = [];
    answer = (_seen, response) => void waiting.push(response);
    const first = spawnOrch(["job", "ls"], environment(alias), "pipe");
    const ended = finished(first);
    await expect.poll(() => waiting.length, SOON).toBe(1);
    const second = list(alias);
    await expect.poll(() => waiting.length, SOON).toBe(2);
    for (const signal of ["SIGINT", "SIGHUP", "SIGTERM"])
      process.kill(-present(first.pid, "it runs"), signal);
    await ended;
    await expect.poll(() => waiting[0]?.destroyed, SOON).toBe(true);
    waiting[1]?.end("[]");
    expect([await second, logins()]).toEqual([EMPTY, count]);
  },
);

function complete(line: string, variables = environment()): Promise<OrchFinished> {
  return orch(["completion", "zsh", "--candidates"], variables, line.replaceAll(" ", "\n") + "\n");
}

test("completion gets its names through ssh, and none from a silent node", async () => {
  answer = sendJson([{ name: "n1" }]);
  await orch(["secret", "ls", "--json"], environment());
  await expect.poll(async () => (await complete("node drain ")).stdout, SOON).toBe("n1\tnode\n");
  answer = () => undefined;
  expect(await complete("node drain ")).toEqual({ code: 0, stdout: "", stderr: "" });
});

test("completion asks for no password, not even for a jump host", async () => {
  const asking = await laptop.startSshd({ settings: "PasswordAuthentication yes" });
  const SSH_ASKPASS = join(runtime, "ask");
  writeFileSync(SSH_ASKPASS, `#!/bin/sh\ntouch ${runtime}/asked; exit 1\n`, { mode: 0o755 });
  const gate = `Host gate\nHostName ${asking.host}\nUser stranger\nHost behind\nProxyJump gate\n`;
  appendFileSync(laptop.configFile, gate);
  const variables = { ...environment("behind"), SSH_ASKPASS, SSH_ASKPASS_REQUIRE: "force" };
  const hasAsked = (): boolean => readdirSync(runtime).includes("asked");
  const isRefused = async (): Promise<boolean> => {
    expect(await complete("node drain ", variables)).toEqual({ code: 0, stdout: "", stderr: "" });
    return asking.log.includes("invalid user stranger");
  };
  await expect.poll(isRefused, SOON).toBe(true);
  expect(hasAsked()).toBe(false);
  await orch(["job", "ls"], variables);
  expect(hasAsked()).toBe(true);
});
