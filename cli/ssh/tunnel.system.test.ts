import type { ChildProcess } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { finished } from "../../test/fixtures/api.ts";
import { until } from "../../test/fixtures/node-process.ts";
import { orch, type OrchFinished, spawnOrch } from "../../test/fixtures/orch-process.ts";
import { ProcessCluster } from "../../test/fixtures/process-cluster.ts";
import { Laptop, type Sshd } from "../../test/fixtures/sshd.ts";

// The real program reaches a real node through a real sshd, as a user who needs sudo there.

const WAIT_MS = 30_000;
const ECHO = `require("net").createServer({ allowHalfOpen: true }, (s) => s.pipe(s)).listen(0, "127.0.0.1", function () { console.log("port " + this.address().port) })`;

let laptop: Laptop;
let sshd: Sshd;
let cluster: ProcessCluster;
let environment: Readonly<Record<string, string>>;
const started: ChildProcess[] = [];

beforeAll(async () => {
  laptop = new Laptop();
  cluster = await ProcessCluster.start({
    nodes: 1,
    flags: [],
    parent: null,
    places: null,
    docker: null,
  });
  sshd = await laptop.startSshd();
  writeFileSync(join(sshd.folder, "deploy/.bashrc"), "echo Welcome; printf 'no line end'\n");
  const { dataDir } = present(cluster.nodes[0], "there is a node");
  environment = { ...laptop.environment, ORCH_HOST: `ssh://${sshd.address("deploy")}${dataDir}` };
  const services = { echo: { command: [process.execPath, "-e", ECHO] } };
  const done = await run(["run", "--name", "job", "-"], JSON.stringify({ services }));
  if (done.code !== 0) throw new Error(done.stderr);
});

afterEach(() => {
  for (const child of started.splice(0)) child.kill("SIGKILL");
});

afterAll(async () => {
  cluster.destroy();
  await laptop.stop();
});

function run(words: readonly string[], input = ""): Promise<OrchFinished> {
  return orch(words, environment, input);
}

/** Starts a command, and waits until its output matches. */
async function start(words: string[], ready: RegExp): Promise<[ChildProcess, string]> {
  const child = spawnOrch(words, environment, "pipe");
  started.push(child);
  let output = "";
  for (const pipe of [child.stdout, child.stderr]) pipe?.on("data", (chunk) => (output += chunk));
  return [
    child,
    await until(
      () => output,
      () => ready.exec(output)?.[0] ?? null,
      WAIT_MS,
    ),
  ];
}

function digest(bytes: string | Buffer): string {
  return createHash("sha256").update(bytes).digest("hex");
}

test("exec sends and receives much at the same time, and ends with the exit code", async () => {
  const input = randomBytes(15_000_000).toString("hex");
  const done = await run(["exec", "job.echo", "sh", "-c", "cat; exit 7"], input);
  expect([done.code, done.stderr, digest(done.stdout)]).toEqual([7, "", digest(input)]);
});

test("Ctrl-C reaches the command of exec, and does not end ssh", async () => {
  const script = "trap 'echo caught; exit 9' INT; echo ready; while :; do sleep 0.1; done";
  const [child] = await start(["exec", "job.echo", "sh", "-c", script], /ready/);
  const ended = finished(child);
  process.kill(-present(child.pid, "it runs"), "SIGINT");
  expect((await ended).code).toBe(9);
});

test("the shared login serves all connections of port-forward, also beside one that is stuck", async () => {
  // The login script's text is not part of the output.
  const [, echo] = await start(["logs", "-f", "job"], /(?<=^job.echo.1 \| port )\d+(?=\n)/);
  const before = sshd.logins;
  const [, port] = await start(["port-forward", "job.echo", `0:${echo}`], /(?<=:)\d+(?= ->)/);
  const stuck = connect(Number(port), "127.0.0.1").on("error", () => undefined);
  stuck.pause().write(Buffer.alloc(100_000_000));
  await once(stuck, "connect");
  const words = Array.from({ length: 20 }, (_, at) => `word ${at}`.repeat(10_000));
  const echoes = words.map((word) => text(connect(Number(port), "127.0.0.1").end(word)));
  expect((await Promise.all(echoes)).map(digest)).toEqual(words.map(digest));
  expect(stuck.writableLength).toBeGreaterThan(0);
  stuck.destroy();
  expect(sshd.logins - before).toBe(0);
});

test("a backup and the doctor's report come from the node", async () => {
  const file = join(laptop.folder, "backup");
  const [backup, doctor] = await Promise.all([
    run(["cluster", "backup", file, "--plain"]),
    run(["doctor", "--json"]),
  ]);
  expect(backup.code).toBe(0);
  expect(readFileSync(file, "utf8")).toContain('"echo"');
  expect(doctor.stdout).toContain('"n1"');
});
