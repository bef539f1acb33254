import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ContainerInspectInfo } from "dockerode";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { z } from "zod";
import { OPTION_KEYS } from "../../compose/job/options.ts";
import { taskId } from "../../state/ids.ts";
import { EngineBench } from "../../test/compliance/engine.ts";
import { parseText } from "../../test/fixtures/compose.ts";
import type { DockerEngine } from "../../test/fixtures/docker-engine.ts";
import { startDockerEngine } from "../../test/fixtures/docker-engine.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import { ON_PODMAN, type OnPodman } from "../../test/fixtures/podman-keys.ts";
import type { ContainerSpec } from "../engine.ts";
import { config, host, MIB, type Part, SAME, TOP } from "../../test/fixtures/engine-keys.ts";
import { connect, isPodman } from "./client.ts";
import { DockerDriver } from "./driver.ts";
import { isOlder } from "./needs.ts";
import { identityOf } from "../../test/fixtures/swarm-identity.ts";

/**
 * Tests every Compose key that is passed to the engine. A real engine creates the container, and
 * the test then inspects its settings.
 */

const IMAGE = "orch-test/busybox:1";
const DONE = { kind: "done" };

/**
 * Keys for which Docker Compose may set something else. Compose 2.26 has no `gpus`, accepts only
 * strings as users, and writes some values in a different but equivalent form. It also does not
 * limit the output, and allows swap.
 */
const DIFFERENT: typeof SAME = [
  [{ user: 1000 }, config({ User: "1000" })],
  [
    { network_mode: "bridge", mac_address: "02:42:ac:11:65:43" },
    config({ MacAddress: "02:42:ac:11:65:43" }),
  ],
  [{ cap_add: ["NET_ADMIN"] }, host({ CapAdd: ["NET_ADMIN"] })],
  [
    { security_opt: ["no-new-privileges:true", "seccomp=unconfined"] },
    host({ SecurityOpt: ["no-new-privileges=true", "seccomp=unconfined"] }),
  ],
  [
    { expose: ["80", "90-91/udp"] },
    config({ ExposedPorts: { "80/tcp": {}, "90/udp": {}, "91/udp": {} } }),
  ],
  [{}, host({ LogConfig: { Type: "json-file", Config: { "max-size": "10m", "max-file": "3" } } })],
  [{ mem_limit: "64m" }, host({ Memory: 64 * MIB, MemorySwap: 64 * MIB })],
  [{ volumes: ["data:/d:nocopy"] }, { Mounts: [expect.objectContaining({ Name: "shop_data" })] }],
  [
    { gpus: "all" },
    host({
      DeviceRequests: [
        { Driver: "", Count: -1, DeviceIDs: [], Capabilities: [["gpu"]], Options: {} },
      ],
    }),
  ],
  [
    {
      deploy: {
        resources: {
          reservations: { devices: [{ driver: "nvidia", count: 2, capabilities: ["gpu"] }] },
        },
      },
    },
    host({
      DeviceRequests: [
        { Driver: "nvidia", Count: 2, DeviceIDs: [], Capabilities: [["gpu"]], Options: {} },
      ],
    }),
  ],
  [
    { extra_hosts: ["a=1.2.3.4", "b:5.6.7.8", "c:host-gateway", "d=[::1]"] },
    host({ ExtraHosts: ["a:1.2.3.4", "b:5.6.7.8", "c:host-gateway", "d:::1"] }),
  ],
];
const KEYS = [...SAME, ...DIFFERENT];

/**
 * Keys that this machine's kernel may not support. The engine may then refuse them with an error
 * that names the feature.
 */
