import type { SimHost } from "../../test/sim/host.ts";
import { quantile } from "../consensus/numbers.ts";
import { row, say } from "./report.ts";
import { areAllThere, form, Victims } from "./scenes.ts";
import { ScaleWorld } from "./world.ts";

const START_MS = 60_000;

/** Prints who sends how many bytes, of all kinds of messages, when many nodes start at once. */
export async function reportStarts(sizes: readonly number[], hasOverlay: boolean): Promise<void> {
  say("KB sent until all nodes know all members: the manager's, and each other node's");
  const others = ["log holders, max", "others, median / max", "all, MB", "real s"];
  row("nodes", "step", "virtual s", "manager, MB", "… KB per node", ...others);
  for (const nodes of sizes) {
    const world = new ScaleWorld(hasOverlay);
    await step(world, "join all at once", async () => (await form(world, nodes)).ms);
    await step(world, "kill all, and start all", () => restart(world, [...world.hosts.values()]));
    const fifth = new Victims(world).take(Math.floor(nodes / 5));
    await step(world, "restart a fifth", () => restart(world, fifth));
    world.meter.end();
  }
}

function restart(world: ScaleWorld, hosts: readonly SimHost[]): Promise<number> {
  world.meter.reset();
  for (const host of hosts) world.kill(host, "silent");
  for (const host of hosts) world.start(host);
  return world.until("all are back", START_MS, () => areAllThere(world));
}

async function step(world: ScaleWorld, name: string, act: () => Promise<number>): Promise<void> {
  const startMs = performance.now();
  const virtualMs = await act();
  const sentKb = ({ id }: SimHost): number => world.meter.of(id).sentBytes / 1e3;
  const holders = world.holders();
  const [managerKb = 0, ...holdersKb] = holders.map(sentKb);
  const hosts = [...world.hosts.values()];
  const othersKb = hosts.filter((host) => !holders.includes(host)).map(sentKb);
  row(
    hosts.length,
    name,
    virtualMs / 1e3,
    (managerKb / 1e3).toFixed(1),
    (managerKb / hosts.length).toFixed(1),
    Math.max(...holdersKb).toFixed(0),
    `${quantile(othersKb, 0.5).toFixed(0)} / ${Math.max(...othersKb).toFixed(0)}`,
    (hosts.reduce((sum, host) => sum + sentKb(host), 0) / 1e3).toFixed(0),
    ((performance.now() - startMs) / 1e3).toFixed(0),
  );
}
