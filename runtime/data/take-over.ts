import { mkdir, rename } from "node:fs/promises";
import { createServer } from "node:net";
import { dirname } from "node:path";
import { syncFolder } from "../../io/files.ts";
import { pause } from "../../io/waits.ts";
import { codeOf, fault, faultOf, OrchError } from "../../lib/errors.ts";
import type { DataResult, OrderOf } from "../../state/data/records.ts";
import { ComposeProject } from "../docker/data/compose-project.ts";
import { engineOf } from "./engine.ts";
import { type Place, placeOf } from "./places.ts";
import { isEmptyFolder } from "./sights.ts";
import { statOrNull } from "./tools.ts";
import type { DataHost, Work } from "./work.ts";

/* The node's part in a take-over. Each step may be repeated at any point. See decision 0137. */

type Order = OrderOf<"compose">;

const RETRY_MS = 250;
/** How long the job may keep its ports, the engine refuse a start, and a check have no verdict. */
const PATIENCE_MS = { ports: 10_000, start: 60_000, health: 120_000 } as const;

export async function takeOver(host: DataHost, order: Order, work: Work): Promise<DataResult> {
  await { stop, resume, remove }[order.action](host, order, work.signal);
  return {};
}

/** `docker compose up` would start these again. A new container fails, as a task has its name. */
function remove(host: DataHost, order: Order): Promise<void> {
  const project = projectOf(host, order);
  const replaced = order.containers.filter(({ service }) => service !== "");
  return forAll(replaced, (each) => project.remove(each));
}

function projectOf(host: DataHost, { job }: Order): ComposeProject {
  const address = host.docker();
  if (address !== null) return new ComposeProject(address, job);
  throw new OrchError(fault("engine-unavailable", "The node has no Docker engine", ""));
}

/** Groups the containers so that each comes after those that it depends on. */
function inOrder(containers: Order["containers"]): readonly Order["containers"][] {
  const sorted = containers.toSorted((a, b) => a.rank - b.rank);
  return [...Map.groupBy(sorted, ({ rank }) => rank).values()];
}

/** Throws only when no call is still under way, so that nothing overtakes a later order. */
async function forAll<T>(items: readonly T[], call: (item: T) => Promise<void>): Promise<void> {
  const calls = items.map(call);
  await Promise.allSettled(calls);
  await Promise.all(calls);
}

/** Returns each anonymous volume of Compose, and the job's volume for its data. */
function volumesOf(host: DataHost, order: Order): Promise<readonly (readonly [Place, Place])[]> {
  const { job, anonymous, startedAtMs: sinceMs } = order;
  return Promise.all(
    anonymous.map(({ volume: name, service, slot, target }) =>
      Promise.all([
        placeOf(host, { kind: "volume", id: name, name, labels: {}, driver: null }),
        placeOf(host, {
          kind: "anonymous",
          id: name,
          slot: `${job}.${service}.${slot}`,
          sinceMs,
          target,
        }),
      ]),
    ),
  );
}

async function stop(host: DataHost, order: Order): Promise<void> {
  const [project, engine] = [projectOf(host, order), await engineOf(host)];
  const volumes = await volumesOf(host, order);
  for (const [, { name }] of volumes) await engine.createVolume(name, {}, {});
  // With `always`, even a stopped container starts again with the engine.
  const restarting = order.containers.filter(({ restart }) => restart.name !== "no");
  await forAll(restarting, (each) => project.setRestart(each, { name: "no", retries: 0 }));
  for (const group of inOrder(order.containers).toReversed())
    await forAll(group, (each) => project.stop(each));
  const [other] = await project.containers(false);
  if (other !== undefined) {
    const message = `The container ${other.Names[0]?.slice(1)} was started meanwhile`;
    throw new OrchError(fault("conflict", message, "Leave the project alone, and try again."));
  }
  for (const [from, to] of volumes) {
    await moveData(from, to);
    await mkdir(from.live, { recursive: true });
  }
}

/** A rename is atomic, and replaces only an empty folder. So one of the two has all the data. */
async function moveData({ live: from }: Place, { live: to }: Place): Promise<void> {
  if ((await statOrNull(from)) === null || (await isEmptyFolder(from))) return;
  await rename(from, to);
  for (const path of [from, to]) await syncFolder(dirname(path));
}

/** Waits for an engine without a limit, because nothing else would bring the site back. */
async function resume(host: DataHost, order: Order, signal: AbortSignal): Promise<void> {
  for (let refusedMs = Infinity; ; await pause(RETRY_MS, signal)) {
    signal.throwIfAborted();
    try {
      const running = await (await engineOf(host)).containers();
      if (running.some(({ service }) => service.startsWith(`${order.job}.`))) continue;
      return await putBack(host, order, signal);
    } catch (error) {
      if (faultOf(error).code === "engine-unavailable") continue;
      refusedMs = Math.min(refusedMs, performance.now());
      if (performance.now() > refusedMs + PATIENCE_MS.start) throw error;
    }
  }
}

async function putBack(host: DataHost, order: Order, signal: AbortSignal): Promise<void> {
  const [project, engine] = [projectOf(host, order), await engineOf(host)];
  // If the node cannot reach the volumes, it has not moved them either.
  const volumes = await volumesOf(host, order).catch((error: unknown) => {
    if (faultOf(error).code !== "invalid") throw error;
    return [];
  });
  for (const [original, own] of volumes) await moveData(own, original);
  const restarting = order.containers.filter(({ restart }) => restart.name !== "no");
  await forAll(restarting, (each) => project.setRestart(each, each.restart));
  const running = new Set((await project.containers(false)).map(({ Id }) => Id));
  const stopped = order.containers.filter(({ id, isRunning }) => isRunning && !running.has(id));
  const untilMs = performance.now() + PATIENCE_MS.ports;
  for (const port of stopped.flatMap(({ ports }) => ports))
    while (performance.now() < untilMs && (await isTaken(port))) await pause(RETRY_MS, signal);
  const start = async (each: Order["containers"][number]): Promise<void> => {
    await project.start(each);
    // Without a restart policy, a program that misses its database would stay down.
    const limitMs = performance.now() + (each.isAwaited ? PATIENCE_MS.health : 0);
    while (performance.now() < limitMs && (await project.isStarting(each)))
      await pause(RETRY_MS, signal);
  };
  for (const group of inOrder(stopped)) await forAll(group, start);
  // These have no data now, so one that stays does no harm.
  for (const [, { name }] of volumes)
    await engine
      .releaseVolume(name)
      .then(() => engine.removeVolume(name))
      .catch(() => undefined);
  // The removal of a task returns a name, but the containers of these volumes were removed here.
  await Promise.allSettled(order.containers.map((each) => project.restoreName(each)));
}

function isTaken(port: string): Promise<boolean> {
  if (!port.endsWith("/tcp")) return Promise.resolve(false);
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.on("error", (error) => resolve(codeOf(error) === "EADDRINUSE"));
    server.listen(Number.parseInt(port, 10), () => server.close(() => resolve(false)));
  });
}
