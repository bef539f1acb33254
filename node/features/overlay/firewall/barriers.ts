import { setImmediate } from "node:timers/promises";
import type { PortBarrier } from "../../../../state/overlay/rows.ts";
import { type Listing, opening } from "./listings.ts";
import { findDrop, iptablesTable, nftTable, type Table } from "./packet-filter.ts";

const LAST_PORT = 65_535;

/**
 * Says which ports these firewalls keep from strangers, who arrive on the first of `devices`. The
 * verdict can change only at a port that a rule names, so few ports stand for all.
 */
export async function barriersOf(
  listings: readonly Listing[],
  devices: readonly string[],
): Promise<PortBarrier[]> {
  const edges = listings.flatMap(namedPorts).flatMap((port) => [port, port + 1]);
  const firsts = [...new Set([1, ...edges])]
    .filter((port) => port >= 1 && port <= LAST_PORT)
    .toSorted((a, b) => a - b);
  const barriers: PortBarrier[] = [];
  for (const protocol of ["tcp", "udp"] as const) {
    for (const [i, first] of firsts.entries()) {
      // A large table takes long to read, and Raft shares this thread.
      await setImmediate();
      const last = (firsts[i + 1] ?? LAST_PORT + 1) - 1;
      const all = listings.flatMap((listing) => verdictOf(listing, protocol, first, devices) ?? []);
      const verdict = all.find(({ access }) => access === "closed") ?? all[0];
      if (verdict === undefined) continue;
      const before = barriers.at(-1);
      const continues =
        before?.last === first - 1 &&
        before.access === verdict.access &&
        before.fix === verdict.fix;
      if (continues) barriers.pop();
      barriers.push({ protocol, first: continues ? before.first : first, last, ...verdict });
    }
  }
  return barriers;
}

/** A number that is no port does no harm. */
function namedPorts({ table, text }: Listing): readonly number[] {
  const parts =
    table === null
      ? (text.match(/(?<=--dports? )\S+/g) ?? [])
      : text
          .split(/\{"(?:rule|set|map)": ?\{/)
          .filter((item) => /"dport"|"inet_service"/.test(item));
  return (
    parts
      .join()
      .replaceAll(/"handle": ?\d+/g, "")
      .match(/\d+/g)
      ?.map(Number) ?? []
  );
}

function verdictOf(
  listing: Listing,
  protocol: PortBarrier["protocol"],
  port: number,
  devices: readonly string[],
): Pick<PortBarrier, "access" | "firewall" | "fix"> | null {
  const read = listing.table === null ? iptablesTable : nftTable;
  const on = (device = ""): Table => read(listing.text, { protocol, port, device });
  const drop = findDrop(on(devices[0]), "unnamed");
  if (drop === null) return null;
  const isClosed = devices.every((device) => findDrop(on(device), "surely") !== null);
  const { firewall, fix } = opening(listing, drop, { protocol, port: "PORT" });
  return { access: isClosed ? "closed" : "limited", firewall, fix };
}
