import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { expect, onTestFinished, test } from "vitest";
import { encodeOutput } from "../../lib/channel.ts";
import { encodeStep, EXIT } from "../../node/features/files/requests.ts";
import { keyOf } from "../../state/data/records.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { finished, ORCH, orch, sendJson, startOrch, TestApi } from "../../test/fixtures/api.ts";
import { idOf, serviceSpec } from "../../test/fixtures/cluster.ts";
import { shell } from "../../test/fixtures/data-disk.ts";
import { database, DataScene, FULL } from "../../test/fixtures/data-scenes.ts";
import { dockerRequest } from "../../test/fixtures/docker-api.ts";
import { installedOrch } from "../../test/fixtures/installed.ts";
import { VOLUME } from "../../test/fixtures/maintenance.ts";
import { spawnOrch } from "../../test/fixtures/orch-process.ts";
import { NEVER } from "../../test/fixtures/scenes.ts";
import { need } from "../../test/needs/need.ts";

const FOLDER = {
  kind: "bind",
  source: "/srv/up",
  target: "/up",
  readOnly: false,
  shared: false,
} as const;
const HALF = { progress: { doneBytes: 2 << 20, totalBytes: 4 << 20, leftMs: 90_000 } };
const SOON = { timeout: 30_000 };

async function serve(scene: DataScene, name = "a") {
  const server = await ApiServer.of(scene.world, scene.machine(name));
  const ticks = setInterval(() => server.pass(300), 50);
  const stop = () => {
    clearInterval(ticks);
    return server.stop();
  };
  onTestFinished(stop);
  const ORCH_HOST = `unix://${server.folder}/orch.sock`;
  /** Returns all that the command prints. */
  const run = async (line: string, code = 0) => {
    const done = await orch(line.split(" "), { ORCH_HOST });
    expect(done).toEqual({ ...done, code });
    return done.stdout + done.stderr;
  };
  return { server, stop, run, ORCH_HOST };
}

function start(line: string, ORCH_HOST: string) {
  const child = startOrch(line.split(" "), { ORCH_HOST });
  let said = "";
  child.stderr?.on("data", (piece) => (said += String(piece)));
  onTestFinished(() => void child.kill());
  return { child, said: () => said, ended: once(child, "close") };
}

test("a move names all that goes along, and its old data stays until it is pruned", async () => {
  const web = serviceSpec("web", { volumes: [VOLUME, { ...FOLDER, relative: "up" }] });
  const scene = new DataScene().startOnB(database(), web);
  const { run } = await serve(scene);
  expect(await run("volume move j_file c", 1)).toContain("j_files");
  expect(await run("volume move j_files z", 1)).toContain('no node "z"');
  expect(await run("volume move j:up/ c")).toMatch(
    /j:.\/up and j_files.*stays on b.*again: j.db and j.web/s,
  );
  expect(scene.places).toBe("cc");
  expect(await run("volume move j_files c")).toContain("already on c");
  expect(await run("volume ls")).toMatch(
    /j_files +1 +c +ready.*4.00 MiB.*j_files +1 +b +ready +left/s,
  );
  expect(await run("volume prune", 64)).toMatch(/j:.\/up: .*only forgets it/);
  expect(await run("volume prune --node c --json")).toBe("[]\n");
  expect(await run("volume prune -y")).not.toContain("Warning");
  expect(scene.a.node.replica.state.keptData.size).toBe(0);
});

test("a user without root's rights can download a read-only folder", async () => {
  need("namespaces");
  const { server, ORCH_HOST } = await serve(new DataScene().startOnB(database()));
  const script = "mkdir -p data/in; echo a >data/in/a; chmod -R a-w data; tar -cf a.tar data";
  shell(server.folder, `${script}; chmod -R u+w data`);
  async function* openFiles(): AsyncIterable<Uint8Array> {
    yield encodeOutput({ kind: "started", hasTerminal: false, file: null });
    yield encodeStep({ source: { kind: "replaced", id: "replaced", at: null, target: null } });
    yield encodeOutput({ kind: "stdout", data: await readFile(`${server.folder}/a.tar`) });
    yield EXIT;
  }
  Object.defineProperty(server.backend, "openFiles", { value: openFiles });
  const words = ["--map-user=1000", "--map-group=1000", installedOrch()];
  words.push(..."volume restore j_files --path site --to old".split(" "));
  const options = { cwd: server.folder, env: { ...process.env, ORCH_HOST } };
  expect(await finished(spawn("unshare", words, options))).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining("Error"),
  });
  const look = "ls -A old; stat -c %A old/site; cat old/site/in/a; chmod -R u+w old";
  expect(shell(server.folder, look)).toMatch(/^site\ndr-x\S+\na\n$/);
});

