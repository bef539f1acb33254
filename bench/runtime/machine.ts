import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import type Docker from "dockerode";
import { present } from "../../lib/assert.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import { connect } from "../../runtime/docker/client.ts";
import { Namespaces } from "../../test/chaos/namespaces.ts";
import { importBusybox } from "../../test/fixtures/docker-engine.ts";
import { type NodeProcess, until } from "../../test/fixtures/node-process.ts";
import { orch } from "../../test/fixtures/orch-process.ts";
import { ProcessCluster } from "../../test/fixtures/process-cluster.ts";
import { onDisk } from "../consensus/processes.ts";
import { install } from "../installation.ts";
import { SwarmEngine } from "../node-loss/swarm-engine.ts";

export const IMAGE = "bench/busybox:1";
/** A bridge network that exists before any time is taken. */
export const NETWORK = "bench";
/** A command that does nothing, and ends as soon as it gets SIGTERM. */
export const IDLE_COMMAND = ["sh", "-c", "trap exit TERM; sleep 3600 & wait"];
export const WAIT_MS = 900_000;

/** One engine, a node that manages and uses it, and a second node without an engine. */
export interface Machine {
  readonly engine: SwarmEngine;
  readonly docker: Docker;
  readonly cluster: ProcessCluster;
  readonly node: NodeProcess;
  readonly other: NodeProcess;
}

/** Starts the engine in a network namespace, and orch from its bundle. All end with this one. */
export async function startMachine(): Promise<Machine> {
  const folder = mkdtempSync(join(onDisk(), "orch-runtime-"));
  const [place] = new Namespaces(1).places;
  const engine = new SwarmEngine("engine", folder, present(place, "one was made"));
  process.on("exit", () => {
    engine.kill();
    rmSync(folder, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 });
  });
  engine.start();
  await engine.ready();
  const docker = connect({ kind: "socket", path: engine.socketPath });
  await importBusybox(docker, IMAGE);
  await docker.createNetwork({ Name: NETWORK });
  const cluster = await ProcessCluster.start({
    nodes: 2,
    flags: [],
    parent: null,
    places: null,
    docker: [`unix://${engine.socketPath}`],
    launcher: await install(),
  });
  const node = present(cluster.nodes[0], "there are two");
  return { engine, docker, cluster, node, other: present(cluster.nodes[1], "there are two") };
}

/** A Compose file with one service, which has these keys in addition to the usual ones. */
export function composeFile(keys: object): string {
  return JSON.stringify({
    services: { web: { image: IMAGE, command: IDLE_COMMAND, ...keys } },
    networks: { default: { external: true, name: NETWORK } },
  });
}

/** The environment of a user on this node's machine. `orch run` also asks the user's engine. */
export function talkingTo({ dataDir, plan }: NodeProcess): Record<string, string> {
  return { ORCH_HOST: `unix://${join(dataDir, "orch.sock")}`, DOCKER_HOST: plan.docker ?? "" };
}

/** Runs `orch <words>`. Throws if it fails. */
export async function runOrch(
  node: NodeProcess,
  words: readonly string[],
  input = "",
): Promise<void> {
  const { code, stderr } = await orch(words, talkingTo(node), input, node.plan.launcher);
  if (code !== 0) throw new Error(`orch ${words.join(" ")}: ${stderr}`);
}

/** Removes a stopped job, and waits until the engine has no containers. */
export async function removeJob({ node, docker }: Machine, name: string): Promise<void> {
  await node.ask({ method: "DELETE", path: `/v1/jobs/${name}`, timeoutMs: WAIT_MS });
  await until(
    () => `job ${name} stays`,
    async () => (await node.get<JobView[]>("/v1/jobs")).length === 0 || null,
    WAIT_MS,
    100,
  );
  await emptied(docker);
}

/** Waits until the engine has no containers. */
export async function emptied(docker: Docker): Promise<void> {
  await until(
    () => "containers stay",
    async () => (await docker.listContainers({ all: true, limit: 1 })).length === 0 || null,
    WAIT_MS,
    100,
  );
}

/**
 * Returns the milliseconds from the call of `cause` until the engine has started or ended `count`
 * containers. The engine's own events tell this, so all contenders are measured in the same way.
 */
export async function timeUntil(
  docker: Docker,
  event: "start" | "die",
  count: number,
  cause: () => Promise<unknown>,
): Promise<number> {
  const over = new AbortController();
  const filters = JSON.stringify({ type: ["container"], event: [event] });
  const events = await docker.getEvents({ filters, abortSignal: over.signal });
  const seen = Promise.withResolvers<number>();
  let left = count;
  events.on("error", seen.reject).on("data", (chunk: Buffer) => {
    left -= chunk.toString().split("\n").length - 1;
    if (left <= 0) seen.resolve(performance.now());
  });
  const beginMs = performance.now();
  const [endMs] = await Promise.all([seen.promise, cause()]);
  over.abort();
  return endMs - beginMs;
}

export function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
