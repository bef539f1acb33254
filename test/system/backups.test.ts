import { cpSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { RealCluster } from "../fixtures/real-cluster.ts";
import { need } from "../needs/need.ts";

/* Two clusters without engines, and repositories in folders. The drill `offsite` has data. */

let clusters: readonly RealCluster[] = [];
const [OLD, NEW] = [0, 1];

function path(name: string): string {
  return join(present(clusters[OLD], "it runs").folder, name);
}

/** Returns stdout and stderr. Throws them if the command fails. */
async function orch(cluster: number, line: string): Promise<string> {
  const node = present(clusters[cluster]?.nodes[0], "it runs");
  const { code, stdout, stderr } = await node.orch(...line.split(" "));
  if (code !== 0) throw new Error(stdout + stderr);
  return stdout + stderr;
}

function repository(name: string): string {
  return `${path(name)} --password-file ${path("password")}`;
}

beforeAll(async () => {
  need("restic", "setpriv");
  clusters = await Promise.all([OLD, NEW].map(() => RealCluster.start({ nodes: 1 })));
  writeFileSync(path("password"), "hush\n");
  writeFileSync(
    path("job.yaml"),
    `name: idle
services:
  nap: {command: sleep 600}
  off: {image: none, scale: 0, volumes: ["nfs:/nfs"]}
volumes: {nfs: {x-orch: {shared: true}}}`,
  );
});

afterAll(() => Promise.all(clusters.map((cluster) => cluster.stop())));

test("a target keeps as many backups as it should, and hides its secret", async () => {
  await orch(OLD, `run ${path("job.yaml")}`);
  await orch(
    OLD,
    `backup add far ${repository("far")} --every never --keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0`,
  );
  await orch(OLD, "backup run");
  await expect(orch(OLD, `backup add twin ${repository("far/")}`)).rejects.toThrow(
    "already exists",
  );
  await orch(OLD, `backup add near ${repository("near")} --every never`);
  await orch(OLD, `secret set token ${path("password")}`);
  await orch(OLD, "backup run far");
  expect((await orch(OLD, "backup ls far")).match(/the state, with 1 job/g)).toHaveLength(1);
  expect(await orch(OLD, "secret ls --quiet")).toBe("token\n");
  await expect(orch(OLD, "secret rm backup:far")).rejects.toThrow("orch backup rm");
});

test("a cluster that has backed up its empty state still restores the real one", async () => {
  expect(await orch(NEW, `backup add far ${repository("far")} --every never`)).toContain(
    "also has backups",
  );
  await orch(NEW, "backup run");
  expect(await orch(NEW, `cluster restore --from ${repository("far")}`)).toMatch(
    /restored secret token[^]*Job idle is running.*\n.*idle_nfs was not restored.*\n$/,
  );
  await orch(NEW, "backup rm far");
  await orch(NEW, "backup run");
  expect(await orch(NEW, "backup ls")).toMatch(
    /^NAME.*\nnear +never +\w+ ago.*\nWarning: near is on a disk of n1.*\nidle_nfs is not.*\n$/,
  );
});

test("a repository on the node's own disk gets a warning, and adding it again no alarm", async () => {
  await orch(OLD, "backup rm far");
  expect(await orch(OLD, `backup add far ${repository("far")} --every never`)).toContain(
    "far is on a disk of n1",
  );
  expect(await orch(OLD, "backup run far")).not.toContain("has not made");
});

test("missing files are a problem, and fail each backup until they are back", async () => {
  const pack = present(
    readdirSync(path("far/data"), { recursive: true, encoding: "utf8" }).find(
      (name) => name.length > 64,
    ),
    "the repository has data",
  );
  renameSync(path(`far/data/${pack}`), path("pack"));
  await expect(orch(OLD, "backup run far")).rejects.toThrow(/^(?!.*Saved).*restic repair index/s);
  await expect(orch(OLD, "status")).rejects.toThrow("The backups in far are damaged");
  renameSync(path("pack"), path(`far/data/${pack}`));
  expect(await orch(OLD, "backup run far")).toContain("Saved");
  expect(await orch(OLD, "status")).not.toContain("damaged");
});

test("a server that has gone back to an older disk keeps and reports its newer backups", async () => {
  const flags = ["--driver", "process"];
  const back = await RealCluster.start({ nodes: 1, flags, isEphemeral: false });
  const fresh = await RealCluster.start({ nodes: 1 });
  const [BACK, FRESH, node] = [2, 3, back.node(1)];
  clusters = [...clusters, back, fresh];
  const keep = "--keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0";
  await orch(BACK, `backup add far ${repository("back")} --every never ${keep}`);
  await node.end("SIGTERM");
  cpSync(node.dataDir, path("disk"), {
    recursive: true,
    filter: (name) => !name.endsWith(".sock"),
  });
  await node.restart();
  await orch(BACK, `secret set newer ${path("password")}`);
  await orch(BACK, "backup run");
  await node.end("SIGTERM");
  rmSync(node.dataDir, { recursive: true });
  renameSync(path("disk"), node.dataDir);
  await node.restart();

  expect(await orch(BACK, "backup run")).toContain("has not made");
  await expect(orch(BACK, "status")).rejects.toThrow("orch backup accept far");
  const [id] = /^\w+(?= .*\(foreign\))/m.exec(await orch(BACK, "backup ls far")) ?? [];
  const restore = `cluster restore --from ${repository("back")}`;
  await expect(orch(FRESH, restore)).rejects.toThrow(`--snapshot ${id}`);
  expect(await orch(FRESH, `${restore} --snapshot ${id}`)).toContain("restored secret newer");

  expect(await orch(BACK, "backup accept far")).toContain("`orch backup run far` looks for them");
  await orch(BACK, "backup run");
  expect(await orch(BACK, "backup ls far")).not.toContain(id);
  expect(await orch(BACK, "status")).not.toContain("has not made");
});