test("a move fails if the data does not arrive, or if its service does not start", async () => {
  const scene = new DataScene().startOnB(database(undefined, NEVER));
  const { run } = await serve(scene);
  scene.reports.set("fetch", { result: { failure: FULL } });
  expect(await run("volume move j_files c", 1)).toMatch(/stays on b.*disk is full/s);
  scene.reports.clear();
  scene.commands.set("db", "exit 1");
  expect(await run("volume move j_files c", 1)).toContain("The data is in place, but j.db is down");
});

test("a move outlasts Ctrl-C, and its command outlasts the manager that it talks to", async () => {
  const scene = new DataScene("bc", true).startOnB(database());
  const [a, c] = [await serve(scene), await serve(scene, "c")];
  scene.reports.set("fetch", HALF);
  const first = start("volume move j_files c", a.ORCH_HOST);
  await expect.poll(first.said, SOON).toContain("1m left (2.00 MiB / 4.00 MiB)");
  first.child.kill("SIGINT");
  await first.ended;
  expect(first.said()).toContain("goes on");
  expect(await a.run("volume ls")).toMatch(/move +j_files .*copying to c/);
  expect(await a.run("volume cancel j_files")).toContain("was cancelled");
  const second = start("volume move j_files c", `${a.ORCH_HOST},${c.ORCH_HOST}`);
  await expect.poll(second.said, SOON).toContain("1m left");
  await a.stop();
  scene.lose("a");
  scene.reports.clear();
  expect([await second.ended, scene.places]).toEqual([[0, null], "c"]);
});

test("a recovery says what is lost, and the data of the returned owner can be taken", async () => {
  const scene = new DataScene().startOnB(database({ copies: 2 }));
  const { run, server } = await serve(scene);
  expect(await run("volume recover j_files -y", 1)).toContain("needs no recovery");
  expect(await run("volume ls")).toMatch(/4.00 MiB +a \d+\w, c \d+\w +120ms/);
  expect(await server.backend.clusterMetrics(5_000)).toContain(
    'orch_volume_copies{job_name="j",volume="j_files",replica="1"} 2',
  );
  scene.lose("b");
  expect(await run("status", 1)).toContain(": orch volume recover j_files");
  expect(await run("volume move j_files c", 69)).toContain("orch volume recover");
  expect(await run("volume recover j_files", 64)).toMatch(/copy on a .* old.*are lost.*cut off/s);
  expect(scene.places).toBe("");
  expect(JSON.parse(await run("volume recover j_files -y --json"))).toMatchObject([
    { phase: "done", outcome: { state: "succeeded", running: ["j.db"] } },
  ]);
  expect(scene.places).toBe("a");
  scene.revive("b");
  expect(await run("volume prune", 64)).toContain("may have writes that the volume lacks");
  expect(await run("volume recover j_files --from b -y", 1)).toContain("--generation in-place");
  await run("volume recover j_files --from b --generation in-place -y");
  expect(scene.places).toBe("b");
});

test("the only copy is named before it is pruned, and when its node goes", async () => {
  const scene = new DataScene("bcd").startOnB(database(undefined, { volumes: [VOLUME, FOLDER] }));
  scene.write({ kind: "node-availability", node: idOf("a"), availability: "draining" });
  const { run } = await serve(scene);
  expect(await run("volume copy j_files")).toContain("Copied j_files to c");
  scene.lose("b");
  expect(await run("volume prune j_files", 64)).toContain("the only data");
  for (const flags of ["", " -q", " --json"])
    expect(await run(`volume prune -y${flags}`)).toMatch(
      /Skipped j_files: the copy on c.*only data/,
    );
  expect(await run("volume recover j_files", 64)).toMatch(
    /nothing of j:.srv.up.*files that c has there, if any/,
  );
  expect(await run("node rm b")).toContain("orch volume recover");
  expect(await run("node rm c --force")).toContain("the last copy of j_files");
});

