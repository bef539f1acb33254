import { readFile } from "node:fs/promises";
import { endianness, networkInterfaces } from "node:os";
import { blockOf, blockText, overlap, parseBlock } from "../../../lib/net/ip-range.ts";
import { USUAL_RANGE } from "../../../state/overlay/addresses.ts";
import { run } from "./command.ts";

export interface Route {
  readonly subnet: string;
  readonly device: string;
}

/** Where a range is looked for, best first. Docker takes its own networks from the last two. */
const POOLS = [
  "10.192.0.0/10",
  "10.128.0.0/10",
  "10.64.0.0/10",
  "10.0.0.0/9",
  "172.16.0.0/12",
  "192.168.0.0/16",
];
/** The default network of Google Cloud. A machine has a route only to its own region's part. */
const CLOUD_NETWORK = "10.128.0.0/9";
const SMALLEST_RANGE = 4_096;
/** A VPN replaces the default route by a few routes that are larger than this. */
const LARGEST_NETWORK = 2 ** 24;

/** The IPv4 routes of all tables and the subnets of all interfaces, without default routes. */
export async function machineRoutes(): Promise<readonly Route[]> {
  const routes = await run("ip", ["-4", "-oneline", "route", "show", "table", "all"])
    .then(parseRoutes)
    .catch(() => readFile("/proc/net/route", "utf8").then(parseProcRoutes))
    .catch(() => []);
  const attached = Object.entries(networkInterfaces()).flatMap(([device, addresses = []]) =>
    addresses.flatMap(({ cidr }) => route(cidr ?? "", device)),
  );
  const all = [...routes, ...attached];
  return [...new Map(all.map((each) => [`${each.subnet} ${each.device}`, each])).values()];
}

/** Reads the output of `ip route`. A route without a device gets its type, such as `blackhole`. */
export function parseRoutes(text: string): readonly Route[] {
  return text.split("\n").flatMap((line) => {
    const [, type = "", subnet = ""] = /^(?:([a-z]+) )?([\d./]+)/.exec(line) ?? [];
    return route(subnet, / dev (\S+)/.exec(line)?.[1] ?? type);
  });
}

/** Reads /proc/net/route, which has only the main table. */
export function parseProcRoutes(text: string): readonly Route[] {
  const lines = text.matchAll(/^(\S+)\t([\dA-F]{8})\t(?:\S+\t){5}([\dA-F]{8})/gm);
  return [...lines].flatMap(([, device = "", first = "", mask = ""]) =>
    route(blockText({ first: hexNumber(first), size: 2 ** 32 - hexNumber(mask) }), device),
  );
}

function hexNumber(hex: string): number {
  return Buffer.from(hex, "hex")[`readUInt32${endianness()}`]();
}

function route(subnet: string, device: string): readonly Route[] {
  const block = parseBlock(subnet);
  return block === null || block.size === 2 ** 32 ? [] : [{ subnet: blockText(block), device }];
}

/**
 * The networks that a machine with these routes probably reaches through its default route. Each
 * has the device of the route that suggests it.
 */
export function impliedRoutes(routes: readonly Route[]): readonly Route[] {
  const inside = routes.find(
    ({ subnet, device }) =>
      overlap(subnet, CLOUD_NETWORK) &&
      blockOf(subnet).size < blockOf(CLOUD_NETWORK).size &&
      !/^orch[bwx]-/.test(device),
  );
  return inside === undefined ? [] : [{ subnet: CLOUD_NETWORK, device: inside.device }];
}

/** The largest private range from /11 to /20 that no route uses. Null if there is none. */
export function chooseRange(routes: readonly Route[]): string | null {
  const known = routes.filter(({ subnet }) => blockOf(subnet).size <= LARGEST_NETWORK);
  return freeRange([...known, ...impliedRoutes(known)]) ?? freeRange(known);
}

function freeRange(used: readonly Route[]): string | null {
  for (let { size } = blockOf(USUAL_RANGE); size >= SMALLEST_RANGE; size /= 2) {
    for (const pool of POOLS.map(blockOf)) {
      for (let { first } = pool; first + size <= pool.first + pool.size; first += size) {
        const range = blockText({ first, size });
        if (!used.some(({ subnet }) => overlap(subnet, range))) return range;
      }
    }
  }
  return null;
}
