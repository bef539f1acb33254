import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type Docker from "dockerode";
import { renderTable } from "../../cli/output/table.ts";
import { submit } from "../../test/chaos/jobs.ts";
import { median } from "../consensus/numbers.ts";
import {
  composeFile,
  emptied,
  IDLE_COMMAND,
  IMAGE,
  type Machine,
  NETWORK,
  removeJob,
  runOrch,
  say,
  timeUntil,
  WAIT_MS,
} from "./machine.ts";

/**
 * Swarm only uses networks with the scope `swarm`. This network is a bridge, as for the other
 * contenders.
 */
const SWARM_NETWORK = "bench-swarm";
const PARALLELISMS = [2, 4, 16];

/** A way to start and stop containers. */
interface Contender {
  readonly name: string;
  start(job: string, size: number): Promise<unknown>;
  stop(job: string): Promise<unknown>;
  /** Removes what is left. This time is not counted. */
  clear(job: string): Promise<unknown>;
}

/**
 * Prints how long each contender takes to start and to stop each number of containers in `sizes`.
 * If `rounds` is null, fewer containers get more rounds.
 */
export async function measureStarts(
  machine: Machine,
  sizes: readonly number[],
  rounds: number | null,
): Promise<void> {
  await machine.engine.api.init(machine.engine.host);
  await runDocker(machine, ["network", "create", "--scope=swarm", "-d=bridge", SWARM_NETWORK]);
  for (const size of sizes)
    await measureSize(machine, size, rounds ?? Math.max(3, Math.round(15 / Math.sqrt(size))));
  await runDocker(machine, ["swarm", "leave", "--force"]);
}

async function measureSize(machine: Machine, size: number, rounds: number): Promise<void> {
  const { docker } = machine;
  const parallelisms = new Set(PARALLELISMS.map((each) => Math.min(each, size)));
  const floors = [...parallelisms].map((each) => engineApi(docker, each));
  const contenders = [...floors, orchApi(machine), orchCommand(machine), swarm(machine)];
  const runs = contenders.map((by) => ({
    by,
    startsMs: Array<number>(),
    stopsMs: Array<number>(),
  }));
  // The contenders take turns, so that a busy minute of the machine harms all of them.
  for (let round = 0; round < rounds; round++) {
    for (const [index, { by, startsMs, stopsMs }] of runs.entries()) {
      const job = `job${size}-${round}-${index}`;
      startsMs.push(await timeUntil(docker, "start", size, () => by.start(job, size)));
      stopsMs.push(await timeUntil(docker, "die", size, () => by.stop(job)));
      await by.clear(job);
    }
  }
  const rows = runs.map((run) => [
    run.by.name,
    ...(["startsMs", "stopsMs"] as const).flatMap((key) => {
      const bestMs = Math.min(...runs.slice(0, floors.length).map((floor) => median(floor[key])));
      return [median(run[key]).toFixed(0), (median(run[key]) / bestMs).toFixed(2)];
    }),
  ]);
  say(`\nContainers: ${size}. Medians of ${rounds} rounds, and ratios to the best Engine API row`);
  say(renderTable(["", "start ms", "ratio", "stop ms", "ratio"], rows, null).join("\n"));
}

function engineApi(docker: Docker, parallelism: number): Contender {
  let names: readonly string[] = [];
  const each = (act: (name: string) => Promise<unknown>): Promise<unknown> => {
    const left = names.values();
    const lane = async (): Promise<void> => {
      for (const name of left) await act(name);
    };
    return Promise.all(Array.from({ length: parallelism }, lane));
  };
  const options = { Image: IMAGE, Cmd: IDLE_COMMAND, HostConfig: { NetworkMode: NETWORK } };
  return {
    name: `Engine API, ${parallelism} at a time`,
    start: (job, size) => {
      names = Array.from({ length: size }, (_, index) => `${job}.${index}`);
      return each(async (name) => (await docker.createContainer({ ...options, name })).start());
    },
    stop: () => each((name) => docker.getContainer(name).stop()),
    clear: () => each((name) => docker.getContainer(name).remove()),
  };
}

function orchApi(machine: Machine): Contender {
  const post = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: "{}",
  } as const;
  return {
    name: "orch's API",
    start: (job, scale) => submit(machine.cluster, job, composeFile({ scale })),
    stop: (job) => machine.node.ask({ ...post, path: `/v1/jobs/${job}/stop`, timeoutMs: WAIT_MS }),
    clear: (job) => removeJob(machine, job),
  };
}

function orchCommand(machine: Machine): Contender {
  const { node } = machine;
  return {
    name: "orch run, orch stop",
    start: (job, scale) =>
      runOrch(node, ["run", "--no-wait", "--name", job, "-"], composeFile({ scale })),
    stop: (job) => runOrch(node, ["stop", job]),
    clear: (job) => removeJob(machine, job),
  };
}

function swarm(machine: Machine): Contender {
  const create = ["service", "create", "-d", "--no-resolve-image", "--network", SWARM_NETWORK];
  return {
    name: "docker service create, rm",
    start: (job, size) =>
      runDocker(machine, [
        ...create,
        `--name=${job}`,
        `--replicas=${size}`,
        IMAGE,
        ...IDLE_COMMAND,
      ]),
    stop: (job) => runDocker(machine, ["service", "rm", job]),
    clear: () => emptied(machine.docker),
  };
}

function runDocker({ engine }: Machine, words: readonly string[]): Promise<unknown> {
  return promisify(execFile)("docker", ["-H", `unix://${engine.socketPath}`, ...words]);
}
