import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch, type OrchFinished } from "../../test/fixtures/orch-process.ts";

// The node runs in this process, so the CLI is on another machine for it.
vi.mock(import("../../runtime/local/boot-id.ts"), () => ({ bootId: () => "server" }));

const HOME = "/var/lib/orch-data/shop";

interface Laptop {
  readonly server: ApiServer;
  readonly sh: (script: string) => void;
  readonly cli: (...words: string[]) => Promise<OrchFinished>;
  readonly services: () => readonly ServiceSpec[];
  /** The names of the artifacts that the cluster was sent. */
  readonly sent: () => readonly string[];
}

async function laptop(services: string): Promise<Laptop> {
  const server = await ApiServer.start();
  const folder = mkdtempSync(join(tmpdir(), "orch-laptop-"));
  onTestFinished(async () => {
    await server.stop();
    rmSync(folder, { recursive: true });
  });
  const sh = (script: string): void => void execFileSync("sh", ["-ec", script], { cwd: folder });
  sh(`mkdir -p data/inner other large odd; mkfifo odd/pipe; head -c 3000000 /dev/zero >large/a
    echo a >data/a; echo b >data/inner/b; echo c >other/c; git init -q; git add data other`);
  writeFileSync(join(folder, "compose.yaml"), `name: shop\nservices: {${services}}`);
  const environment = {
    ORCH_HOST: `unix://${server.api.addresses.socketPath}`,
    DOCKER_HOST: `unix://${folder}/none.sock`,
    COMPOSE_FILE: join(folder, "compose.yaml"),
  };
  const put = vi.spyOn(server.backend.uploads, "put");
  return {
    server,
    sh,
    cli: (...words) => orch(words, environment),
    services: () => server.machine.node.replica.state.jobs.get("shop")?.spec.services ?? [],
    sent: () => put.mock.calls.map(([{ name }]) => name),
  };
}

test("--only neither sends nor refuses nor mentions the folders of other services", async () => {
  const marked =
    "{type: bind, source: ./large, target: /m, read_only: true, x-orch: {travel: true}}";
  const { cli, sent, services } = await laptop(`
    web: {image: a, pre_start: [{command: migrate}], volumes: ["./data/inner:/i:ro"]},
    writer: {image: a, volumes: ["./data:/d", "./other:/o", ${marked}]},
    odd: {image: a, volumes: ["./odd:/o:ro", "./missing:/m:ro"]}`);
  expect((await cli("plan")).stderr).toContain("./odd cannot travel");
  for (const [words, code] of [
    [["plan"], 2],
    [["run", "-d"], 0],
  ] as const) {
    const finished = await cli(...words, "--only", "web");
    expect(finished).toMatchObject({ code });
    expect(finished.stderr).not.toMatch(/\.\/(?:other|large|odd|missing)/);
  }
  expect(sent()).toEqual(["./data"]);
  // The folder is data because `writer` writes around it, and it begins as a whole.
  const data = { volumes: [{ source: `${HOME}/data/inner` }], seeds: [{ path: `${HOME}/data` }] };
  expect(services()).toMatchObject([
    { name: "web.pre-start-1", ...data },
    { name: "web", ...data },
  ]);
});

test.each([
  ["the same files", "true"],
  ["files that were edited since", "echo new >data/a"],
])("a first content that was lost before its use is sent again, from %s", async (_, edit) => {
  const { server, sh, cli, sent, services } = await laptop(`
    setup: {image: a, restart: "no"},
    used: {image: a, volumes: ["./other:/o"]},
    web: {image: a, volumes: ["./data:/d"], depends_on: {setup: {condition: service_completed_successfully}}}`);
  const live = (service: string): readonly Task[] =>
    server.machine.node.replica.state
      .tasksOfJob("shop")
      .filter((task) => task.service === service && task.desired === "running");
  expect(await cli("run", "-d")).toMatchObject({ code: 0 });
  expect(sent()).toEqual(["./other", "./data"]);
  const running = live("used");
  expect(running).toMatchObject([{ state: "running" }]);
  sh(edit);
  sh(`rm -r ${server.folder}/artifacts`);

  expect(await cli("run", "-d")).toMatchObject({ code: 0 });
  expect(sent().slice(2)).toEqual(["./other", "./data"]);
  const keys = live("web").flatMap(({ spec }) => spec.seeds?.map(({ content }) => content) ?? []);
  expect(keys).toEqual([services()[2]?.seeds?.[0]?.content]);
  expect((await server.backend.uploads.find({ keys, blobs: [] }, null)).manifests).toHaveLength(1);
  expect(live("used")).toEqual(running);
});

test("a new job with a database as one file is refused, unless that has no journal", async () => {
  const { cli, sh } = await laptop(`web: {image: a, volumes: ["./app.db:/app.db"]}`);
  sh("echo rows >app.db");
  const refused = await cli("run", "-d");
  expect(refused.stderr).toMatch(/mounted as one file.*Mount a folder/s);
  expect(refused.code).not.toBe(0);
  const bolt = "{type: bind, source: ./app.db, target: /app.db, x-orch: {journal: false}}";
  sh(`cp compose.yaml first; sed -i 's|"./app.db:/app.db"|${bolt}|' compose.yaml`);
  expect(await cli("run", "-d")).toMatchObject({ code: 0 });
  // A job that has the mount can still be updated.
  sh("cp first compose.yaml");
  expect(await cli("run", "-d")).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("one file"),
  });
});
