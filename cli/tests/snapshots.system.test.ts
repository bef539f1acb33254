import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch } from "../../test/fixtures/api.ts";
import { database, DataScene, FULL } from "../../test/fixtures/data-scenes.ts";
import { named } from "../../test/fixtures/data-cluster.ts";
import { pinnedTo } from "../../test/fixtures/node-names.ts";

async function serve() {
  const scene = new DataScene("bc").startOnB(database({ copies: 1 }));
  const server = await ApiServer.of(scene.world, scene.a);
  const ticks = setInterval(() => server.pass(300), 50);
  onTestFinished(() => {
    clearInterval(ticks);
    return server.stop();
  });
  /** Returns all that the command prints. */
  const run = async (line: string, code = 0) => {
    const done = await orch(line.split(" "), { ORCH_HOST: `unix://${server.folder}/orch.sock` });
    expect(done).toEqual({ ...done, code });
    return done.stdout + done.stderr;
  };
  const image = () => scene.a.node.replica.state.jobs.get("j")?.spec.services[0]?.image;
  return { scene, server, run, image };
}

const NEXT = database({ copies: 1 }, { image: "v2" });

test("a snapshot is taken, listed, restored and deleted", async () => {
  const { scene, run, image } = await serve();
  expect(await run("snapshot restore j --yes", 1)).toContain("has no snapshot");
  const id = (await run("snapshot create j -q")).trim();
  expect(await run("snapshot ls j")).toMatch(
    new RegExp(`${id} .* 1 +manual +worked +4.00 MiB +b `),
  );
  scene.deploy(NEXT);
  expect(await run(`snapshot restore j ${id}`, 64)).toMatch(/version 1.*All writes after.*--yes/s);
  expect(image()).toBe("v2");
  expect(await run(`snapshot restore j ${id} --yes`)).toContain(
    `running, with the data of snapshot ${id}`,
  );
  expect([image(), scene.places, scene.problems]).toEqual(["nginx:1", "b", []]);
  await run(`snapshot rm j ${id} 1`, 1);
  expect(await run(`snapshot rm j ${id}`)).toContain("is being deleted");
  expect(await run("snapshot ls j -q")).toMatch(/^\d+\n$/);
  scene.reports.set("capture", { result: { failure: FULL } });
  expect(await run("snapshot create j", 1)).toContain(FULL.message);
});

test("a restore warns before it asks if it spans several releases", async () => {
  const { scene, run } = await serve();
  const id = (await run("snapshot create j -q")).trim();
  scene.deploy(NEXT);
  expect(await run(`snapshot restore j ${id}`, 64)).not.toContain("releases");
  scene.deploy(database({ copies: 1 }, { image: "v3" }));
  expect(await run(`snapshot restore j ${id}`, 64)).toContain("older than the last 2 releases");
});

test("a failed rollback prints the command that returns version and data", async () => {
  const { scene, run, image } = await serve();
  expect(await run("rollback j --with-data --yes", 1)).toContain("nothing was changed");
  scene.deploy(NEXT);
  scene.commands.set("db", "exit 1");
  expect(await run("rollback j", 1)).toContain("orch rollback j --with-data");
  scene.commands.clear();
  expect(await run("rollback j --with-data --yes")).toContain("set aside");
  expect([image(), scene.places, scene.problems]).toEqual(["nginx:1", "b", []]);
});

test("a rollback with data records who has asked for it", async () => {
  const { scene, run } = await serve();
  scene.deploy(NEXT);
  await run("rollback j --with-data --yes");
  expect(scene.a.node.replica.state.versionsOf("j").at(-1)).toMatchObject({
    version: 3,
    stamp: { sender: expect.any(String) },
    by: "admin on a",
  });
});

test("the way forward after an undo is the release, and not its automatic rollback", async () => {
  const { scene, run } = await serve();
  scene.commands.set("db", "exit 1");
  scene.deploy(NEXT);
  scene.commands.clear();
  expect(scene.a.node.replica.state.jobs.get("j")?.version).toBe(3);
  expect(await run("rollback j --with-data --yes")).toContain("again: orch rollback j --to 2");
});

