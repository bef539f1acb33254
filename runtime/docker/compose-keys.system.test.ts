import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ContainerInspectInfo } from "dockerode";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { OPTION_KEYS } from "../../compose/job/options.ts";
import { taskId } from "../../state/ids.ts";
import { EngineBench } from "../../test/compliance/engine.ts";
import { parseText } from "../../test/fixtures/compose.ts";
import type { DockerEngine } from "../../test/fixtures/docker-engine.ts";
import { startDockerEngine } from "../../test/fixtures/docker-engine.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import type { ContainerSpec } from "../engine.ts";
import { nameOf } from "./address.ts";
import { connect } from "./client.ts";
import { DockerDriver } from "./driver.ts";
import { isOlder } from "./needs.ts";
import { identityOf } from "../../test/fixtures/swarm-identity.ts";

/**
 * Tests every Compose key that is passed to the engine. A real engine creates the container, and
 * the test then inspects its settings.
 */

const IMAGE = "orch-test/busybox:1";
const MIB = 1024 * 1024;

type Part = { readonly Config?: object; readonly HostConfig?: object; readonly Mounts?: object };
const host = (HostConfig: object): Part => ({ HostConfig });
const config = (Config: object): Part => ({ Config });

/** Keys of a service, and what the engine must say about the container. */
const SAME: readonly (readonly [keys: object, expected: Part])[] = [
  [{ user: "1000:50" }, config({ User: "1000:50" })],
  [{ group_add: ["mail", 999] }, host({ GroupAdd: ["mail", "999"] })],
  [{ hostname: "box" }, config({ Hostname: "box" })],
  [{ domainname: "example.org" }, config({ Domainname: "example.org" })],
  [
    { labels: { "a.b": "c", n: 1 } },
    config({ Labels: expect.objectContaining({ "a.b": "c", n: "1" }) }),
  ],
  [{ labels: ["a=b=c", "d"] }, config({ Labels: expect.objectContaining({ a: "b=c", d: "" }) })],
  [{ init: true }, host({ Init: true })],
  [{ tty: true, stdin_open: true }, config({ Tty: true, OpenStdin: true })],
  [{ read_only: true }, host({ ReadonlyRootfs: true })],
  [{ stop_signal: "SIGQUIT" }, config({ StopSignal: "SIGQUIT" })],
  [{ platform: "linux/amd64" }, {}],
  [{ runtime: "runc" }, host({ Runtime: "runc" })],
  [
    { cap_add: ["NET_ADMIN"], cap_drop: ["ALL"] },
    host({ CapAdd: ["NET_ADMIN"], CapDrop: ["ALL"] }),
  ],
  [{ privileged: true }, host({ Privileged: true })],
  [
    { devices: ["/dev/null", "/dev/zero:/dev/z:r"] },
    host({
      Devices: [
        { PathOnHost: "/dev/null", PathInContainer: "/dev/null", CgroupPermissions: "rwm" },
        { PathOnHost: "/dev/zero", PathInContainer: "/dev/z", CgroupPermissions: "r" },
      ],
    }),
  ],
  [{ device_cgroup_rules: ["c 1:3 mr"] }, host({ DeviceCgroupRules: ["c 1:3 mr"] })],
  [{ security_opt: ["systempaths=unconfined"] }, host({ MaskedPaths: [], ReadonlyPaths: [] })],
  [
    { sysctls: { "net.core.somaxconn": 1024 } },
    host({ Sysctls: { "net.core.somaxconn": "1024" } }),
  ],
  [{ ipc: "shareable" }, host({ IpcMode: "shareable" })],
  [{ pid: "host" }, host({ PidMode: "host" })],
  [{ uts: "host" }, host({ UTSMode: "host" })],
  [{ cgroup: "host" }, host({ CgroupnsMode: "host" })],
  [{ userns_mode: "host" }, host({ UsernsMode: "host" })],
  [{ cgroup_parent: "/orch-test" }, host({ CgroupParent: "/orch-test" })],
  [{ network_mode: "host" }, host({ NetworkMode: "host" })],
  [{ network_mode: "none" }, host({ NetworkMode: "none" })],
  [{ network_mode: "bridge" }, host({ NetworkMode: "bridge" })],
  [{ mac_address: "02:42:ac:11:65:43" }, config({ MacAddress: "02:42:ac:11:65:43" })],
  [{ extra_hosts: { a: "1.2.3.4" } }, host({ ExtraHosts: ["a:1.2.3.4"] })],
  [
    { dns: "8.8.8.8", dns_search: ["a.org", "b.org"], dns_opt: ["use-vc"] },
    host({ Dns: ["8.8.8.8"], DnsSearch: ["a.org", "b.org"], DnsOptions: ["use-vc"] }),
  ],
  [
    { tmpfs: ["/run:size=64m,mode=1777", "/tmp"] },
    host({ Tmpfs: { "/run": "size=64m,mode=1777", "/tmp": "" } }),
  ],
  [{ tmpfs: "/run" }, host({ Tmpfs: { "/run": "" } })],
  [
    { logging: { driver: "json-file", options: { "max-size": "1m" } } },
    host({ LogConfig: { Type: "json-file", Config: { "max-size": "1m" } } }),
  ],
  [{ logging: { driver: "local" } }, host({ LogConfig: { Type: "local", Config: {} } })],
  [
    { ulimits: { nofile: { soft: 10, hard: 20 }, memlock: -1 } },
    host({
      Ulimits: expect.arrayContaining([
        { Name: "nofile", Soft: 10, Hard: 20 },
        { Name: "memlock", Soft: -1, Hard: -1 },
      ]),
    }),
  ],
  [{ shm_size: "256MiB" }, host({ ShmSize: 256 * MIB })],
  [{ pids_limit: 50 }, host({ PidsLimit: 50 })],
  [{ deploy: { resources: { limits: { pids: 60 } } } }, host({ PidsLimit: 60 })],
  [{ mem_limit: "64m", memswap_limit: "128m" }, host({ Memory: 64 * MIB, MemorySwap: 128 * MIB })],
  [{ mem_limit: "64m", memswap_limit: -1 }, host({ MemorySwap: -1 })],
  [{ mem_swappiness: 10 }, host({ MemorySwappiness: 10 })],
  [{ cpus: 0.5 }, host({ NanoCpus: 500_000_000 })],
  [{ cpu_shares: 512 }, host({ CpuShares: 512 })],
  [{ cpu_quota: 50_000, cpu_period: 100_000 }, host({ CpuQuota: 50_000, CpuPeriod: 100_000 })],
  [{ cpuset: "0" }, host({ CpusetCpus: "0" })],
  [{ oom_kill_disable: true, mem_limit: "64m" }, host({ OomKillDisable: true })],
  [{ oom_score_adj: 500 }, host({ OomScoreAdj: 500 })],
  [
    { volumes: ["/srv"] },
    { Mounts: [expect.objectContaining({ Type: "volume", Destination: "/srv", RW: true })] },
  ],
  [{ volumes: ["/etc:/x:ro,z"] }, host({ Binds: ["/etc:/x:ro,z"] })],
  [
    { volumes: ["/sys:/x:rslave"] },
    {
      Mounts: [
        expect.objectContaining({ Source: "/sys", Destination: "/x", Propagation: "rslave" }),
      ],
    },
  ],
  [{ volumes: ["named:/d"] }, { Mounts: [expect.objectContaining({ Name: "orch-test-named" })] }],
  [
    { volumes: [{ type: "tmpfs", target: "/t", tmpfs: { size: "1m", mode: 0o700 } }] },
    host({ Mounts: [expect.objectContaining({ TmpfsOptions: { SizeBytes: MIB, Mode: 0o700 } })] }),
  ],
];

