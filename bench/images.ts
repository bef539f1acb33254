import { parseArgs } from "node:util";
import type { LocalView } from "../contract/local.ts";
import type { TaskView } from "../contract/tasks.ts";
import type { DockerKind } from "../test/fixtures/dockerd.ts";
import { IMAGE } from "../test/fixtures/machine-image.ts";
import type { Machine } from "../test/fixtures/machine.ts";
import { Machines } from "../test/fixtures/machines.ts";
import { until } from "../test/fixtures/node-process.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { refuse } from "./arguments.ts";
import { say } from "./runtime/machine.ts";

/**
 * What a cluster of three machines notices while an image travels. Needs root.
 *
 *     npm run bench:images -- [large] [slow] [--store containerd]
 *
 * - large: the memory of the nodes, and elections, while an image of 2 GB travels.
 * - slow: how long reads of the log take while an image travels over links of 20 Mbit/s.
 */
const LIMIT_MS = 3_600_000;
const STEP_S = 900;
const MB = 1_000_000;
const PARTS = { large, slow };

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    store: { type: "string", default: "classic" },
  },
});
if (!positionals.every((name) => name in PARTS)) refuse("The parts are large and slow");
if (!["classic", "containerd"].includes(values.store))
  refuse("The stores are classic and containerd");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts engines");
bound(LIMIT_MS);

const engine: DockerKind = values.store === "classic" ? "newest" : "newest-containerd";
const machines = new Machines(3, [engine, engine, engine], engine);
const laptop = machines.client;

/** Builds an image with a layer of `sizeMb`, which compresses by a quarter. */
async function build(image: string, sizeMb: number): Promise<void> {
  const script = `mkdir ${image}; cd ${image}
    head -c ${sizeMb * MB * 0.75} /dev/urandom | base64 -w0 >data
    printf '%s\\n' 'FROM ${IMAGE}' 'COPY data /' 'CMD ["sleep", "3600"]' >Dockerfile
    DOCKER_BUILDKIT=0 docker build -q -t ${image} . 2>&1; rm data; sync`;
  await laptop.sh(script, "", STEP_S);
}

async function timed(work: () => Promise<unknown>): Promise<number> {
  const beginMs = performance.now();
  await work();
  return (performance.now() - beginMs) / 1000;
}

function onAll<T>(work: (machine: Machine) => Promise<T>): Promise<T[]> {
  return Promise.all(machines.all.map(work));
}

function push(image: string): Promise<string> {
  const host = `unix://${machines.at(1).folder}/orch/orch.sock`;
  return laptop.sh(`orch --host ${host} image push ${image}`, "", STEP_S);
}

/** Submits the image, and returns when each machine has created a container of it. */
async function deploy(image: string): Promise<void> {
  const first = machines.at(1);
  const tasks = (): Promise<TaskView[]> => first.get<TaskView[]>(`/v1/tasks?job=${image}`);
  const old = new Set((await tasks().catch(() => [])).map(({ id }) => id));
  const update = { parallelism: 0, monitor: "1s" };
  const s = { image, network_mode: "none", stop_signal: "SIGKILL" };
  await first.put(image, {
    services: { s: { ...s, deploy: { mode: "global", update_config: update } } },
  });
  const isCreated = ({ id, state }: TaskView): boolean =>
    !old.has(id) && (state === "starting" || state === "running");
  const look = async (): Promise<true | null> =>
    (await tasks()).filter(isCreated).length === 3 || null;
  await until(() => machines.logs(), look, STEP_S * 1000, 25);
}

function terms(): Promise<number[]> {
  return onAll(async (machine) => (await machine.get<LocalView>("/debug/raft")).term);
}

/** Runs `work` while a follower reads from the manager, and says what that did to the cluster. */
async function watched(work: () => Promise<void>): Promise<void> {
  const [term = 0] = await terms();
  const { manager } = await machines.at(1).get<LocalView>("/debug/raft");
  const ids = await onAll(async (machine) => (await machine.get<LocalView>("/debug/raft")).id);
  const follower = machines.at(ids.findLastIndex((id) => id !== manager) + 1);
  const readsMs: number[] = [];
  let tookS: number | null = null;
  const done = timed(work).then((each) => (tookS = each));
  const read = async (): Promise<number | null> => {
    readsMs.push(1000 * (await timed(() => follower.get("/v1/nodes"))));
    return tookS;
  };
  await Promise.all([done, until(() => machines.logs(), read, STEP_S * 1000, 100)]);
  const sorted = readsMs.toSorted((a, b) => a - b);
  const [median, most] = [sorted[sorted.length >> 1], sorted.at(-1)].map((ms) => ms?.toFixed(0));
  const downs = (await follower.sh("orch events --since 1h")).match(/\bis down\b/gu)?.length ?? 0;
  say(`  ${(await done).toFixed(1)} s; reads took ${median} ms, and at most ${most} ms`);
  say(`  ${Math.max(...(await terms())) - term} elections, ${downs} nodes declared down`);
}

async function large(): Promise<void> {
  await build("large", 2_000);
  const proc = "/proc/$(cat /run/node.daemon)";
  const memoryMb = (field: string): Promise<number[]> =>
    onAll(
      async (each) =>
        (Number(await each.sh(`awk '/${field}/ {print $2}' ${proc}/status`)) * 1024) / MB,
    );
  await onAll((machine) => machine.sh(`echo 5 >${proc}/clear_refs`));
  const before = await memoryMb("VmRSS");
  say("2 GB:");
  await watched(() => push("large").then(() => deploy("large")));
  const growth = (await memoryMb("VmHWM")).map((most, i) => (most - (before[i] ?? 0)).toFixed(0));
  say(`  the nodes grew by at most ${growth.join(", ")} MB`);
}

async function slow(): Promise<void> {
  await build("slow", 40);
  // The queue holds two seconds of data, as that of a home router may.
  await onAll((each) =>
    each.sh("tc qdisc add dev eth0 root tbf rate 20mbit burst 64kb latency 2s"),
  );
  say("40 MB at 20 Mbit/s:");
  await watched(() => push("slow").then(() => deploy("slow")));
  await onAll((machine) => machine.sh("tc qdisc del dev eth0 root"));
}

try {
  await machines.start();
  await laptop.startEngine();
  await laptop.sh(`docker import image.tar ${IMAGE}`);
  await machines.form(3);
  say(
    `Docker ${await laptop.sh("docker version -f '{{.Server.Version}}'")}, ${values.store} store`,
  );
  for (const [name, part] of Object.entries(PARTS))
    if (positionals.length === 0 || positionals.includes(name)) await part();
} finally {
  await machines.stop();
}