test("a prune says so if a node is down, or leaves the files alone", async () => {
  const scene = new DataScene("bc").startOnB(database());
  scene.move("c");
  const { run } = await serve(scene);
  scene.lose("b", "c");
  expect(await run("volume prune j_files", 64)).toMatch(/only data .* its node is down/);
  for (const name of "bc") scene.revive(name);
  scene.reports.set("drop", { result: { failure: FULL } });
  expect(await run("volume prune -y")).toMatch(/Forgot j_files.*the files stay/);
  expect(scene.a.node.replica.state.keptData.size).toBe(0);
});

test("a prune waits for a copy, and takes what no setting wants any more", async () => {
  const scene = new DataScene().startOnB(database({ copies: 1, everyMs: 10_000 }));
  scene.reports.set("capture", {});
  scene.world.pass(15_000);
  const { run, ORCH_HOST } = await serve(scene);
  expect(await run("volume prune -y -q")).toBe("");
  scene.deploy(database());
  const prune = start("volume prune -y", ORCH_HOST);
  await expect.poll(prune.said, SOON).toMatch(/the capture on b.*waiting for its copy/s);
  await run("volume cancel j_files");
  expect(await prune.ended).toEqual([0, null]);
  expect(await run("volume ls --kept --json")).toBe("[]\n");
});

test("a drain with data succeeds only if all data has moved", async () => {
  const scene = new DataScene().startOnB(database(), serviceSpec("web", { volumes: [FOLDER] }));
  const { run } = await serve(scene);
  expect(await run("node drain b", 1)).toContain("orch node drain b --with-data");
  expect(await run("node drain b --with-data", 1)).toContain("--with /srv/up");
  expect(await run("volume move j:/srv/up c --detach")).toContain("goes on");
  expect(await run("node drain b --with-data")).toContain("b is empty");
  expect(scene.places).toMatch(/^[ac]c$/);
});

test.each(["orch", "docker"])(
  "%s deletes a volume with its copies, through the log",
  async (api) => {
    const scene = new DataScene().startOnB(database({ copies: 2 }));
    scene.move("a");
    const { run, server } = await serve(scene);
    const [{ backend }, { state }] = [server, scene.a.node.replica];
    const listed = [{ name: "j_files", stack: "j", device: null }];
    backend.inspector.volumes.list = async (nodes) =>
      new Map(nodes.map(({ id, name }) => [id, name === "c" ? [] : listed]));
    const docker = async () => {
      const { status } = await dockerRequest(
        { state, now: scene.world.now },
        "DELETE /volumes/j_files",
        null,
        {
          backend: { request: (...asked) => backend.request(...asked) },
          engine: (method) => ({ status: method === "GET" ? 200 : 500, body: [] }),
        },
      );
      return String(status);
    };
    const copies = () => [...state.keptData.values()].filter(({ kind }) => kind === "copy");
    await run("down j -y");
    scene.reports.set("remove", { result: { failure: { ...FULL, code: "conflict" } } });
    expect(await (api === "orch" ? run("volume rm j_files -y", 1) : docker())).toMatch(
      /^409$|is full/,
    );
    expect(copies()).toHaveLength(2);
    scene.reports.clear();
    expect(await (api === "orch" ? run("down j -v -y") : docker())).toMatch(
      /^204$|Deleted j_files: the copy/,
    );
    await expect.poll(() => [state.volumes.size, copies()], SOON).toEqual([0, []]);
  },
);

test("a recovery names only what it replaces, and ends with the command that undoes it", async () => {
  const scene = new DataScene().startOnB(database({ copies: 1 }));
  const { run } = await serve(scene);
  const undo = (said: string) => run(`${/To undo this: orch (.*)\n$/.exec(said)?.[1]} -y`);
  scene.reports.set("install", { result: { bytes: { [keyOf({ name: "j_files", slot: 1 })]: 1 } } });
  await undo(await run("volume recover j_files --from a -y"));
  expect(scene.places).toBe("b");
  const volumes = [VOLUME, { ...VOLUME, name: "other", target: "/other" }];
  scene.deploy(database({ copies: 1 }, { volumes }));
  scene.world.pass(10_000);
  const { generation } =
    [...scene.a.node.replica.state.keptData.values()].find(
      ({ kind, nodeName }) => kind === "aside" && nodeName === "b",
    ) ?? {};
  const said = await run(`volume recover j_files --from b --generation ${generation} -y`);
  expect(said).toMatch(/The data of j_files is now on b.\nThe old data stays on b\./);
  await undo(said);
});

