import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { JobView } from "../../contract/jobs/jobs.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch } from "../../test/fixtures/orch-process.ts";
import type { OrchFinished } from "../../test/fixtures/orch-process.ts";

// Runs the real program against the real API of a node in memory.

let server: ApiServer;
let folder = "";

beforeEach(async () => {
  server = await ApiServer.start();
  folder = mkdtempSync(join(tmpdir(), "orch-names-"));
});

afterEach(async () => {
  await server.stop();
  rmSync(folder, { recursive: true, force: true });
});

/** Writes a Compose file with one service, and returns its path. */
function compose(path: string, service: string, head = ""): string {
  const file = join(folder, path);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, `${head}services: {${service}: {image: web}}\n`);
  return file;
}

function run(
  words: readonly string[],
  environment: Readonly<Record<string, string>> = {},
  input = "",
): Promise<OrchFinished> {
  const own = { ORCH_HOST: `unix://${server.api.addresses.socketPath}`, XDG_STATE_HOME: folder };
  return orch(["run", "--no-wait", ...words], { ...own, ...environment }, input);
}

/** The services of each job. */
async function jobs(): Promise<Readonly<Record<string, string>>> {
  const { body } = await server.pool.request({ method: "GET", path: "/v1/jobs" });
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the API has its own tests
  const all = (await body.json()) as readonly JobView[];
  return Object.fromEntries(
    all.map(({ name, services }) => [name, services.map((service) => service.name).join()]),
  );
}

describe("the name of a folder", () => {
  test("never replaces the job of another folder with the same name", async () => {
    const shop = compose("x/deploy/compose.yaml", "shop");
    const blog = compose("y/deploy/compose.yaml", "blog");
    expect(await run([shop])).toMatchObject({ code: 0 });
    const refused = await run([blog]);
    expect(refused).toMatchObject({ code: 1, stdout: "" });
    expect(refused.stderr).toContain(`There is already a job "deploy", which came from ${shop}`);
    expect(refused.stderr).toContain("`--name deploy`");
    expect(await jobs()).toEqual({ deploy: "shop" });
    expect(await run([blog, "--name", "blog"])).toMatchObject({ code: 0 });
    compose("x/deploy/compose.yaml", "shop2");
    expect(await run([shop])).toMatchObject({ code: 0 });
    expect(await jobs()).toEqual({ blog: "blog", deploy: "shop2" });
  });

  test("lets only one of two simultaneous submissions win", async () => {
    const files = ["a", "b", "c"].map((name) => compose(`${name}/deploy/compose.yaml`, name));
    const codes = await Promise.all(files.map(async (file) => (await run([file])).code));
    expect(codes.filter((code) => code === 0)).toHaveLength(1);
  });

  test("updates the job after the folder has moved if --name was given once", async () => {
    expect((await run([compose("x/deploy/compose.yaml", "one")])).code).toBe(0);
    compose("x/deploy/compose.yaml", "two");
    renameSync(join(folder, "x"), join(folder, "moved"));
    const moved = join(folder, "moved/deploy/compose.yaml");
    expect((await run([moved])).code).toBe(1);
    expect((await run([moved, "--name", "deploy"])).code).toBe(0);
    expect((await run([moved])).code).toBe(0);
    expect(await jobs()).toEqual({ deploy: "two" });
  });

  test.each(["日本/compose.yaml", "-"])("is not invented if %s gives none", async (path) => {
    const file = path === "-" ? path : compose(path, "web");
    const text = "services: {web: {image: web}}\n";
    const refused = await run([file], {}, text);
    expect(refused.code).toBe(1);
    expect(refused.stderr).toContain("the job has no name");
    expect(refused.stderr).toContain("--name");
    expect(await jobs()).toEqual({});
    expect((await run([file, "--name", "web"], {}, text)).code).toBe(0);
    expect(await jobs()).toEqual({ web: "web" });
  });
});

test("a name in the file or in COMPOSE_PROJECT_NAME is not a guess", async () => {
  expect((await run([compose("x/compose.yaml", "one", "name: shop\n")])).code).toBe(0);
  expect((await run([compose("y/compose.yaml", "two", "name: shop\n")])).code).toBe(0);
  expect(await jobs()).toEqual({ shop: "two" });
  const file = compose("z/compose.yaml", "three", "name: other\n");
  writeFileSync(join(folder, "z/.env"), "COMPOSE_PROJECT_NAME=shop\n");
  expect((await run([file])).code).toBe(0);
  expect(await jobs()).toEqual({ shop: "three" });
  expect((await run([file], { COMPOSE_PROJECT_NAME: "env" })).code).toBe(0);
  expect((await run([file, "--name", "flag"], { COMPOSE_PROJECT_NAME: "A B" })).code).toBe(0);
  expect(await jobs()).toEqual({ env: "three", flag: "three", shop: "three" });
  const refused = await run([file], { COMPOSE_PROJECT_NAME: "A B" });
  expect(refused.code).toBe(64);
  expect(refused.stderr).toContain('Invalid job name "A B" in COMPOSE_PROJECT_NAME');
});

test("a second job from the same image does not end the first one, unless that was stopped", async () => {
  const words = ["--image", "team/nginx:1.27"];
  expect((await run(words)).code).toBe(0);
  const refused = await run([...words, "-p", "80"]);
  expect(refused.code).toBe(1);
  expect(refused.stderr).toContain('There is already a job "nginx", and it was not stopped');
  expect((await run([...words, "--name", "second"])).code).toBe(0);
  await server.pool.request({ method: "POST", path: "/v1/jobs/nginx/stop" });
  expect((await run([...words, "-p", "80"])).code).toBe(0);
  expect(await jobs()).toEqual({ nginx: "nginx", second: "second" });
});

function inProject(file: string, line: string): Promise<OrchFinished> {
  const ORCH_HOST = `unix://${server.api.addresses.socketPath}`;
  return orch(line.split(" "), { ORCH_HOST, XDG_STATE_HOME: folder, COMPOSE_FILE: file });
}

describe("in a project", () => {
  test("a service needs no job, unless a job has its name", async () => {
    const file = compose("x/compose.yaml", "app", "name: shop\n");
    await run([file]);
    expect((await inProject(file, "stop -q app")).stdout).toBe("shop.app\n");
    expect((await inProject(file, "start -q")).stdout).toBe("shop\n");
    await run([compose("app/compose.yaml", "other")]);
    expect((await inProject(file, "stop -q app")).stdout).toBe("app\n");
  });

  test("a folder that only has the name of a job can read it, but not change it", async () => {
    await run([compose("a/shop/compose.yaml", "app")]);
    const file = compose("b/shop/compose.yaml", "app");
    expect((await inProject(file, "ps app")).code).toBe(0);
    for (const line of ["stop app", "down -v --yes"]) {
      const stderr = expect.stringContaining("did not come from this folder");
      expect(await inProject(file, line)).toMatchObject({ code: 1, stderr });
    }
    expect(await jobs()).toEqual({ shop: "app" });
  });
});

test.each([
  ["--rm", "app", "ls"],
  ["app", "ls"],
])("`orch run %s` points to `orch task run`", async (...words) => {
  const stderr = expect.stringContaining("`orch task run app -- COMMAND`");
  expect(await run(words)).toMatchObject({ code: 64, stderr });
});
