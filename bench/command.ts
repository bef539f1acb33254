import { spawn, spawnSync } from "node:child_process";
import { appendFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import { present } from "../lib/assert.ts";
import { bound, ProcessCluster } from "../test/fixtures/process-cluster.ts";
import { Laptop } from "../test/fixtures/sshd.ts";
import { count, refuse } from "./arguments.ts";
import { median } from "./consensus/numbers.ts";
import { install } from "./installation.ts";
import { heading, row } from "./network/table.ts";
import { say } from "./runtime/machine.ts";

/**
 * Measures whole commands of an installed orch, in turns with a Node.js that runs an empty file.
 * One node with ten tasks answers them. As root, it also measures `orch ps` through ssh from far
 * away. Fails if `orch ps` misses a goal.
 *
 *     npm run bench:command -- [--rounds 30] [--orch COMMAND]
 */
const GOAL = 2;
const GOAL_ROUND_TRIPS = 3;
const ROUND_TRIP_MS = 40;
/** Each first command leaves a login behind, until the server stops. */
const MAX_FIRST_LOGINS = 5;

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "30" }, orch: { type: "string" } },
});
const rounds = count(values.rounds, "--rounds") || refuse("--rounds must be at least 1");
bound(600_000);

const launcher = values.orch ?? (await install());
const plan = { nodes: 1, flags: [], parent: null, places: null, docker: null, launcher };
const cluster = await ProcessCluster.start(plan);
const node = present(cluster.nodes[0], "the cluster has a node");
await node.put("shop", { services: { web: { command: "sleep 600", deploy: { replicas: 10 } } } });

function timeMs([program = "", ...words]: readonly string[], variables = {}): number {
  const { PATH } = process.env;
  const env = {
    PATH,
    HOME: cluster.folder,
    ORCH_HOST: `unix://${join(node.dataDir, "orch.sock")}`,
    ...variables,
  };
  const startMs = performance.now();
  const { status, stderr } = spawnSync(program, words, { env, encoding: "utf8" });
  if (status !== 0) throw new Error(`${words.join(" ")}: ${stderr}`);
  return performance.now() - startMs;
}

/** Runs the commands in turns. A first round fills the cache of compiled code, and logs in. */
function medians(commands: ReadonlyMap<string, () => number>): ReadonlyMap<string, number> {
  const round = (): number[] => [...commands.values()].map((command) => command());
  const samples = Array.from({ length: rounds + 1 }, round).slice(1);
  return new Map(
    [...commands.keys()].map((name, at) => [name, median(samples.map((each) => each[at] ?? 0))]),
  );
}

function verdict(isMet: boolean, goal: string): boolean {
  say(`\n${isMet ? "met" : "MISSED"}: ${goal}`);
  return isMet;
}

function onTheNode(): boolean {
  const emptyFile = join(cluster.folder, "empty.js");
  writeFileSync(emptyFile, "");
  const empty = "an empty Node.js";
  const commands = new Map([[empty, () => timeMs([process.execPath, emptyFile])]]);
  for (const words of [
    "--version",
    "ps",
    "status",
    "node ls",
    "job status shop",
    "logs shop",
    "start shop",
  ])
    commands.set(`orch ${words}`, () => timeMs([launcher, ...words.split(" ")]));
  const mediansMs = medians(commands);
  const ratioOf = (name: string): number =>
    (mediansMs.get(name) ?? 0) / (mediansMs.get(empty) ?? 0);
  heading(`medians of ${rounds}`, "ms", "ratio");
  for (const [name, ms] of mediansMs) row(name, ms.toFixed(0), ratioOf(name).toFixed(2));
  return verdict(ratioOf("orch ps") <= GOAL, `orch ps takes at most ${GOAL} x ${empty}`);
}

async function throughSsh(laptop: Laptop): Promise<boolean> {
  const sshd = await laptop.startSshd({ path: `${dirname(launcher)}:/usr/bin:/bin` });
  const way = [sshd.host, ROUND_TRIP_MS, sshd.port].map(String);
  const relay = spawn(process.execPath, [join(import.meta.dirname, "deploy/relay.ts"), ...way]);
  process.on("exit", () => relay.kill());
  appendFileSync(
    laptop.configFile,
    `Port ${sshd.port}\nHostName 127.0.0.1\nStrictHostKeyChecking accept-new\nConnectionAttempts 5
    Host alone\nControlMaster no
    Host master\nControlMaster auto\nControlPath ${laptop.folder}/master\nControlPersist 60\n`,
  );
  const ps = (machine: string): number =>
    timeMs([launcher, "ps", "--host", `ssh://${machine}${node.dataDir}`], {
      ...laptop.environment,
      XDG_RUNTIME_DIR: laptop.folder,
    });
  const [local, second] = ["on the node", "a second command"];
  const mediansMs = medians(
    new Map([
      [local, () => timeMs([launcher, "ps"])],
      [second, () => ps("root@shared")],
      ["a second command of a user who needs sudo", () => ps("deploy@shared")],
      ["a second command with the user's ControlMaster", () => ps("root@master")],
      ["each command with `ControlMaster no`", () => ps("root@alone")],
    ]),
  );
  const firsts = { length: Math.min(rounds, MAX_FIRST_LOGINS) };
  const firstMs = median(Array.from(firsts, (_, at) => ps(`root@new-${at}`)));
  const tripsOf = (ms = 0): number => (ms - (mediansMs.get(local) ?? 0)) / ROUND_TRIP_MS;
  heading(`orch ps, ${ROUND_TRIP_MS} ms away`, "ms", "more trips");
  for (const [name, ms] of [...mediansMs, ["a first command", firstMs] as const])
    row(name, ms.toFixed(0), tripsOf(ms).toFixed(1));
  return verdict(
    tripsOf(mediansMs.get(second)) <= GOAL_ROUND_TRIPS,
    `a second orch ps takes at most the local time and ${GOAL_ROUND_TRIPS} round trips`,
  );
}

// This waits for the tasks.
timeMs([launcher, "start", "shop"]);
const verdicts = [onTheNode()];
if (process.getuid?.() === 0) {
  const laptop = new Laptop();
  try {
    verdicts.push(await throughSsh(laptop));
  } finally {
    await laptop.stop();
  }
} else say("\nOnly root can measure commands through ssh.");
process.exit(verdicts.every(Boolean) ? 0 : 1);