const KERNEL: readonly (readonly [keys: object, expected: Part, refusal: RegExp])[] = [
  [
    { cpu_rt_period: 1_000_000, cpu_rt_runtime: 950_000 },
    host({ CpuRealtimeRuntime: 950_000 }),
    /real-time/i,
  ],
  [
    { blkio_config: { weight: 300, device_read_bps: [{ path: "/dev/sda", rate: "12mb" }] } },
    host({ BlkioDeviceReadBps: [{ Path: "/dev/sda", Rate: 12 * MIB }] }),
    /blkio|throttle device/i,
  ],
  [{ storage_opt: { size: "1G" } }, host({ StorageOpt: { size: "1G" } }), /storage-opt/],
  [{ annotations: { a: "b" } }, host({ Annotations: { a: "b" } }), /annotations/],
];

let engine: DockerEngine;
let bench: EngineBench;
let podman = false;

beforeAll(async () => {
  engine = await startDockerEngine();
  await engine.importBusybox(IMAGE);
  podman = await isPodman(connect(engine.address));
  bench = new EngineBench(new DockerDriver({ ...ownerOf("node-keys"), address: engine.address }));
});
afterAll(async () => {
  const client = connect(engine.address);
  try {
    await bench.removeAll();
    await bench.driver.close();
    const { Volumes } = await client.listVolumes();
    const own = Volumes.filter(({ Name }) => /^(?:shop|orch-test)/.test(Name));
    await Promise.all(own.map(({ Name }) => client.getVolume(Name).remove()));
  } finally {
    await engine.stop();
  }
});

function containerOf(keys: object, number: number): ContainerSpec {
  const web = { image: IMAGE, command: ["sleep", "60"], ...keys };
  const outcome = parseText(JSON.stringify({ name: "shop", services: { web }, ...TOP }));
  if (outcome.kind === "invalid") throw new Error(JSON.stringify(outcome.problems));
  const [service] = outcome.spec.services;
  if (service === undefined) throw new Error("the file has no service");
  const { image, entrypoint, command, environment, workingDir, volumes, limits } = service;
  const { stopGraceMs, options, health } = service;
  const own = {
    image,
    entrypoint,
    command,
    environment,
    workingDir,
    volumes,
    limits,
    options,
    health,
  };
  const names = { task: taskId(`${number}-0`), slot: `shop.web.${number}`, job: "shop" };
  const ports = {
    ports: [],
    publishAddress: "127.0.0.1",
    newMounts: [],
    swarm: identityOf(String(number)),
    usedVolumes: [],
    files: [],
  };
  return { ...names, service: "web", ...own, stopGraceMs, ...ports };
}

async function inspect(spec: ContainerSpec): Promise<ContainerInspectInfo> {
  const client = connect(engine.address);
  const filters = { label: [`orch.task=${spec.task}`] };
  const [found] = await client.listContainers({ all: true, filters });
  return client.getContainer(found?.Id ?? "").inspect();
}

/** Creates a container. Returns what Podman knows about it, and what the row expects of that. */
async function tryOnPodman(
  spec: ContainerSpec,
  { shown, oci, refusal }: OnPodman,
): Promise<readonly [found: object, expected: object]> {
  const outcome = await bench.step({ kind: "create", spec });
  if (outcome.kind === "failed" || (shown ?? oci) === undefined)
    return [outcome, refusal ? { fault: { message: expect.stringMatching(refusal) } } : DONE];
  if (oci !== undefined) await bench.does({ kind: "start", task: spec.task });
  const found = await inspect(spec);
  const path = `/v4.0.0/libpod/containers/${found.Id}/json`;
  const request = { path, method: "GET", statusCodes: { 200: true } };
  const answer = await new Promise((resolve) => {
    connect(engine.address).modem.dial(request, (_, body) => resolve(body));
  });
  const libpod = z.looseObject({ OCIConfigPath: z.string().default("") }).parse(answer);
  const given: unknown = oci && JSON.parse(readFileSync(libpod.OCIConfigPath, "utf8"));
  return [
    { ...found, libpod, oci: given },
    { ...shown, oci },
  ];
}

