import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { MAX_FILE_BYTES } from "../../compose/document/limits.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch, type OrchFinished } from "../../test/fixtures/orch-process.ts";

/*
 * Each warning has its own tests. These check that it reaches the user of `orch run`. They run the
 * real program against the real API of a node in memory.
 */

const SOCKET = "/var/run/docker.sock";

let server: ApiServer;
let folder = "";

beforeEach(async () => {
  server = await ApiServer.start();
  folder = mkdtempSync(join(tmpdir(), "orch-warnings-"));
});

afterEach(async () => {
  await server.stop();
  rmSync(folder, { recursive: true, force: true });
});

function run(web: string, rest = ""): Promise<OrchFinished> {
  return runFile(`name: shop\nservices: {web: {image: web, ${web}}}\n${rest}`);
}

function runFile(text: string): Promise<OrchFinished> {
  const file = join(folder, "compose.yaml");
  writeFileSync(file, text);
  const host = `unix://${server.api.addresses.socketPath}`;
  const environment = { ORCH_HOST: host, XDG_STATE_HOME: folder, DOCKER_CONFIG: folder };
  return orch(["run", "--no-wait", file], environment);
}

function saying(text: string, code = 0): object {
  return { code, stderr: expect.stringContaining(text) };
}

test("a proxy that cannot see its services", async () => {
  const proxy = `command: --providers.swarm, volumes: ['${SOCKET}:${SOCKET}']`;
  expect(await run(proxy)).toMatchObject(saying("asks for the services of a Swarm"));
});

test("a file of settings that is mounted without :ro", async () => {
  writeFileSync(join(folder, "app.ini"), "a=b\n");
  expect(await run("volumes: ['./app.ini:/app.ini']")).toMatchObject(saying("without `:ro`"));
});

test("equal warnings are printed once, with their places", async () => {
  for (const name of ["a.ini", "b.ini"]) writeFileSync(join(folder, name), "a=b\n");
  const services = ["a", "b"].map(
    (name) => `  ${name}: {image: web, deploy: {replicas: 0}, volumes: ['./${name}.ini:/app.ini']}`,
  );
  const { stderr } = await runFile(["name: shop", "services:", ...services].join("\n"));
  expect(stderr.split("\n").filter((line) => /^(?:Warning| {2}Also)/.test(line))).toEqual([
    expect.stringMatching(/:3:\d+: .*a\.ini and \.\/b\.ini are mounted without `:ro`/),
    expect.stringMatching(/Also at \S+:4 \(services\.b\.volumes\)$/),
    expect.stringMatching(/:3:\d+: .*with 0 replicas/),
    expect.stringMatching(/Also at \S+:4 \(services\.b\.deploy\.replicas\)$/),
  ]);
});

test("a proxy that only Docker's client passes on", async () => {
  const proxies = { default: { httpsProxy: "http://proxy.example:3128" } };
  writeFileSync(join(folder, "config.json"), JSON.stringify({ proxies }));
  expect(await run("")).toMatchObject(saying("config.json"));
});

test("a change of a network that has no effect", async () => {
  await run("networks: [back]", "networks: {back: {}}");
  const changed = await run("networks: [back]", "networks: {back: {internal: true}}");
  expect(changed).toMatchObject(saying("the change of internal has no effect"));
});

test("a number of replicas that the run replaces", async () => {
  await run("deploy: {replicas: 4}");
  expect(await run("")).toMatchObject(saying("replicas of shop.web from 4 to 1"));
});

test("a file that is too large gets the hint to split it", async () => {
  expect(await run("", "#".repeat(MAX_FILE_BYTES))).toMatchObject(saying("Split it", 64));
});
