import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { DataScene } from "../../test/fixtures/data-scenes.ts";
import { orch } from "../../test/fixtures/orch-process.ts";

const SLOW = { timeout: 240_000 };

/** `deploy` runs a command on a file whose volume has this value of `mirror`. */
async function serve(others: string) {
  const scene = new DataScene(others, true);
  const server = await ApiServer.of(scene.world, scene.manager);
  const folder = mkdtempSync(join(tmpdir(), "orch-mirror-"));
  const ticks = setInterval(() => server.pass(200), 50);
  onTestFinished(() => {
    clearInterval(ticks);
    rmSync(folder, { recursive: true });
    return server.stop();
  });
  const ORCH_HOST = `unix://${server.folder}/orch.sock`;
  const run = async (line: string, code = 0): Promise<string> => {
    const done = await orch(line.split(" "), { ORCH_HOST });
    expect(done).toEqual({ ...done, code });
    return done.stderr + done.stdout;
  };
  const deploy = (verb: string, mirror: boolean, code = 0): Promise<string> => {
    const db = { image: "db", volumes: ["db:/db"] };
    const file = { name: "j", services: { db }, volumes: { db: { "x-orch": { mirror } } } };
    writeFileSync(join(folder, "compose.yaml"), JSON.stringify(file));
    return run(`${verb} ${folder}/compose.yaml`, code);
  };
  const owner = (): string => [...scene.a.node.replica.state.volumes.values()][0]?.nodeName ?? "";
  return { run, deploy, owner };
}

test("commands wait for the mirror, and speak of switches", SLOW, async () => {
  const { run, deploy, owner } = await serve("bc");
  await deploy("run", false);
  const move = "j_db will move into the mirror, with a restart of j.db";
  expect(await deploy("plan", true, 2)).toContain(move);
  expect(await deploy("run", true)).toContain(move);
  const [, mirror] = /j_db +1 .* (\w) current/.exec(await run("volume ls")) ?? [];
  expect(await run(`volume move j_db ${mirror}`)).toMatch(
    /Switching j_db from . to the mirror on ., which has every write.*Running again: j.db/s,
  );
  expect(await run(`node drain ${mirror}`)).not.toMatch(/stays|Warning/);
  expect(owner()).not.toBe(mirror);
  expect(await run("volume ls")).toMatch(new RegExp(` [^${mirror}] current`));
  expect(await deploy("run", false)).toMatch(/will move out of the mirror.*volume prune/s);
  expect(await run("volume ls")).not.toContain("MIRROR");
});

test("a run only warns on one machine", SLOW, async () => {
  const { deploy } = await serve("");
  expect(await deploy("run", true)).toMatch(
    /warning: The data of j_db has one disk.*second machine/s,
  );
});

test("a run fails if no other machine can be the mirror", SLOW, async () => {
  const { run, deploy } = await serve("b");
  await run("node drain b");
  expect(await deploy("run", true, 1)).toContain("No node can be the mirror: b is drained");
});
