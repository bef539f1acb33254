import { type ChildProcess, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { type DockerEngine, startDockerEngine } from "../fixtures/docker-engine.ts";
import { orch, type OrchFinished, spawnOrch } from "../fixtures/orch-process.ts";
import { patient, RealCluster } from "../fixtures/real-cluster.ts";

// Three nodes and a real Docker engine. All tasks run on the second node. All commands go to the
// first one, over its unix socket.

const IMAGE = "orch-test/channels:1";
const JOB = `
services:
  box:
    image: ${IMAGE}
    command: [sh, -c, "echo hello from a box >/tmp/index.html; httpd -p 8080 -h /tmp; exec cat"]
    stdin_open: true
    stop_grace_period: 1s
    deploy: &deploy
      placement: {constraints: [node.name == n2]}
      resources: {reservations: {cpus: "0.01", memory: 8m}}
  plain:
    command: [sh, -c, "exec sleep 3600"]
    stop_grace_period: 1s
    deploy: *deploy
`;
const BYTES = 50_000_000;

let engine: DockerEngine | null = null;
let cluster: RealCluster | null = null;
let folder = "";
const started: ChildProcess[] = [];

afterEach(() => {
  for (const child of started.splice(0)) child.kill("SIGKILL");
});

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "orch-channels-"));
  engine = await startDockerEngine();
  await engine.importBusybox(IMAGE);
  const { address } = engine;
  const host =
    address.kind === "socket" ? `unix://${address.path}` : `tcp://${address.host}:${address.port}`;
  cluster = await RealCluster.start({ nodes: 3, flags: [], environment: { DOCKER_HOST: host } });
  const { status, text: answer } = await cluster.put(cluster.node(1), "job", JOB);
  if (status !== 200) throw new Error(answer);
  await vi.waitFor(async () => {
    const tasks = await present(cluster, "it runs").node(1).get<TaskView[]>("/v1/tasks?job=job");
    const states = tasks.map(
      ({ state, nodeName, message }) => `${state} on ${nodeName} ${message}`,
    );
    if (states.filter((state) => state.startsWith("running on n2")).length !== 2)
      throw new Error(states.join("; "));
  }, patient);
});

afterAll(async () => {
  await cluster?.node(1).orch("stop", "job");
  await cluster?.stop();
  await engine?.stop();
  rmSync(folder, { recursive: true, force: true });
});

function environment(): Readonly<Record<string, string>> {
  return { ORCH_HOST: `unix://${present(cluster, "it runs").node(1).socketPath}` };
}

function run(words: readonly string[], input = ""): Promise<OrchFinished> {
  return orch(words, environment(), input);
}

/** Starts a command, which ends with its test at the latest. */
function start(...words: readonly string[]): ChildProcess {
  const child = spawnOrch(words, environment(), "pipe");
  started.push(child);
  child.stdin?.on("error", () => undefined);
  return child;
}

/** Collects what a process prints, and waits until it has printed `words`. */
function listener(child: ChildProcess): {
  said: () => string;
  until: (words: string) => Promise<void>;
} {
  let output = "";
  child.stdout?.on("data", (data: Buffer) => {
    output += data.toString();
  });
  return {
    said: () => output,
    until: (words) => vi.waitFor(() => expect(output).toContain(words), patient),
  };
}

