import type { SimHost } from "./host.ts";
import type { SimWorld } from "./world.ts";

export const MACHINE_FAULTS = ["crash", "power loss", "pause", "cut"] as const;

/** Takes a machine whose node runs away for a while. */
export function failMachine(
  world: SimWorld,
  host: SimHost,
  how: (typeof MACHINE_FAULTS)[number],
  awayMs: number,
): void {
  const { engine } = host;
  world.say(`${how} of ${host.id} for ${awayMs} ms`);
  if (how === "pause") host.pause();
  else if (how === "cut") world.isolate(host);
  else world.crash(host, how, awayMs);
  if (how === "power loss") host.powerLosses += 1;
  for (const task of how === "power loss" ? (engine?.running() ?? []) : [])
    engine?.interrupt(task, 255);
  world.queue.after(awayMs, () => (how === "cut" ? world.network.heal() : host.resume()));
}
