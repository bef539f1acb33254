import { spawn } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type Docker from "dockerode";
import { afterEach, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { taskId } from "../../state/ids.ts";
import { EngineBench, specOf } from "../../test/compliance/engine.ts";
import { captureOrder, dataDisk, orderFor, shell, WORK } from "../../test/fixtures/data-disk.ts";
import { startPrivateEngine } from "../../test/fixtures/docker-engine.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import { need } from "../../test/needs/need.ts";
import { pathOf } from "../../test/needs/programs.ts";
import { connect } from "../docker/client.ts";
import type { VolumeDriver } from "../docker/data/data-engine.ts";
import { DockerDriver } from "../docker/driver.ts";
import { setFreezer } from "../docker/data/freezer.ts";
import { CLUSTER_LABEL, SLOT_LABEL } from "../docker/spec.ts";
import { capture } from "./capture/client.ts";
import { newNote, resumeLeftPaused, writeNote } from "./capture/pause-notes.ts";
import { drop, remove } from "./drop.ts";
import { engineOf } from "./engine.ts";
import { install } from "./install.ts";
import { type Place, placeOf } from "./places.ts";
import { stage } from "./stage.ts";
import {
  captureFolder,
  generationFolder,
  makeFolder,
  openIncoming,
  sealIncoming,
  sealOf,
} from "./store.ts";
import type { DataHost } from "./work.ts";

const IMAGE = "orch-test/busybox:1";
let host: DataHost;
let client: Docker;

beforeAll(async () => {
  need("namespaces", "rsync");
  const engine = await startPrivateEngine();
  await engine.importBusybox(IMAGE);
  host = { folder: mkdtempSync(join(tmpdir(), "orch-pause-")), docker: () => engine.address };
  client = connect(engine.address);
  return async () => {
    await engine.stop();
    rmSync(host.folder, { recursive: true });
  };
});

afterEach(async () => {
  vi.unstubAllEnvs();
  for (const { Id } of await client.listContainers())
    await client.getContainer(Id).remove({ force: true });
});

function volume(name: string, driver: VolumeDriver | null = null): Promise<Place> {
  return placeOf(host, { kind: "volume", id: name, name, labels: { owner: "shop" }, driver });
}

async function start(Binds: string[], script = "sleep 200", slot = ""): Promise<Docker.Container> {
  const container = await client.createContainer({
    Image: IMAGE,
    Cmd: ["sh", "-c", script],
    Labels: { [CLUSTER_LABEL]: "test", [SLOT_LABEL]: slot },
    HostConfig: { Binds, NetworkMode: "none" },
  });
  await container.start();
  return container;
}

function statesOf(...containers: readonly Docker.Container[]): Promise<string[]> {
  return Promise.all(containers.map(async (each) => (await each.inspect()).State.Status));
}

/** Holds a capture at the end of its pause. `reached` returns the pid of its process. */
function gate(): { reached: () => Promise<number>; open: () => void } {
  const folder = mkdtempSync(join(host.folder, "gate-"));
  const script = `#!/bin/sh
    case "$*" in *" -printf "*)
      cut -d ' ' -f 4 /proc/$PPID/stat > ${folder}/draft; mv ${folder}/draft ${folder}/pid
      while [ -e ${folder}/find ]; do sleep 0.05; done
    esac
    exec ${pathOf("find")} "$@"`;
  writeFileSync(join(folder, "find"), script, { mode: 0o755 });
  vi.stubEnv("PATH", `${folder}:${process.env["PATH"]}`);
  const reached = async (): Promise<number> => {
    await expect.poll(() => existsSync(join(folder, "pid"))).toBe(true);
    return Number(readFileSync(join(folder, "pid"), "utf8"));
  };
  return { reached, open: () => rmSync(join(folder, "find")) };
}

test("all parts are from one moment, and only running writers are paused and resumed", async () => {
  const { root, place } = dataDisk("xfs");
  shell(root, "mkdir -p above/live");
  const count =
    "i=100000; while :; do i=$((i+1)); echo $i 1<>/a/n; echo $i 1<>/b/live/n; sleep 0.01; done";
  const writer = await start(["busy:/a", `${root}/above:/b`], count);
  const others = [await start([`${root}/above:/b`]), await start(["busy:/a:ro"])];
  const usersOwn = await start(["busy:/a"]);
  await usersOwn.pause();
  const places = [await volume("busy"), await place("above/live")];
  const { reached, open } = gate();
  const taking = capture(host, captureOrder("a", ...places), WORK);
  await reached();
  expect(await statesOf(writer, ...others)).toEqual(["paused", "paused", "running"]);
  const counts = places.map(({ live }) => shell(live, "cat n"));
  open();
  expect((await taking).pauseMs).toBeGreaterThan(0);
  expect(places.map((each) => shell(captureFolder(each), "cat data/n"))).toEqual(counts);
  expect(await statesOf(writer, usersOwn)).toEqual(["running", "paused"]);
});

test("a part without a writer is copied while the writers of the others run", async () => {
  const { root, place } = dataDisk();
  shell(root, "mkdir idle; echo whole > idle/f");
  const writer = await start(["other:/a"]);
  const [busy, idle] = [await volume("other"), await place("idle")];
  const { reached, open } = gate();
  const taking = capture(host, captureOrder("a", busy, idle), WORK);
  await reached();
  expect([await statesOf(writer), shell(captureFolder(idle), "cat data/f")]).toEqual([
    ["running"],
    "whole\n",
  ]);
  open();
  expect((await taking).pauseMs).toBeGreaterThan(0);
});

test.each(["unpaused", "started", "outside"])(
  "a capture is taken again after a writer: %s",
  async (how) => {
    const writer = await start([`${how}:/a`]);
    const place = await volume(how);
    const { reached, open } = gate();
    const taking = capture(host, captureOrder("a", place), WORK);
    await reached();
    // Only a second try deletes this.
    shell(captureFolder(place), "touch data/first-try");
    if (how === "unpaused") await writer.unpause();
    else if (how === "started") await start([`${how}:/a`]);
    else shell(place.live, "touch late");
    open();
    await taking;
    expect(shell(captureFolder(place), "ls data")).toBe(shell(place.live, "ls"));
    expect(await capture(host, captureOrder("b", place), WORK)).toMatchObject({
      generation: "a",
      pauseMs: 0,
    });
  },
);

test("a capture that needs too long a pause is discarded", async () => {
  const writer = await start(["slow:/a"]);
  const place = await volume("slow");
  gate();
  const taking = capture(host, { ...captureOrder("a", place), maxPauseMs: 500 }, WORK);
  await expect(taking).rejects.toMatchObject({ fault: { details: { maxPauseMs: 500 } } });
  expect(await statesOf(writer)).toEqual(["running"]);
  expect(await sealOf(captureFolder(place))).toBeNull();
});

test("a capture outlasts one pause that a stall of the machine has made too long", async () => {
  const writer = await start(["stalled:/a"]);
  const place = await volume("stalled");
  const { reached, open } = gate();
  const taking = capture(host, { ...captureOrder("a", place), maxPauseMs: 8_000 }, WORK);
  await reached();
  await expect.poll(() => statesOf(writer), { timeout: 30_000 }).toEqual(["running"]);
  open();
  expect(await taking).toMatchObject({ generation: "a" });
});

test("a container runs again although a pause may catch a health check at its start", async () => {
  const container = await client.createContainer({
    Image: IMAGE,
    Cmd: ["sleep", "200"],
    Healthcheck: { Test: ["CMD", "true"], Interval: 5e6, Timeout: 60e9 },
    HostConfig: { Binds: ["checked:/a"], NetworkMode: "none" },
  });
  await container.start();
  const place = await volume("checked");
  try {
    for (const round of "abcdef") {
      shell(place.live, `touch ${round}`);
      await capture(host, { ...captureOrder(round, place), maxPauseMs: 30_000 }, WORK);
      await expect
        .poll(async () => (await container.inspect()).State.Health?.Status)
        .toBe("healthy");
    }
  } finally {
    // A frozen container cannot be removed.
    setFreezer(container.id, "thawed");
  }
});

test.each(["running", "paused"])("a %s container is resumed from any freezer", async (state) => {
  const container = await start([]);
  const engine = await engineOf(host);
  if (state === "paused") await container.pause();
  setFreezer(container.id, state === "paused" ? "thawed" : "frozen");
  await engine.resume(container.id);
  expect(await statesOf(container)).toEqual(["running"]);
  expect(await engine.pause(container.id, WORK.signal)).toBe(true);
  await container.unpause();
});

test.each(["node", "capture", "both", "unit"])(
  "no container stays paused after a kill: %s",
  async (who) => {
    const writer = await start([`${who}:/a`]);
    const place = await volume(who);
    const { reached } = gate();
    const code = `const [file, folder, address, order] = JSON.parse(process.argv[1]);
    const { capture } = await import(file);
    await capture({ folder, docker: () => address }, order, new AbortController());`;
    const file = join(import.meta.dirname, "capture/client.ts");
    const given = JSON.stringify([file, host.folder, host.docker(), captureOrder("a", place)]);
    const node = spawn(process.execPath, ["-e", code, given], { stdio: "ignore" });
    onTestFinished(() => void node.kill("SIGKILL"));
    const pid = await reached();
    expect(await statesOf(writer)).toEqual(["paused"]);
    if (who !== "capture") node.kill("SIGSTOP");
    if (who !== "node") process.kill(-pid, who === "unit" ? "SIGTERM" : "SIGKILL");
    if (who !== "capture") node.kill("SIGKILL");
    if (who === "both") await resumeLeftPaused(host.folder);
    await expect.poll(() => statesOf(writer)).toEqual(["running"]);
    expect(await sealOf(captureFolder(place))).toBeNull();
  },
);

test.each(["plain", "bound"])(
  "a %s volume is installed and dropped, unless it is in use",
  async (name) => {
    const options = { type: "none", o: "bind", device: join(dataDisk().root, "device") };
    const place = await volume(name, name === "bound" ? { name: "local", options } : null);
    const receive = async (operation: string): Promise<void> => {
      const incoming = await openIncoming(place);
      mkdirSync(incoming);
      shell(incoming, "echo new > f");
      await sealIncoming(place, operation, WORK.signal);
    };
    const order = { ...orderFor("a", place), kind: "install", cleared: [], aside: "x" } as const;
    await receive("a");
    await expect(client.getVolume(name).inspect()).rejects.toThrow("404");
    expect(await install(host, order)).toEqual({ bytes: {} });
    expect((await client.getVolume(name).inspect()).Labels).toEqual({ owner: "shop" });
    const user = await start([`${name}:/a`], "cat /a/f > /a/seen; sleep 200");
    await expect.poll(() => readFileSync(join(place.live, "seen"), "utf8")).toBe("new\n");
    await receive("b");
    const left = { ...orderFor("d", place), kind: "drop", what: "left", generation: "x" } as const;
    await expect(install(host, { ...order, operation: "b" })).rejects.toThrow("still uses");
    await expect(drop(host, left, WORK)).rejects.toThrow("still uses");
    await user.stop({ t: 0 });
    await drop(host, left, WORK);
    await expect(client.getVolume(name).inspect()).rejects.toThrow("404");
    expect(existsSync(join(place.live, "f"))).toBe(false);
  },
);

test.each([
  ["kept:/a:ro", ""],
  ["kept:/a", "j.db.other.1"],
  ["emptied:/a", ""],
])("a user of %s in the slot %j fails a recovery before it stops a service", async (bind, slot) => {
  await start(["kept:/a", "emptied:/b"], "sleep 200", "j.db.1");
  const [kept, emptied] = [await volume("kept"), await volume("emptied")];
  shell(emptied.live, "touch f");
  await makeFolder(kept, join(generationFolder(kept, "g"), "data"));
  const ahead = { cleared: [emptied.part], stopping: ["j.db"] };
  const order = { ...orderFor("a", kept), ...ahead, kind: "stage", generation: "g" } as const;
  await stage(host, order, WORK);
  await start([bind], "sleep 200", slot);
  await expect(stage(host, order, WORK)).rejects.toThrow("still uses");
});

test("a volume on other storage is refused, but can be removed", async () => {
  await expect(volume("far", { name: "plugin", options: {} })).rejects.toThrow("driver plugin");
  await client.createVolume({ Name: "far", DriverOpts: { type: "tmpfs", device: "tmpfs" } });
  await expect(volume("far")).rejects.toThrow("mounts it from tmpfs");
  await remove(host, { ...orderFor("r"), kind: "remove", name: "far" });
  await expect(client.getVolume("far").inspect()).rejects.toThrow("404");
});

test("a pause leaves a task's health to its checks, and does not prevent a stop", async () => {
  const address = present(host.docker(), "there is an engine");
  const driver = (): EngineBench => {
    const made = new EngineBench(new DockerDriver({ ...ownerOf("node-paused"), address }));
    onTestFinished(() => made.driver.close());
    return made;
  };
  const [bench, task] = [driver(), taskId("1-0")];
  const spec = specOf({ image: IMAGE, commands: { forever: [] } }, task, {
    command: ["/bin/sh", "-c", "trap 'exit 7' TERM; while :; do sleep 0.1; done"],
    volumes: [{ kind: "anonymous", target: "/a", readOnly: false }],
    health: {
      test: ["CMD-SHELL", "! ls /a/ill"],
      intervalMs: 1_000,
      timeoutMs: 30_000,
      retries: 2,
      startPeriodMs: 0,
      startIntervalMs: 0,
    },
  });
  await bench.runs(spec);
  await expect.poll(() => bench.heard.at(-1)?.health).toBe("healthy");
  const container = client.getContainer((await bench.status(task))?.containerId ?? "");
  await container.pause();
  // A node that starts now has not seen the task healthy.
  expect(await driver().status(task)).toMatchObject({ state: "running", health: "healthy" });
  await container.unpause();
  expect(await bench.status(task)).toMatchObject({ health: "healthy" });
  const part = { kind: "anonymous", id: "a", slot: spec.slot, sinceMs: 0, target: "/a" } as const;
  shell((await placeOf(host, part)).live, "touch ill");
  await expect.poll(() => bench.heard.at(-1)?.health).toBe("unhealthy");
  await container.pause();
  await bench.does({ kind: "stop", task, graceMs: 30_000 });
  await expect.poll(() => bench.status(task)).toMatchObject({ state: "exited", exitCode: 7 });
});

test("a pause is reported unless it is orch's own", async () => {
  const address = present(host.docker(), "there is an engine");
  const driver = (): EngineBench => {
    const options = { ...ownerOf("node-by-hand"), address, recordFolder: host.folder };
    const made = new EngineBench(new DockerDriver(options));
    onTestFinished(() => made.driver.close());
    return made;
  };
  const [bench, task] = [driver(), taskId("2-0")];
  await bench.runs(
    specOf({ image: IMAGE, commands: { forever: [] } }, task, { command: ["sleep", "600"] }),
  );
  const container = client.getContainer((await bench.status(task))?.containerId ?? "");
  await container.pause();
  await expect.poll(() => bench.heard.at(-1)?.isPaused).toBe(true);
  await container.unpause();
  await expect.poll(() => bench.heard.at(-1)?.isPaused).toBeUndefined();
  await writeNote(newNote(host.folder), { docker: address, ids: [container.id] });
  await container.pause();
  const { state, isPaused } = present(await driver().status(task), "it exists");
  expect([state, isPaused]).toEqual(["running", undefined]);
  await resumeLeftPaused(host.folder);
});