describe.each(["job.box", "job.plain"])("%s", (target) => {
  test("a command has its own exit code, output, errors, input and variables", async () => {
    const script = 'echo "$ORCH_SLOT $A"; cat >&2; exit 7';
    const done = await run(["exec", "-e", "A=5", target, "sh", "-c", script], "the input");
    expect(done).toEqual({ code: 7, stdout: `${target}.1 5\n`, stderr: "the input" });
    const killed = await run(["exec", "-w", "/tmp", target, "--", "sh", "-c", "pwd; kill -9 $$"]);
    expect(killed).toMatchObject({ code: 137, stdout: "/tmp\n" });
  });

  test("50 MB arrive unchanged in both directions", async () => {
    const sent = createHash("sha256");
    const upload = start("exec", target, "sh", "-c", "cat >big; wc -c <big; exec cat big");
    const received = createHash("sha256");
    const { stdin, stdout } = upload;
    const chunk = Buffer.alloc(1_000_000);
    const reading = (async () => {
      let size = "";
      for await (const data of present(stdout, "it is piped")) {
        if (!Buffer.isBuffer(data)) continue;
        // The first line is the size.
        const end = size.endsWith("\n") ? -1 : data.indexOf("\n");
        if (end >= 0) size += data.toString("latin1", 0, end + 1);
        received.update(data.subarray(end + 1));
      }
      return size;
    })();
    for (let at = 0; at < BYTES; at += chunk.length) {
      for (let byte = 0; byte < chunk.length; byte += 97) chunk[byte] = (byte * 31 + at) % 251;
      sent.update(chunk);
      if (stdin?.write(Buffer.from(chunk)) === false) await once(stdin, "drain");
    }
    stdin?.end();
    expect((await reading).trim()).toBe(String(BYTES));
    expect(received.digest("hex")).toBe(sent.digest("hex"));
  });

  test("signals reach the command, also when orch is killed", async () => {
    const loop = "trap 'echo got it; exit 3' INT; echo ready; while true; do sleep 0.1; done";
    const child = start("exec", target, "sh", "-c", loop);
    const heard = listener(child);
    await heard.until("ready");
    const ended = once(child, "exit");
    child.kill("SIGINT");
    expect(await ended).toEqual([3, null]);
    expect(heard.said()).toContain("got it");

    // If orch is killed, the command receives SIGHUP, even if it does not read its stdin.
    const file = `/tmp/hung-up-${target}`;
    const wait = `trap 'echo yes >${file}; exit' HUP; echo ready; while true; do sleep 0.1; done`;
    const lost = start("exec", target, "sh", "-c", wait);
    lost.stdin?.write(Buffer.alloc(20_000_000));
    await listener(lost).until("ready");
    lost.kill("SIGKILL");
    await vi.waitFor(async () => {
      expect(await run(["exec", target, "cat", file])).toMatchObject({ stdout: "yes\n" });
    }, patient);
    await run(["exec", target, "sh", "-c", `echo >${file}`]);
  });

  test("a terminal has the size of the user's terminal, also after a change", async () => {
    // `script` acts as the user's terminal. The shell inside it prints the terminal's name.
    const size = target === "job.box" ? "busybox stty size" : "stty size";
    const remote = `trap '${size}' WINCH; echo ready; while true; do sleep 0.1; done`;
    const words = ["exec", target, "sh", "-c", remote].map(
      (word) => `'${word.replaceAll("'", "'\\''")}'`,
    );
    const program = join(import.meta.dirname, "../../bin/orch");
    const child = spawn(
      "script",
      ["-qefc", `tty; stty cols 91 rows 31; exec ${program} ${words.join(" ")}`, "/dev/null"],
      { env: { ...process.env, ...environment(), SHELL: "/bin/sh" }, stdio: "pipe" },
    );
    const heard = listener(child);
    await heard.until("ready");
    const [path = ""] = /\/dev\/pts\/\d+/u.exec(heard.said()) ?? [];
    await once(spawn("stty", ["-F", path, "cols", "123", "rows", "45"]), "exit");
    await heard.until("45 123");
    // In a terminal, Ctrl-C is a key, and the remote terminal turns it into a signal.
    const ended = once(child, "exit");
    child.stdin.write("\u0003");
    expect(await ended).toEqual([130, null]);
  });

  test("files and folders are copied with their modes, in both directions", async () => {
    const own = join(folder, target);
    mkdirSync(join(own, "in/deep"), { recursive: true });
    writeFileSync(join(own, "in/deep/file"), "content");
    chmodSync(join(own, "in/deep/file"), 0o751);
    const copy = async (...words: string[]): Promise<void> => {
      expect(await run(["cp", ...words])).toEqual({ code: 0, stdout: "", stderr: "" });
    };
    // The first copy creates the folder `new`, the second one goes into it, as with `docker cp`.
    await copy(join(own, "in"), `${target}:/tmp/${target}`);
    await copy(join(own, "in"), `${target}:/tmp/${target}`);
    await copy(`${target}:/tmp/${target}`, join(own, "out"));
    for (const path of ["out/deep/file", "out/in/deep/file"]) {
      expect(readFileSync(join(own, path), "utf8")).toBe("content");
      expect(statSync(join(own, path)).mode & 0o777).toBe(0o751);
    }
    await copy(`${target}:/tmp/${target}/deep/file`, join(own, "renamed"));
    expect(readFileSync(join(own, "renamed"), "utf8")).toBe("content");
    const missing = await run(["cp", `${target}:/nothing`, own]);
    expect(missing).toMatchObject({ code: 1, stdout: "" });
    expect(missing.stderr).toContain("/nothing");
    const archive = start("cp", `${target}:/tmp/${target}/deep`, "-");
    expect(await text(present(archive.stdout, "it is piped"))).toContain("deep/file");
  });
});

test("attach gives a task only what the user types", async () => {
  const child = start("attach", "job.box");
  const heard = listener(child);
  child.stdin?.write("typed\n");
  await heard.until("typed\n");
  expect(heard.said()).toBe("typed\n");
});

