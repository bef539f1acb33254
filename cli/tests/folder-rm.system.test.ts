import { expect, onTestFinished, test } from "vitest";
import { nodeLossSchema } from "../../contract/what-if.ts";
import type { VolumeSpec } from "../../state/spec.ts";
import { dataHome } from "../../state/tasks/volume.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch } from "../../test/fixtures/api.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { database, DataScene, FULL } from "../../test/fixtures/data-scenes.ts";

const MOUNT = { kind: "bind", readOnly: false, shared: false } as const;
const UP = `j:${dataHome("j")}/up`;

function folder(name: string, home = dataHome("j")): VolumeSpec {
  return { ...MOUNT, source: `${home}/${name}`, target: `/${name}`, relative: `./${name}` };
}

/** The job j has the folders on b. `dropped` lists what the nodes were told to delete. */
async function serve(copies: number, ...volumes: readonly VolumeSpec[]) {
  const scene = new DataScene("bc").startOnB(database({ copies }, { volumes }));
  const server = await ApiServer.of(scene.world, scene.a);
  const dropped = new Set<string>();
  for (const machine of scene.world.machines.values()) {
    const deliver = machine.deliver.bind(machine);
    machine.deliver = (...inputs) => {
      for (const order of machine.dataOrders)
        if (order.kind === "drop" && order.what !== "work")
          for (const { id } of order.parts) dropped.add(`${order.what} ${id}`);
      deliver(...inputs);
    };
  }
  const ticks = setInterval(() => server.pass(300), 50);
  onTestFinished(() => {
    clearInterval(ticks);
    return server.stop();
  });
  const ORCH_HOST = `unix://${server.folder}/orch.sock`;
  const run = async (line: string, code = 0): Promise<string> => {
    const done = await orch(line.split(" "), { ORCH_HOST });
    expect(done).toEqual({ ...done, code });
    return done.stdout + done.stderr;
  };
  const { state } = scene.a.node.replica;
  const listed = (): readonly string[] => [
    ...new Set([...state.volumes.values(), ...state.keptData.values()].map(({ name }) => name)),
  ];
  return { scene, run, dropped, listed };
}

test("`down -v` keeps a folder, and `volume rm` deletes only that one, with its copy", async () => {
  const { run, dropped, listed } = await serve(1, folder("up"), folder("up2"));
  expect(await run("volume rm j:./up -y", 1)).toContain("in use by j");
  // The engines of this scene list no volumes, which fails `down -v` but not `volume rm`.
  expect(await run("down j -v -y", 1)).toContain("`orch volume rm j:./up` deletes it");
  expect(await run("volume rm j:./up", 64)).toMatch(/orch-data.j.up on b.*the copy on.*--yes/s);
  expect(await run("volume rm j:./up j:./typo -y", 1)).toContain("j:./typo");
  expect([...dropped]).toEqual([]);
  expect(JSON.parse(await run("volume rm j:./up -y --json"))).toMatchObject([{ name: UP }]);
  expect([...dropped].toSorted()).toEqual([`generation ${UP}.1`, `left ${UP}.1`]);
  expect(listed()).toEqual([`${UP}2`]);
});

test("it refuses a folder outside the home, one that another job reads, and a dead node", async () => {
  const { scene, run, dropped, listed } = await serve(0, folder("up"), folder("own", "/home/u"));
  await run("down j -y");
  for (const name of ["j:/home/u/own", "/home/u/own"])
    expect(await run(`volume rm ${name} -y`, 64)).toContain("outside a job's home");
  const volumes = [{ ...MOUNT, source: `${dataHome("j")}/up/a`, target: "/a", readOnly: true }];
  scene.write(jobPut("k", serviceSpec("reader", { volumes, replicas: 0 })));
  expect(await run("volume rm j:./up -y", 1)).toContain("in use by k");
  await run("down k -y");
  scene.lose("b");
  expect(await run("volume rm j:./up -y", 1)).toContain("No answer from b");
  expect([...dropped]).toEqual([]);
  expect(listed()).toHaveLength(2);
});

test("nested folders go only together, as --what-if advises", async () => {
  const { scene, run, listed } = await serve(0, folder("up"), folder("up/in"));
  await run("down j -y");
  for (const name of ["up", "up/in"])
    expect(await run(`volume rm j:./${name} -y`, 1)).toContain("files in common");
  const { findings } = nodeLossSchema.parse(scene.read({ kind: "what-if", node: "b" }));
  await run(`${/`orch (volume rm .*)`/.exec(findings[0]?.cause ?? "")?.[1]} -y`);
  expect(listed()).toEqual([]);
});

test("the same command ends an interrupted deletion, and fails if files stay", async () => {
  const { scene, run, dropped, listed } = await serve(1, folder("up"), folder("link"));
  await run("down j -y");
  scene.write({ kind: "volume-forget", volume: UP, slot: null });
  await run("volume rm j:./up -y");
  expect([...dropped].toSorted()).toEqual([`generation ${UP}.1`, `left ${UP}.1`]);
  expect(listed()).not.toContain(UP);
  scene.reports.set("drop", { result: { failure: FULL } });
  expect(await run("volume rm j:./link -y", 1)).toContain("Cannot delete");
});