/** Creates a container. Returns what the engine says, and what this kind of engine must say. */
async function tryKeys(
  spec: ContainerSpec,
  expected: Part,
  onPodman: OnPodman | undefined,
): Promise<readonly [found: object, expected: object]> {
  if (podman && onPodman !== undefined) return tryOnPodman(spec, onPodman);
  await bench.does({ kind: "create", spec });
  return [await inspect(spec), expected];
}

describe("the engine understands", () => {
  test.each(KEYS.map(([keys, expected], i) => [JSON.stringify(keys), keys, expected, i] as const))(
    "%s",
    async (name, keys, expected, i) => {
      const [found, wanted] = await tryKeys(
        containerOf(keys, i + 1),
        expected,
        ON_PODMAN.get(name),
      );
      expect(found).toMatchObject(wanted);
    },
  );

  test.each(KERNEL.map(([keys, ...rest], i) => [JSON.stringify(keys), keys, ...rest, i] as const))(
    "%s, or refuses it by name",
    async (_, keys, expected, refusal, i) => {
      const spec = containerOf(keys, KEYS.length + i + 1);
      const outcome = await bench.step({ kind: "create", spec });
      const found =
        outcome.kind === "done" ? await inspect(spec) : { refusal: JSON.stringify(outcome.fault) };
      const refused = { refusal: expect.stringMatching(refusal) };
      expect(found).toMatchObject(outcome.kind === "done" ? expected : refused);
    },
  );
});

function withVolume(source: string): ContainerSpec {
  const volumes = [{ type: "volume", source, target: "/d" }];
  return containerOf({ volumes }, KEYS.length + KERNEL.length + 1);
}

test("a task finds its external volume, and is refused if there is none", async () => {
  const outcome = await bench.step({ kind: "create", spec: withVolume("missing") });
  expect(outcome).toMatchObject({ kind: "failed", fault: { code: "engine-refused" } });
  expect(JSON.stringify(outcome)).toContain("orch-test-missing");
  await connect(engine.address).createVolume({ Name: "orch-test-there" });
  await bench.does({ kind: "create", spec: withVolume("orch-test-there") });
});

test.each([
  ["labelled", { selinux: "z" }],
  ["plain", {}],
] as const)("a %s volume keeps its driver and its own labels", async (name, label) => {
  const folder = mkdtempSync(join(tmpdir(), "orch-volume-"));
  const options = { type: "none", o: "bind", device: folder };
  const spec = containerOf({ volumes: ["/d"] }, name === "plain" ? 990 : 996);
  const volume = { kind: "named", name, target: "/d", readOnly: false } as const;
  const driver = { name: "local", options };
  const labelled = { ...volume, driver, labels: { a: "b" }, ...label, shared: false } as const;
  await bench.does({ kind: "create", spec: { ...spec, volumes: [labelled] } });
  const found = await connect(engine.address).getVolume(`${spec.job}_${name}`).inspect();
  expect(found).toMatchObject({ Driver: "local", Options: options, Labels: { a: "b" } });
  rmSync(folder, { recursive: true });
});

test("a missing folder is created only for a mount that is new", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-mounts-"));
  const spec = (name: string): ContainerSpec =>
    containerOf({ volumes: [`${folder}/${name}:/d`] }, KEYS.length + KERNEL.length + 2);
  const refused = await bench.step({ kind: "create", spec: spec("old") });
  expect(refused).toMatchObject({ kind: "failed", fault: { code: "engine-refused" } });
  await bench.does({ kind: "create", spec: { ...spec("new"), newMounts: ["/d"] } });
  expect(readdirSync(folder)).toEqual(["new"]);
  rmSync(folder, { recursive: true });
});

function withScript(task: string, script: string): ContainerSpec {
  const keys = { volumes: ["/srv"], command: ["sh", "-c", `${script}; exec sleep 60`] };
  return { ...containerOf(keys, 999), task: taskId(task) };
}

test("an anonymous volume belongs to its slot, and the next task finds its content", async () => {
  await bench.runs(withScript("a-0", "echo kept >/srv/file; echo done"));
  expect((await bench.firstLine(taskId("a-0"))).text).toBe("done");
  await bench.does({ kind: "remove", task: taskId("a-0") });
  await bench.runs(withScript("a-1", "cat /srv/file"));
  expect((await bench.firstLine(taskId("a-1"))).text).toBe("kept");
});

