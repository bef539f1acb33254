import { existsSync, readFileSync, realpathSync } from "node:fs";
import { basename } from "node:path";
import { blockOf, overlap } from "../../../lib/net/ip-range.ts";
import { isLoopbackHost } from "../../../lib/net/loopback.ts";
import { plain } from "../../../lib/plain.ts";
import type { EnginePresence } from "../../../runtime/docker/presence.ts";
import { PROGRAMS } from "../../../lib/programs.ts";
import type { OverlayFacts, PeerRow } from "../../../state/overlay/rows.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { hasProgram } from "./command.ts";
import { tagOf } from "./site.ts";

/* What a node needs to carry the overlay. Each function returns null if nothing is in the way. */

export type Obstacle = Extract<OverlayFacts, { kind: "off" }>;
export type OverlaySettings = Pick<NodeSettings, "overlay" | "listen" | "driver" | "publish">;

/** The Debian package of each program. */
export const PACKAGES: Readonly<Record<string, string>> = Object.fromEntries(
  (["ip", "nsenter", "nft", "wg"] as const).map((name) => [name, PROGRAMS[name].package]),
);

export function obstacle(reason: string, hint: string): Obstacle {
  return { kind: "off", reason: plain(reason).slice(0, 600), hint };
}

/** The obstacles that last as long as the process. */
export function settingsObstacle({ overlay, listen, driver }: OverlaySettings): Obstacle | null {
  if (!overlay)
    return obstacle("it runs with --no-overlay", "Start it with ORCH_NO_OVERLAY=false.");
  if (driver === "memory") return obstacle("its tasks are only simulated", "");
  if (listen.every((address) => isLoopbackHost(address.split("/")[2] ?? "")))
    return obstacle("it listens only on loopback", "Start it with --listen 0.0.0.0:7400.");
  if (tunnelPort(listen) === 0)
    return obstacle("it listens on a port that changes", "Start it with --listen 0.0.0.0:7400.");
  if (process.platform !== "linux") return obstacle("it does not run on Linux", "");
  if (process.getuid?.() !== 0) return obstacle("it does not run as root", "Run orch as root.");
  return null;
}

/** The tunnel uses the node's own port number, so that an operator has only one to open. */
export function tunnelPort(listen: readonly string[]): number {
  const outer = listen.find((address) => !isLoopbackHost(address.split("/")[2] ?? ""));
  return Number(outer?.split("/")[4] ?? 0);
}

export function programObstacle(): Obstacle | null {
  const missing = Object.entries(PACKAGES).filter(([program]) => !hasProgram(program));
  if (missing.length === 0) return null;
  const packages = missing.map(([, name]) => name).join(" ");
  return obstacle(
    `it lacks ${missing.map(([program]) => `\`${program}\``).join(" and ")}`,
    `On Debian or Ubuntu, run \`apt install --no-install-recommends ${packages} conntrack\`. The node notices this by itself.`,
  );
}

/** A node without an engine carries the overlay too, for its processes and the published ports. */
export function engineObstacle(engine: EnginePresence | null): Obstacle | null {
  if (engine?.kind !== "there") return null;
  const hint = "Use a Docker engine that runs as root on the same machine.";
  if (engine.id === null) return obstacle("its engine is not Docker", hint);
  if (engine.address.kind === "socket" && listensHere(engine.address.path)) return null;
  return obstacle("its engine is rootless or remote", hint);
}

/** The kernel lists only the sockets of this process's own network namespace. */
function listensHere(socket: string): boolean {
  const wanted = real(socket);
  return readFileSync("/proc/self/net/unix", "utf8")
    .split("\n")
    .map((line) => line.slice(line.indexOf(" /") + 1))
    .some((path) => basename(path) === basename(wanted) && real(path) === wanted);
}

export interface Route {
  readonly subnet: string;
  readonly device: string;
}

/**
 * Finds a route that the overlay would take from the machine. A route for more than the range, such
 * as the default route, does not count, because it does not show that these addresses are in use.
 */
export function routeInRange(routes: readonly Route[], range: string): Route | undefined {
  const { size } = blockOf(range);
  return routes.find(({ subnet }) => overlap(subnet, range) && blockOf(subnet).size <= size);
}

/** `routes`: those of the machine, without the node's own. */
export function routeObstacle(
  routes: readonly Route[],
  range: string,
  peers: readonly Pick<PeerRow, "node" | "name">[],
): Obstacle | null {
  const route = routeInRange(routes, range);
  if (route === undefined) return null;
  const neighbour = peers.find(({ node }) => route.device.endsWith(tagOf(node)));
  if (neighbour !== undefined) {
    const reason = `the node ${neighbour.name} carries it on the same machine`;
    const hint = "Run one node on each machine. If that node is gone, delete its data folder.";
    return { ...obstacle(reason, hint), sharesMachine: true };
  }
  return obstacle(
    `its route to ${route.subnet} on ${route.device} overlaps the cluster's range ${range}`,
    "Move that network to other addresses, or create the cluster with another --overlay-range.",
  );
}

function real(path: string): string {
  return existsSync(path) ? realpathSync(path) : path;
}
