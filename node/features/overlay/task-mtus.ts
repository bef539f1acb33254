import type { ContainerSpec } from "../../../runtime/engine.ts";
import { gatewayAddress } from "../../../state/overlay/addresses.ts";
import { lowestMtu } from "../../../state/overlay/network-options.ts";
import { networksOf } from "../../../state/overlay/networks.ts";
import { run } from "./command.ts";
import { kernelNames, type Site } from "./site.ts";
import { readRoutes } from "./tunnel/device.ts";
import { routeChanges } from "./tunnel/settings.ts";

type Limited = Pick<ContainerSpec, "address" | "image" | "networks" | "options">;

/**
 * Gives a task the MTU that its networks ask for. All tasks share one bridge, so the MTU is in a
 * route to the task, and the firewall fits the segments of TCP to the routes in both directions.
 */
export class TaskMtus {
  readonly #way: Readonly<Record<"device" | "source", string>>;
  /** An earlier process may have left routes. */
  #mayHaveRoutes = true;

  constructor({ tag, subnet }: Site) {
    this.#way = { device: kernelNames(tag).bridge, source: gatewayAddress(subnet) };
  }

  /** Call this before a container starts. */
  async add(container: Limited): Promise<void> {
    const wanted = mtusOf([container]);
    this.#mayHaveRoutes ||= wanted.size > 0;
    await write(routeChanges(new Map(), wanted, this.#way));
  }

  /** Removes the routes of tasks that are gone, and puts back missing ones. */
  async tend(containers: () => readonly Limited[]): Promise<void> {
    if (!this.#mayHaveRoutes && mtusOf(containers()).size === 0) return;
    const routes = await readRoutes(this.#way.device).catch(() => null);
    const wanted = mtusOf(containers());
    const present = new Map([...(routes ?? [])].filter(([to]) => !to.includes("/")));
    this.#mayHaveRoutes = wanted.size + present.size > 0;
    if (routes !== null) await write(routeChanges(present, wanted, this.#way));
  }
}

function mtusOf(containers: readonly Limited[]): ReadonlyMap<string, number> {
  return new Map(
    containers.flatMap((container) => {
      const [{ address }, mtu] = [container, lowestMtu(networksOf(container))];
      return address === undefined || mtu === null ? [] : [[address, mtu] as const];
    }),
  );
}

async function write(lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await run("ip", ["-batch", "-"], `${lines.join("\n")}\n`);
}