test("a node with data leaves only after a question, if there is a terminal", async () => {
  need("script");
  const { run, ORCH_HOST } = await serve(new DataScene().startOnB(database()));
  const words = ["-qec", `${ORCH} node leave b`, "/dev/null"];
  const child = spawnOrch(words, { ORCH_HOST }, "pipe", "script");
  child.stdout?.on("data", (piece) => String(piece).includes("[y/N]") && child.stdin?.write("n\n"));
  expect((await finished(child)).stdout).toMatch(/j_files.*--with-data.*Nothing was changed/s);
  expect(await run("node leave b --no-wait")).toContain("is leaving");
});

test.each([
  [[], /No node has data of v.*run its job, and then this command/s],
  [[{ name: "v", slot: 1 }], /--at T2 +the new data, 0 B.*--at T1 +earlier data, 9 B/s],
])("a restore of a deleted volume says what to do, with the records %j", async (volumes, said) => {
  const result = { snapshot: { at: "T2", bytes: 0 }, earlier: [{ at: "T1", bytes: 9 }] };
  const api = await TestApi.start({
    "GET /v1/volume-data": sendJson({ volumes, kept: [{ isBeingDeleted: true }] }),
    "POST /v1/volumes/v/restore-plan": sendJson({ result }),
  });
  onTestFinished(() => api.stop());
  expect(await orch(["volume", "restore", "v", "-y"], { ORCH_HOST: api.host })).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(said),
  });
});

test("a restore names unproven data, another writer, and the data that it leaves", async () => {
  const snapshot = { id: "a".repeat(64), at: "2026-05-02T00:00:00.000Z", hasWorked: false };
  const result = {
    snapshot,
    working: { at: "T1" },
    foreign: { ...snapshot, id: "b".repeat(64) },
    left: [{ shortName: "j.db", slot: 1, command: ["volume", "restore", "j.db"] }],
    ...Object.fromEntries(
      ["earlier", "volumes", "lacking", "untouched", "services"].map((key) => [key, []]),
    ),
  };
  const api = await TestApi.start({
    "GET /v1/volume-data": sendJson({ volumes: [{ name: "v", slot: 1 }], kept: [] }),
    "POST /v1/volumes/v/restore-plan": sendJson({ result }),
  });
  onTestFinished(() => api.stop());
  expect((await orch(["volume", "restore", "v"], { ORCH_HOST: api.host })).stderr).toMatch(
    /not known to work.*--at T1\n.*--snapshot b{8}\n.*not restored.*`orch volume restore j.db`/,
  );
});

test("a drain with data leaves a folder that no service mounts any more", async () => {
  const scene = new DataScene().startOnB(database(undefined, { volumes: [VOLUME, FOLDER] }));
  scene.deploy(database());
  scene.world.pass(10_000);
  const { run } = await serve(scene);
  expect(await run("node drain b --with-data")).toContain("b is empty");
  expect(await run("node drain b")).not.toContain("--with-data");
});

test("a recovery says which folders start empty, and which with outdated files", async () => {
  const volumes = [VOLUME, FOLDER, { ...VOLUME, name: "cache", target: "/cache" }];
  const protection = [{ target: VOLUME.target, copies: 2, everyMs: 10_000 }];
  const scene = new DataScene().startOnB(database(undefined, { volumes, protection }));
  const { run } = await serve(scene);
  await run("volume move j_files c --with /srv/up");
  // A copy that the move has refused is asked for again after a minute.
  scene.world.pass(90_000);
  scene.lose("c");
  const { generation } =
    [...scene.a.node.replica.state.keptData.values()].find(
      ({ kind, nodeName }) => kind === "copy" && nodeName === "b",
    ) ?? {};
  const said = await run(`volume recover j_files --from b --generation ${generation}`, 64);
  expect(said).toContain("nothing of j_cache, which will start empty");
  expect(said).toMatch(/nothing of j:.srv.up.*the data that was left on b \(\d+ \w+ old\)/);
});