test("a copy to a link in a container changes the file to which the link leads", async () => {
  await run(["exec", "job.box", "sh", "-c", "echo old >/tmp/real; busybox ln -s /tmp/real /link"]);
  writeFileSync(join(folder, "new"), "new");
  expect(await run(["cp", join(folder, "new"), "job.box:/link"])).toMatchObject({ code: 0 });
  expect(await run(["exec", "job.box", "cat", "/tmp/real"])).toMatchObject({ stdout: "new" });
});

test("stats shows the figures of every task", async () => {
  const { code, stdout } = await run(["stats", "job", "--no-stream"]);
  expect(code).toBe(0);
  expect(stdout).toMatch(/^job\.box\.1 +n2 +[\d.]+% +[\d.]+ [KM]iB \/ /mu);
  expect(stdout).toMatch(/^job\.plain\.1 +n2 +[\d.]+% +[\d.]+ [KM]iB \/ /mu);
});

test("a forwarded port serves 20 connections at once, and each direction ends by itself", async () => {
  // The program answers only after the client has closed its sending side of the connection.
  const server = start(
    "exec",
    "job.box",
    "sh",
    "-c",
    "echo ready; while nc -l -p 9000 -e cat; do :; done",
  );
  await listener(server).until("ready");
  const child = start("port-forward", "job.box", "0:8080", "0:9000");
  const heard = listener(child);
  await heard.until("port 9000");
  const [http = "", echo = ""] = [...heard.said().matchAll(/127\.0\.0\.1:(\d+)/gu)].map(
    ([, port]) => port,
  );
  const answers = await Promise.all(
    Array.from({ length: 20 }, async () => (await fetch(`http://127.0.0.1:${http}/`)).text()),
  );
  expect(new Set(answers)).toEqual(new Set(["hello from a box\n"]));
  const socket = connect({ port: Number(echo), host: "127.0.0.1", allowHalfOpen: true });
  socket.end("and back");
  expect(await text(socket)).toBe("and back");
});

test("a program that listens only on 127.0.0.1 of its container can be reached", async () => {
  await run(["exec", "job.box", "httpd", "-p", "127.0.0.1:9001", "-h", "/tmp"]);
  const child = start("port-forward", "job.box", "0:9001", "0:9002");
  const heard = listener(child);
  await heard.until("port 9002");
  const urls = [...heard.said().matchAll(/127\.0\.0\.1:\d+/gu)].map(([host]) => `http://${host}/`);
  const [inner = "", nothing = ""] = urls;
  expect(await (await fetch(inner)).text()).toBe("hello from a box\n");
  await expect(fetch(nothing)).rejects.toThrow("fetch failed");
});

test("a client that stops reading does not fill the memory of the nodes", async () => {
  const nodes = present(cluster, "it runs").nodes;
  const child = start("exec", "job.box", "cat", "/dev/zero");
  // Read a little, so that the command has started, and then nothing more.
  await once(present(child.stdout, "it is piped"), "readable");
  const memory = (): number[] =>
    nodes.map(({ pid }) => {
      const status = readFileSync(`/proc/${pid}/status`, "latin1");
      return Number(/^VmRSS:\s+(\d+)/mu.exec(status)?.[1]) / 1024;
    });
  const before = memory();
  // Without back pressure, the nodes would take hundreds of MB in this time.
  const until = performance.now() + 5_000;
  await vi.waitFor(() => expect(performance.now()).toBeGreaterThan(until), patient);
  for (const [at, mib] of memory().entries()) expect(mib - (before[at] ?? 0)).toBeLessThan(60);
});

/** Harms the task's node while a command runs. Returns how long the command then takes to end. */
async function endsAfter(harm: () => void): Promise<number> {
  const child = start("exec", "job.box", "sh", "-c", "echo ready; sleep 100");
  const stderr = text(present(child.stderr, "it is piped"));
  await listener(child).until("ready");
  const ended = once(child, "exit");
  const fromMs = performance.now();
  harm();
  expect(await ended).toEqual([69, null]);
  expect(await stderr).toMatch(/The connection to task \S+ on node n2 broke/u);
  return performance.now() - fromMs;
}

test("if the task's node hangs or dies, the command ends within seconds and says so", async () => {
  const node = present(cluster, "it runs").node(2);
  // A node that says nothing for seven seconds counts as lost.
  expect(await endsAfter(() => node.signal("SIGSTOP"))).toBeLessThan(20_000);
  node.signal("SIGCONT");
  await vi.waitFor(async () => {
    expect(await run(["exec", "job.box", "true"])).toMatchObject({ code: 0 });
  }, patient);
  expect(await endsAfter(() => void node.end("SIGKILL"))).toBeLessThan(5_000);
});
