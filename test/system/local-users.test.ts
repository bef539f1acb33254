import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import type { Server } from "node:http";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { environmentOf, orch, spawnOrch } from "../fixtures/orch-process.ts";
import { patient, RealCluster } from "../fixtures/real-cluster.ts";
import { need } from "../needs/need.ts";

// Attacks by another user of the machine, who reads what every user can read, and listens where a
// node would listen.

const NOBODY = 65_534;
/** Runs a program at a terminal of its own. */
const SCRIPT = "/usr/bin/script";
const isRoot = process.getuid?.() === 0;
const LEASED = [
  "services:",
  "  one:",
  "    command: [sleep, '600']",
  "    stop_grace_period: 1s",
  "    x-orch: {partition: at-most-one}",
  "",
].join("\n");

let cluster: RealCluster | null = null;
let folder = "";
let token = "";
/** Processes that outlive the cluster. This file kills them at the end. */
const leftovers: number[] = [];

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "orch-u-"));
  cluster = await RealCluster.start({ nodes: 1, spare: 3 });
  token = (await cluster.node(1).orch("node", "token", "-q")).stdout.trim();
});

afterAll(async () => {
  for (const pid of leftovers) process.kill(pid, "SIGKILL");
  await cluster?.stop();
  rmSync(folder, { recursive: true, force: true });
});

interface Seen {
  readonly pid: number;
  readonly words: string;
}

/** The processes that have a word in their arguments, as another user sees them. */
function processesWith(word: string): Seen[] {
  const { stdout } = spawnSync("sh", ["-c", "head -c 100000 /proc/[0-9]*/cmdline 2>/dev/null"], {
    encoding: "latin1",
    maxBuffer: 64 * 1024 * 1024,
    ...(isRoot ? { uid: NOBODY, gid: NOBODY } : {}),
  });
  return stdout
    .split(/\n?==> \/proc\/(?=\d+\/cmdline <==\n)/)
    .filter((text) => text.includes(word))
    .map((text) => ({ pid: parseInt(text, 10), words: text.replaceAll("\0", " ") }));
}

function running(): RealCluster {
  return present(cluster, "a cluster runs");
}

describe("the arguments of processes", () => {
  test("never hold the join token once the node runs, and no child of the node inherits it", async () => {
    const [founder, joiner] = [running().node(1), running().node(2)];
    joiner.spawn("join", founder.listen, "--token", token);
    await joiner.ready();
    expect(token).toMatch(/^orch1-/);
    expect(processesWith(joiner.dataDir)).toMatchObject([{ pid: joiner.pid }]);
    expect(processesWith(token)).toEqual([]);

    // Run a task with a lease, because the lease watchdog is the only process that inherits the
    // node's environment.
    const on = `    deploy: {placement: {constraints: [node.name == ${joiner.name}]}}\n`;
    expect(await running().put(founder, "once", LEASED + on)).toMatchObject({ status: 200 });
    await running().settled("once", 1);
    const [watchdog, ...others] = processesWith("/watchdog.mjs").filter(({ words }) =>
      words.includes(joiner.dataDir),
    );
    expect(others).toEqual([]);
    const pid = present(watchdog, "the node runs a leased task").pid;
    leftovers.push(pid);
    expect(environmentOf(pid)).toContainEqual(expect.stringMatching(/^PATH=/));
    expect(environmentOf(pid).join(" ")).not.toContain(token);
  });

  test("do not hold it while a node starts in the background", async () => {
    const late = running().node(3);
    const words = ["node", "join", running().node(1).listen, "--detach", ...late.flags];
    const child = spawnOrch([...words, "--token", token], {}, "pipe");
    const ended = once(child, "exit");
    await vi.waitFor(() => expect(processesWith(late.dataDir).length).toBeGreaterThan(1), patient);
    expect(processesWith(token)).toEqual([]);
    expect(await ended).toEqual([0, null]);
    leftovers.push(...processesWith(late.dataDir).map(({ pid }) => pid));
    expect(leftovers.length).toBeGreaterThan(0);
    expect(processesWith(token)).toEqual([]);
  });

  test("do not hold the admin token while a command runs", async () => {
    const { dataDir, api } = running().node(1);
    const admin = readFileSync(join(dataDir, "admin.token"), "utf8").trim();
    const words = ["events", "-f", "--host", `http://${api}`, "--token", admin];
    const following = spawnOrch(words, {}, "pipe");
    try {
      await once(present(following.stdout, "its output is piped"), "data");
      expect(processesWith(`http://${api}`)).toMatchObject([{ pid: following.pid }]);
      expect(processesWith(admin)).toEqual([]);
    } finally {
      following.kill("SIGKILL");
    }
  });
});

