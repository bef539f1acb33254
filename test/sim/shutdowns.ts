import { Prng } from "../../lib/prng.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const LOOK_MS = 500;
const LONGEST_MS = 6_000;
const SHUTDOWNS = [
  "restarts its engine",
  "restarts its engine without events",
  "stops its engine, and then its node",
  "stops its node, and then its engine",
  "loses power",
] as const;
/** How programs end when they are asked to stop. */
const EXIT_CODES = [0, 0, 143, 137] as const;
/** What Docker reports for a container that has vanished. */
const VANISHED = 255;

/** Stops engines and machines while faults are on, and checks that this completes no task. */
export function shutDownMachines(world: SimWorld): void {
  const { shutdownEveryMs, seed, safetyMs } = world.options;
  if (shutdownEveryMs === null) return;
  const prng = new Prng(seed ^ 0x5d07);
  for (let atMs = 0; (atMs += prng.between(1, 2 * shutdownEveryMs)) < safetyMs;)
    world.queue.after(atMs, () => shutDownOne(world, prng));
  checkInterrupted(world);
}

function shutDownOne(world: SimWorld, prng: Prng): void {
  const hosts = world
    .running()
    .filter(({ hasEngine, link }) => hasEngine && link.lies.length === 0);
  const working = hosts.filter(mayComplete);
  if (!world.faultsOn || hosts.length === 0) return;
  const host = prng.pick(working.length > 0 ? working : hosts);
  const kind = prng.pick(SHUTDOWNS);
  const { engine, link } = host;
  world.count("shutdown");
  world.say(`${host.id} ${kind}`);
  if (kind === "restarts its engine without events") link.lose("stopped", false);
  if (kind === "stops its node, and then its engine" || kind === "loses power")
    world.crash(host, "shutdown");
  if (kind === "loses power") host.powerLosses += 1;
  for (const task of engine?.running() ?? [])
    engine?.interrupt(task, kind === "loses power" ? VANISHED : prng.pick(EXIT_CODES));
  if (host.hasEngine) link.lose("stopped", false);
  if (kind === "stops its engine, and then its node")
    world.queue.after(prng.below(200), () => {
      if (world.faultsOn && world.running().includes(host)) world.crash(host, "shutdown");
    });
  world.queue.after(prng.between(100, LONGEST_MS), () => link.find());
}

/** Whether the machine runs a task for which exit code 0 means success. */
function mayComplete({ machine }: SimHost): boolean {
  return [...machine.containers.values()].some(
    ({ spec, status }) => status.state === "running" && spec.command?.[1] === "0",
  );
}

function checkInterrupted(world: SimWorld): void {
  for (const { id, node, machine } of world.hosts.values()) {
    for (const { task, state } of node?.worker.isListed === true ? node.worker.reports() : []) {
      if (state === "complete" && machine.containers.get(task)?.status.isInterrupted === true)
        throw new Violation("interruption", `${task} on ${id} was interrupted, but is complete`);
    }
  }
  world.queue.after(LOOK_MS, () => checkInterrupted(world));
}