test("a plain rollback says how to get the data back too", async () => {
  const { scene, run } = await serve();
  scene.deploy(NEXT);
  const id = (await run("snapshot ls j -q")).trim();
  expect(await run("rollback j")).toContain(`orch snapshot restore j ${id}`);
  const output = await run(`snapshot restore j ${id} --yes`);
  expect(output).not.toContain("from before this update");
});

test("a plain rollback names no snapshot of an earlier release", async () => {
  const { scene, run } = await serve();
  scene.deploy(NEXT);
  await run("rollback j");
  scene.deploy(database({ copies: 1 }, { environment: { NO_SNAPSHOT: "is taken" } }));
  expect(await run("rollback j")).not.toContain("orch snapshot restore");
});

test("older data is accepted once", async () => {
  const { scene, run } = await serve();
  scene.see({ mark: 0 });
  expect(await run("status", 1)).toContain("orch volume accept j_files");
  expect(await run("volume accept j_files")).toContain("Nothing was deleted");
  expect(await run("volume accept j_files")).toContain("Nothing is wrong");
  await expect.poll(() => scene.places).toBe("b");
});

test("a move names the snapshots that stay behind", async () => {
  const { run } = await serve();
  await run("snapshot create j");
  expect(await run("volume move j_files c")).toContain(
    "of j_files that were taken on b stay there",
  );
});

test("the printed undo of a restore covers all services with data", async () => {
  const { scene, run } = await serve();
  const other = database(undefined, { name: "other", volumes: [named("more")], ...pinnedTo("b") });
  scene.deploy(database({ copies: 1 }), other);
  await run("snapshot create j");
  scene.reports.set("install", { result: { bytes: { "j_files.1": 1, "j_more.1": 1 } } });
  const output = await run("snapshot restore j --yes");
  const steps = [...output.matchAll(/step . of 2\): orch (volume recover (\S+) .*)/g)];
  expect(new Set(steps.map((step) => step[2]))).toEqual(new Set(["j_files", "j_more"]));
  for (const [, command] of steps) await run(`${command} --yes`);
});

test("a release without room for its snapshot is refused, unless the user goes without", async () => {
  const { scene, server, run, image } = await serve();
  const path = join(server.folder, "compose.yaml");
  writeFileSync(
    path,
    `name: j\nservices: {db: {image: v2, volumes: [files:/files]}}\nvolumes: {files: {}}`,
  );
  // The nodes in memory have no disk to measure.
  const { inspector } = server.backend;
  const { forecastSnapshot } = inspector;
  const forecast: typeof forecastSnapshot = async (plan) => {
    const { snapshot } = await forecastSnapshot(plan);
    return snapshot ? { snapshot: { ...snapshot, failure: FULL } } : {};
  };
  Object.assign(inspector, { forecastSnapshot: forecast });
  expect(await run(`plan ${path}`, 2)).toMatch(/Warning: the update would fail.*disk is full/);
  const version = () => scene.a.node.replica.state.jobs.get("j")?.version;
  const before = version();
  expect(await run(`run ${path}`, 1)).toMatch(/disk is full. Nothing was changed.*--no-snapshot/s);
  expect(version()).toBe(before);
  // The room may also run out after the forecast.
  Object.assign(inspector, { forecastSnapshot });
  scene.reports.set("capture", { result: { failure: FULL } });
  expect(await run(`run ${path}`, 1)).toMatch(/disk is full.*--no-snapshot/s);
  expect(image()).not.toContain("v2");
  await run(`run --no-snapshot ${path}`);
  expect(image()).toContain("v2");
});

test("whatever needs a node that is down is refused at once, and works after its return", async () => {
  const { scene, run, image } = await serve();
  scene.deploy(NEXT);
  scene.lose("b");
  const commands = [
    "rollback j --with-data --yes",
    "snapshot restore j --yes",
    "snapshot create j",
  ];
  for (const command of commands)
    expect(await run(`${command} --timeout 1h`, 69)).toMatch(/b is down.*Nothing was changed/s);
  scene.revive("b");
  await run("rollback j --with-data --yes");
  expect(image()).not.toBe("v2");
});
