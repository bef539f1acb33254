import { connect, withTimeout } from "../../runtime/docker/client.ts";
import type { PrivateEngine } from "../fixtures/docker-engine.ts";
import type { NodeProcess } from "../fixtures/node-process.ts";
import { killTasks } from "../fixtures/orch-process.ts";
import { containersOf, IMAGE } from "./crates.ts";
import type { Ground } from "./ground.ts";
import type { EngineFault } from "./plan.ts";

/** How long a healthy engine may take to answer on a busy machine. */
const ANSWER_MS = 60_000;

/**
 * Injects a fault into an engine, one of its containers, or its image. Undoes the fault after a
 * while.
 */
export async function harmEngine(ground: Ground, fault: EngineFault): Promise<void> {
  const engines = ground.crates?.engines ?? [];
  const free = engines.filter((engine) => !ground.isHeld(engine));
  if (free.length === 0) return;
  const meant =
    fault.target === "busiest" ? await busiest(free) : engines[fault.target % engines.length];
  const engine = free.find((each) => each === meant) ?? ground.prng.pick(free);
  const node = ground.cluster.nodes.find(({ plan }) => plan.docker === engine.host);
  const who = `of ${node?.name ?? "no node"}`;
  if (fault.kind !== "power") {
    await ground.holding([engine], () => harm(ground, fault, engine, who));
  } else if (node !== undefined && ground.free().includes(node)) {
    await ground.holding([node, engine], () => cutPower(ground, node, engine, fault.downMs));
  }
}

async function busiest(engines: readonly PrivateEngine[]): Promise<PrivateEngine | undefined> {
  const lists = await Promise.all(engines.map(containersOf));
  const counts = lists.map((list) => list.filter(({ isRunning }) => isRunning).length);
  return engines[counts.indexOf(Math.max(...counts))];
}

/** Ends everything on a machine at once. Then its node and its engine start at the same time. */
async function cutPower(
  ground: Ground,
  node: NodeProcess,
  engine: PrivateEngine,
  downMs: number,
): Promise<void> {
  await ground.lasting("power failure", `${node.name} for ${downMs} ms`, async () => {
    node.signal("SIGKILL");
    await Promise.all([ground.gone(node), engine.crash()]);
    killTasks(new Set([node.id]));
    await ground.rest(downMs);
    await Promise.all([ground.start([node]), engine.restart()]);
  });
}

async function harm(
  ground: Ground,
  fault: Exclude<EngineFault, { kind: "power" }>,
  engine: PrivateEngine,
  who: string,
): Promise<void> {
  switch (fault.kind) {
    case "engine-kill": {
      const { containers, downMs } = fault;
      const text = `${who}, back after ${downMs} ms; its containers ${containers}`;
      return ground.lasting("engine killed", text, async () => {
        await (containers === "end" ? engine.crash() : engine.kill());
        await ground.rest(downMs);
        await engine.restart(containers === "continue");
      });
    }
    case "engine-pause":
      return ground.lasting("engine hangs", `${who} for ${fault.forMs} ms`, async () => {
        engine.pause();
        await ground.rest(fault.forMs);
        engine.resume();
      });
    case "engine-restart":
      return ground.lasting("engine restarted", who, async () => {
        await engine.shutDown();
        await engine.restart();
      });
    case "image":
      return ground.lasting("image removed", `${who} for ${fault.forMs} ms`, async () => {
        const image = connect(engine.address).getImage(IMAGE);
        await withTimeout(ANSWER_MS, () => image.remove({ force: true }));
        await ground.rest(fault.forMs);
        await engine.importBusybox(IMAGE);
      });
    case "container":
      return harmContainer(ground, fault.how, engine, who);
  }
}

/** Kills or removes a running container without telling orch. */
async function harmContainer(
  ground: Ground,
  how: "kill" | "remove",
  engine: PrivateEngine,
  who: string,
): Promise<void> {
  const running = (await containersOf(engine)).filter(({ isRunning }) => isRunning);
  if (running.length === 0) return;
  const { id, slot } = ground.prng.pick(running);
  const container = connect(engine.address).getContainer(id);
  await ground.lasting(`container: ${how}`, `${slot} ${who}`, async () => {
    try {
      await withTimeout(ANSWER_MS, () =>
        how === "kill" ? container.kill() : container.remove({ force: true, v: true }),
      );
    } catch {
      // Its node may have stopped or removed the container in the meantime.
    }
  });
}