/**
 * Keys for which Docker Compose 2.26 sets something else. Compose has no `gpus`, accepts only
 * strings as users, and writes some values in a different but equivalent form. It also does not
 * limit the output, and allows swap.
 */
const DIFFERENT: typeof SAME = [
  [{ user: 1000 }, config({ User: "1000" })],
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
    /blkio/i,
  ],
  [{ storage_opt: { size: "1G" } }, host({ StorageOpt: { size: "1G" } }), /storage-opt/],
  [{ annotations: { a: "b" } }, host({ Annotations: { a: "b" } }), /annotations/],
];

const TOP = {
  volumes: {
    data: {},
    named: { name: "orch-test-named" },
    missing: { external: true, name: "orch-test-missing" },
    "orch-test-there": { external: true },
  },
};

let engine: DockerEngine;
let bench: EngineBench;

beforeAll(async () => {
  engine = await startDockerEngine();
  await engine.importBusybox(IMAGE);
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

describe("the engine understands", () => {
  test.each(KEYS.map(([keys, expected], i) => [JSON.stringify(keys), keys, expected, i] as const))(
    "%s",
    async (_, keys, expected, i) => {
      const spec = containerOf(keys, i + 1);
      await bench.does({ kind: "create", spec });
      expect(await inspect(spec)).toMatchObject(expected);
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

test("Docker Compose sets the same", { timeout: 120_000 }, async ({ skip }) => {
  skip(!hasCompose(), "the plugin docker-compose is not installed");
  const folder = mkdtempSync(join(tmpdir(), "orch-compose-"));
  const services = SAME.map(
    ([keys], i) => [`s${i}`, { image: IMAGE, command: "sleep 60", ...keys }] as const,
  );
  const file = { name: "orch-compose", services: Object.fromEntries(services), ...TOP };
  writeFileSync(join(folder, "compose.yaml"), JSON.stringify(file));
  const compose = (...words: string[]): unknown =>
    execFileSync("docker", ["compose", ...words], {
      cwd: folder,
      env: { ...process.env, DOCKER_HOST: `unix://${nameOf(engine.address)}` },
      stdio: "pipe",
    });
  try {
    compose("create");
    for (const [i, [keys, expected]] of SAME.entries()) {
      const container = connect(engine.address).getContainer(`orch-compose-s${i}-1`);
      expect({ keys, ...(await container.inspect()) }).toMatchObject({ keys, ...expected });
    }
  } finally {
    compose("down", "--volumes");
    rmSync(folder, { recursive: true });
  }
});

function hasCompose(): boolean {
  try {
    execFileSync("docker", ["compose", "version"], { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
}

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

test("a volume with a label of SELinux keeps its driver and its own labels", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-volume-"));
  const options = { type: "none", o: "bind", device: folder };
  const spec = containerOf({ volumes: ["/d"] }, 996);
  const volume = { kind: "named", name: "disk", target: "/d", readOnly: false } as const;
  const driver = { name: "local", options };
  const labelled = { ...volume, driver, labels: { a: "b" }, selinux: "z", shared: false } as const;
  await bench.does({ kind: "create", spec: { ...spec, volumes: [labelled] } });
  const found = await connect(engine.address).getVolume(`${spec.job}_disk`).inspect();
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
  await bench.does({ kind: "create", spec });
  const DeviceRequests = [{ Count: -1 }, { Driver: "cdi", DeviceIDs: ["example.com/card=0"] }];
  expect(await inspect(spec)).toMatchObject(host({ Devices: [], DeviceRequests }));
});

test("a bind mount can leave out the mounts below it", async () => {
  const volumes = [{ type: "bind", source: "/dev", target: "/d", bind: { recursive: "disabled" } }];
  const spec = containerOf({ volumes }, 994);
  await bench.does({ kind: "create", spec });
  expect(await inspect(spec)).toMatchObject(
    host({ Mounts: [{ BindOptions: { NonRecursive: true } }] }),
  );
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