/** Runs `orch` in a terminal, and types a line at the prompt. Returns the terminal's output. */
async function atTerminal(words: readonly string[], line: string): Promise<string> {
  const command = ["bin/orch", ...words].map((word) => `'${word}'`).join(" ");
  const child = spawn(SCRIPT, ["-qec", command, "/dev/null"], {
    env: { ...process.env, ORCH_DOCKER_LINK: "none" },
    stdio: ["pipe", "pipe", "inherit"],
  });
  let shown = "";
  child.stdout.on("data", (data) => {
    const isFirst = !shown.includes("oken");
    shown += String(data);
    if (isFirst && shown.includes("oken")) child.stdin.write(`${line}\n`);
  });
  expect(await once(child, "close")).toEqual([0, null]);
  return shown;
}

describe("the greeting of a new cluster", () => {
  test("has a command that joins when it is pasted, and asks for the token without showing it", async () => {
    const greeting = readFileSync(running().node(1).logPath, "utf8");
    const pasted = present(
      /add a machine: +orch (.*)\n +join token: +(\S+)\n/.exec(greeting),
      greeting,
    );
    const [, command = "", printed = ""] = pasted;
    expect(command).toMatch(/^node join \S+$/);
    const late = running().node(4);
    const words = [...command.split(" "), "--detach", ...late.flags];
    const shown = await atTerminal(words, printed);
    leftovers.push(...processesWith(late.dataDir).map(({ pid }) => pid));
    expect(shown).toMatch(/Join token.*: \r\n(?:.*\r\n)*orch runs as process/);
    expect(shown).not.toContain(printed);
  });
});

describe("a token", () => {
  test("causes a warning if it is an argument while another user runs a program", async () => {
    need("root");
    const { dataDir, api } = running().node(1);
    const file = join(dataDir, "admin.token");
    const admin = readFileSync(file, "utf8").trim();
    const words = ["cluster", "status", "--host", `http://${api}`];
    const other = spawn("sleep", ["600"], { uid: NOBODY, gid: NOBODY });
    try {
      await once(other, "spawn");
      const warned = await orch([...words, "--token", admin]);
      expect(warned).toMatchObject({
        code: 0,
        stderr: expect.stringMatching(/^Warning: .*token/),
      });
      expect(warned.stderr).not.toContain(admin);
      expect(await orch([...words, "--token-file", file])).toMatchObject({ code: 0, stderr: "" });
    } finally {
      other.kill("SIGKILL");
    }
  });

  test("is read from a file or from a line of stdin", async () => {
    const { dataDir, api } = running().node(1);
    const file = join(dataDir, "admin.token");
    const words = ["cluster", "status", "-q", "--host", `http://${api}`];
    expect(await orch([...words, "--token-file", file])).toMatchObject({ code: 0 });
    const line = readFileSync(file, "utf8");
    expect(await orch([...words, "--token", "-"], {}, line)).toMatchObject({ code: 0 });
    const none = await orch([...words, "--token-file", join(folder, "none")]);
    expect(none).toMatchObject({ code: 64, stdout: "" });
    expect(none.stderr).toMatch(/Cannot read the token from .*none.*ENOENT[^]*Hint: /);
  });
});

describe("a program of another user", () => {
  test("that listens at the API's port while the node is down is sent nothing", async () => {
    const heard: string[] = [];
    const listener = createServer((request, response) => {
      heard.push(`${request.method} ${request.url} ${request.headers.authorization}`);
      response.end("[]");
    });
    // This is the default port, which a node of another test may still use.
    await vi.waitFor(() => listen(listener, 7401), patient);
    try {
      writeFileSync(join(folder, "admin.token"), "the-admin-token");
      const home = { ORCH_DATA_DIR: folder, HOME: folder };
      for (const environment of [home, { ...home, ORCH_TOKEN: "given" }]) {
        const asked = await orch(["ps"], environment);
        expect(heard).toEqual([]);
        expect(asked).toMatchObject({ code: 69, stdout: "" });
        expect(asked.stderr).toMatch(/No node can be reached[^]*Hint: .*--host/);
      }
    } finally {
      listener.close();
    }
  });

  test("that listens at a socket is sent nothing", async () => {
    need("root");
    const open = join(folder, "open");
    mkdirSync(open);
    chmodSync(open, 0o1777);
    chmodSync(folder, 0o755);
    const path = join(open, "orch.sock");
    const program = `require("http").createServer((q, s) => { console.log(q.url); s.end("[]"); }).listen("${path}")`;
    const nonMember = spawn("node", ["-e", program], { uid: NOBODY, gid: NOBODY });
    const heard: string[] = [];
    nonMember.stdout.on("data", (data) => heard.push(String(data)));
    try {
      await vi.waitFor(() => expect(existsSync(path)).toBe(true), patient);
      for (const environment of [{ ORCH_HOST: `unix://${path}` }, { ORCH_DATA_DIR: open }]) {
        const asked = await orch(["ps"], { HOME: folder, ...environment });
        expect(heard).toEqual([]);
        expect(asked).toMatchObject({ code: 69, stdout: "" });
        expect(asked.stderr).toContain(`it belongs to user ${NOBODY}`);
      }
    } finally {
      nonMember.kill("SIGKILL");
    }
  });
});

async function listen(server: Server, port: number): Promise<void> {
  server.listen(port, "127.0.0.1");
  await once(server, "listening");
}