test("scripts get no anonymous volumes that a task would leave behind", async () => {
  const cache = serviceSpec("cache", {
    image: "volume:1",
    protection: [{ target: null, copies: 0 }],
  });
  const { run } = await serve(new DataScene().startOnB(database(), cache));
  expect(await run("volume ls")).toContain("j.cache:anonymous");
  expect(await run("volume ls -q")).toBe("j_files\n");
  expect(JSON.parse(await run("volume ls --json"))).toMatchObject([{ name: "j_files" }]);
});

test.each(["", " --with-data"])(
  "a drain%s waits for a new copy, and names it if the time is up",
  async (flag) => {
    const scene = new DataScene().startOnB(database({ copies: 1 }));
    const [holder] = scene.a.node.replica.state.keptData.values();
    const { run, ORCH_HOST } = await serve(scene);
    scene.reports.set("fetch", {});
    const drain = `node drain ${holder?.nodeName}${flag}`;
    const warning = `${holder?.nodeName} still has the last copy of j_files`;
    for (const haste of ["--timeout 2s", "--force"])
      expect(await run(`${drain} ${haste}`)).toContain(warning);
    const waiting = start(drain, ORCH_HOST);
    await expect.poll(waiting.said, SOON).toContain("A new copy is under way");
    scene.reports.clear();
    expect(await waiting.ended).toEqual([0, null]);
    expect(waiting.said()).not.toContain("Warning");
    expect(await run(drain)).not.toContain("j_files");
  },
);

test("with two machines, a drain and a removal say that the moved data has no copy", async () => {
  const { run } = await serve(new DataScene("b").startOnB(database({ copies: 1 })));
  const warning = "Warning: j_files has 0 of 1 copies without b.";
  expect(await run("node drain b --with-data")).toContain(`${warning} No further machine`);
  expect(await run("node rm b --force")).toContain(warning);
});

test("the node with the last copy leaves only after a question", async () => {
  need("script");
  const { ORCH_HOST } = await serve(new DataScene("b").startOnB(database({ copies: 1 })));
  const words = ["-qec", `${ORCH} node leave a`, "/dev/null"];
  const child = spawnOrch(words, { ORCH_HOST }, "pipe", "script");
  child.stdout?.on("data", (piece) => String(piece).includes("[y/N]") && child.stdin?.write("n\n"));
  expect((await finished(child)).stdout).toMatch(/last copy of j_files.*Nothing was changed/s);
});

/** Lets the server answer like a release that lacks this field. */

test("a database is back only if it outlasts `monitor`", async () => {
  // Virtual time runs many times faster than that of the command.
  const watched = { ...NEVER, update: { monitorMs: 30_000 } };
  const scene = new DataScene().startOnB(database({ copies: 1 }, watched));
  const { run } = await serve(scene);
  expect(await run("volume recover j_files --from a -y")).toContain("Running again: j.db");
  scene.world.keepsDelays = true;
  scene.commands.set("db", "exit 7 after 25000");
  const said = await run("volume move j_files c", 1);
  expect(said).toMatch(/The data is in place, but j.db is down.*failed on c.*7.*orch logs/s);
  expect(said).not.toContain("Running again");
});

/** The nodes in memory have no engine. Only those in `answering` give a list. */
function listVolumes({ backend }: ApiServer, answering: () => string): void {
  const volumes = [{ name: "j_files", stack: "j", device: null }];
  const list = () =>
    Promise.resolve(
      new Map(Array.from(answering(), (it) => [idOf(it), it === "b" ? volumes : []])),
    );
  Object.assign(backend.inspector, { volumes: { list } });
}

test.each([
  ["ab", 0, "c does not answer, but the cluster knows no data or task of j there"],
  ["ac", 1, "No answer from b"],
])("`down -v` with answers from %s exits with %i", async (answering, code, text) => {
  const { server, run } = await serve(new DataScene().startOnB(database()));
  listVolumes(server, () => answering);
  expect(await run("down j -v -y", code)).toContain(text);
});

test("a repeated deletion follows the first, although the busy engine lists nothing", async () => {
  const scene = new DataScene().startOnB(database());
  const { server, run } = await serve(scene);
  const { dataOperations, volumes } = scene.a.node.replica.state;
  scene.reports.set("remove", {});
  listVolumes(server, () => (dataOperations.size > 0 ? "ac" : "abc"));
  expect(await run("down j -v -y --timeout 5s", 1)).toMatch(/has not ended yet.*It goes on/s);
  scene.reports.clear();
  await expect.poll(() => volumes.size, SOON).toBe(0);
});
