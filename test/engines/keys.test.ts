import { beforeAll, expect, test } from "vitest";
import type { ContainerSpec } from "../../runtime/engine.ts";
import { taskId } from "../../state/ids.ts";
import { dockerSetup } from "../compliance/engine-setups.ts";
import { EngineBench, specOf } from "../compliance/engine.ts";
import { webOf } from "../fixtures/compose.ts";

/** Podman reports these keys differently from Docker, so the tests check their effect instead. */
const KEYS: readonly (readonly [keys: object, script: string, output: RegExp])[] = [
  [{ cap_add: ["NET_ADMIN"], cap_drop: ["ALL"] }, "cat /proc/1/status", /CapEff: 0+1000 /u],
  [{ security_opt: ["no-new-privileges:true"] }, "cat /proc/1/status", /NoNewPrivs: 1/u],
  [{ devices: ["/dev/net/tun"] }, "ls -l /dev/net/tun", /^c/u],
  [{ sysctls: { "net.core.somaxconn": 999 } }, "cat /proc/sys/net/core/somaxconn", /999/u],
  [{ mac_address: "02:42:ac:11:65:43" }, "busybox ip link", /02:42:ac:11:65:43/u],
  [{ tmpfs: ["/t:size=1m"] }, "busybox grep ' /t ' /proc/mounts", /size=1024k/u],
  [{ ulimits: { nofile: 200, nproc: 1024 } }, "ulimit -n", /200/u],
];

let bench: EngineBench;
let tasks = 0;

beforeAll(async () => {
  await dockerSetup.prepare();
  bench = new EngineBench(dockerSetup.open("keys"));
  return async () => {
    await bench.removeAll();
    await bench.driver.close();
  };
});

function container(keys: object, script: string): ContainerSpec {
  const { options, volumes, health } = webOf(JSON.stringify({ image: "a", ...keys }));
  tasks += 1;
  return specOf(dockerSetup, taskId(`${tasks}-0`), {
    options,
    volumes,
    health,
    command: ["sh", "-c", script],
  });
}

test.each(KEYS)("%j has its effect", async (keys, script, output) => {
  const spec = container(keys, `echo $(${script})`);
  await bench.runs(spec);
  expect((await bench.firstLine(spec.task)).text).toMatch(output);
});

test("the engine removes old output", async () => {
  const spec = container({ logging: { options: { "max-size": "100k" } } }, "busybox seq 20000");
  await bench.runs(spec);
  await bench.hears(spec.task, ["running", "exited"]);
  expect(Number((await bench.firstLine(spec.task)).text)).toBeGreaterThan(1);
});

test("a missing folder is not replaced by an empty one", async () => {
  const spec = container({ volumes: ["/dev/shm/missing:/d"] }, "true");
  expect(await bench.step({ kind: "create", spec })).toMatchObject({
    fault: { code: "engine-refused", message: expect.stringContaining("does not exist") },
  });
});

test("a disabled health check is no health check", async () => {
  const spec = container({ healthcheck: { disable: true } }, "trap exit TERM; sleep 60 & wait");
  await bench.runs(spec);
  expect(await bench.status(spec.task)).toMatchObject({ state: "running", health: null });
});

test("another cluster's container with the same name does not prevent a create", async () => {
  const other = new EngineBench(dockerSetup.open("other"));
  const step = { kind: "create", spec: container({}, "true") } as const;
  await other.does(step);
  expect(await bench.step(step)).toEqual({ kind: "done" });
  await other.removeAll();
  await other.driver.close();
});
