import { createSocket } from "node:dgram";
import { isIPv4 } from "node:net";
import { networkInterfaces } from "node:os";
import { z } from "zod";
import { pollUntil } from "../../../../io/waits.ts";
import { CONTAINER_BRIDGE } from "../../../machine/machine.ts";
import { run } from "../../overlay/command.ts";

/* What this machine's network says about a floating address. */

/** The kernel asks for a neighbour once a second. */
const PROBE_MS = 2_500;
const DISCARD_PORT = 9;
/** Clients repeat their first packet after one and after three seconds. */
const FINISH_MS = 2_500;
const HOLD_S = 5;
const LOOK_MS = 25;

const routesSchema = z.array(
  z.object({ dst: z.string(), dev: z.string().optional(), gateway: z.string().optional() }),
);
const neighboursSchema = z.array(z.object({ lladdr: z.string().optional() }));

export function hostRoute(address: string): string {
  return `${address}/${isIPv4(address) ? 32 : 128}`;
}

export function hasAddress(address: string): boolean {
  return Object.values(networkInterfaces()).some((all) =>
    all?.some((it) => it.address === address),
  );
}

async function ip(address: string, ...words: readonly string[]): Promise<unknown> {
  return JSON.parse(await run("ip", ["-json", isIPv4(address) ? "-4" : "-6", ...words]));
}

function prefixLength(subnet: string): number {
  return subnet === "default" ? 0 : Number(subnet.split("/")[1] ?? 128);
}

/** The routes that cover the address, the narrowest first. */
export async function routesTo(address: string): Promise<z.infer<typeof routesSchema>> {
  const routes = routesSchema.parse(await ip(address, "route", "show", "match", address));
  return routes.toSorted((a, b) => prefixLength(b.dst) - prefixLength(a.dst));
}

/** The interface on whose network the address lies. Null if a router is in between. */
export async function deviceOf(address: string): Promise<string | null> {
  const route = (await routesTo(address)).find(({ dst }) => dst !== address);
  const { dst = "default", dev = "", gateway } = route ?? {};
  const isNear = dst !== "default" && gateway === undefined;
  // The name goes into keepalived's configuration.
  return isNear && /^[\w.-]+$/.test(dev) && !CONTAINER_BRIDGE.test(dev) ? dev : null;
}

/** Asks the network who has the address, and returns that machine's MAC address or null. */
export async function findNeighbour(address: string, device: string): Promise<string | null> {
  await run("ip", ["neighbour", "flush", "to", address, "dev", device]);
  const socket = createSocket(isIPv4(address) ? "udp4" : "udp6").on("error", () => undefined);
  socket.send("", DISCARD_PORT, address, () => socket.close());
  const look = async (): Promise<string | null> => {
    const found = await ip(address, "neighbour", "show", "to", address, "dev", device);
    return neighboursSchema.parse(found)[0]?.lladdr ?? null;
  };
  await pollUntil(async () => (await look()) !== null, PROBE_MS, 10 * LOOK_MS);
  return look();
}

function silentMs(socket: string): number {
  return Number(/ lastack:(\d+)/.exec(socket)?.[1] ?? 0);
}

/**
 * Whether no connection to the address is open. `heldMs`: for how long this machine has had it. A
 * connection that has been silent for longer is from before an earlier move, and will never end.
 */
export async function isQuiet(address: string, heldMs: number): Promise<boolean> {
  const states = ["established", "syn-recv", "fin-wait-1"].flatMap((state) => ["state", state]);
  const sockets = (await run("ss", ["-HOtni", ...states, "src", `[${address}]`])).split("\n");
  if (sockets.some((line) => line !== "" && silentMs(line) <= heldMs)) return false;
  // A connection to a published port has no socket on this machine.
  const flows = ["-L", "-p", "tcp", "--state", "ESTABLISHED", "--dst-nat", "--orig-dst", address];
  return (await run("conntrack", flows).catch(() => "")) === "";
}

/**
 * A connection cannot follow the address to another machine. So this drops the first packets of new
 * ones, which their clients repeat, and lets the open ones finish before `leave` runs.
 */
export async function leaveGently(
  address: string,
  table: string,
  heldMs: () => number,
  steps: Readonly<Record<"closeConnections" | "leave", () => Promise<unknown>>>,
): Promise<void> {
  const [header, type] = isIPv4(address) ? ["ip", "ipv4_addr"] : ["ip6", "ipv6_addr"];
  // The element expires, so a node that is killed here leaves no closed address behind.
  const rules = `table inet ${table} {}; delete table inet ${table}; table inet ${table} {
    set held { type ${type}; flags timeout; elements = { ${address} timeout ${HOLD_S}s }; }
    chain hold { type filter hook prerouting priority raw; ${header} daddr @held tcp flags & (syn | ack) == syn drop; }
  }\n`;
  // The address must move even on a machine that lacks these programs.
  await run("nft", ["-f", "-"], rules)
    .then(() => {
      void steps.closeConnections();
      return pollUntil(() => isQuiet(address, heldMs()), FINISH_MS, LOOK_MS);
    })
    .catch(() => undefined);
  await steps.leave();
  await run("nft", ["delete", "table", "inet", table]).catch(() => undefined);
}