test("an image is mounted, unless the engine is too old for that", async () => {
  const volumes = [{ type: "image", source: IMAGE, target: "/other", image: { subpath: "bin" } }];
  const spec = containerOf({ volumes }, 995);
  const outcome = await bench.step({ kind: "create", spec });
  const tooOld = { message: expect.stringContaining("type image, for which the engine") };
  const { ApiVersion: version } = await connect(engine.address).version();
  expect(outcome.kind === "done" ? await inspect(spec) : outcome.fault).toMatchObject(
    isOlder(version, [1, 48])
      ? tooOld
      : host({ Mounts: [{ Type: "image", Source: IMAGE, ImageOptions: { Subpath: "bin" } }] }),
  );
});

test("a mounted image is pulled only if it is missing", async () => {
  const { images } = new DockerDriver({ ...ownerOf("node-keys"), address: engine.address });
  const use = (source: string): Promise<void> => {
    const spec = containerOf({ volumes: [{ type: "image", source, target: "/other" }] }, 992);
    return images.use({ ...spec, image: IMAGE }, () => Promise.resolve());
  };
  await use(IMAGE);
  await expect(use("127.0.0.1:1/files")).rejects.toThrow(/"127.0.0.1:1\/files".*cannot be pulled/u);
});

test("a device of CDI is requested together with the GPUs", async () => {
  const spec = containerOf({ devices: ["example.com/card=0"], gpus: "all" }, 993);
  const DeviceRequests = [{ Count: -1 }, { Driver: "cdi", DeviceIDs: ["example.com/card=0"] }];
  const onPodman = { refusal: /needs gpus and devices of CDI/u };
  const [found, wanted] = await tryKeys(spec, host({ Devices: [], DeviceRequests }), onPodman);
  expect(found).toMatchObject(wanted);
});

test("a bind mount can leave out the mounts below it", async () => {
  const volumes = [{ type: "bind", source: "/dev", target: "/d", bind: { recursive: "disabled" } }];
  const spec = containerOf({ volumes }, 994);
  const expected = host({ Mounts: [{ BindOptions: { NonRecursive: true } }] });
  const onPodman = {
    shown: { libpod: { Mounts: [{ Options: expect.arrayContaining(["bind"]) }] } },
  };
  const [found, wanted] = await tryKeys(spec, expected, onPodman);
  expect(found).toMatchObject(wanted);
});

test("a runtime that the engine does not have is refused", async () => {
  const outcome = await bench.step({
    kind: "create",
    spec: containerOf({ runtime: "other" }, 991),
  });
  expect(outcome).toMatchObject({ fault: { message: expect.stringContaining("runtime") } });
});

test("an image of another platform is not used", async () => {
  const spec = containerOf({ platform: "linux/s390x" }, 997);
  const outcome = await bench.step({ kind: "create", spec });
  expect(outcome).toMatchObject({ kind: "failed", fault: { code: "image-missing" } });
});

test("the output of a container with a terminal can be read", async () => {
  const spec = containerOf(
    { tty: true, command: ["sh", "-c", "echo one; echo two; sleep 60"] },
    998,
  );
  await bench.runs(spec);
  expect(await bench.firstLine(spec.task)).toMatchObject({ stream: "stdout", text: "one" });
});

test("every key of the table is tested", () => {
  const tested = new Set([...KEYS, ...KERNEL].flatMap(([keys]) => Object.keys(keys)));
  const keys = Object.values(OPTION_KEYS).map(([key]) => key);
  // These need containers that run: see networks.system.test.ts.
  const elsewhere = ["container_name", "volumes_from", "external_links", "post_start", "pre_stop"];
  expect(keys.filter((key) => !tested.has(key))).toEqual(elsewhere);
});
