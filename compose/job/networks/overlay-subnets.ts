import { isInRange } from "../../../lib/net/ip-range.ts";
import type { NetworkSpec } from "../../../state/spec.ts";
import type { Reading } from "../../document/problem.ts";
import { joinPath, quote, valueAt } from "../../document/tree.ts";
import { type Field, isNothing, refuse, warn } from "../reading.ts";

const WHY = "each container of an overlay gets its address from the subnet of its node";
const HINT =
  "Use service names instead of addresses. Or write `driver: bridge`, which keeps the addresses, and keeps the network's services on one node.";
/** Leaves out 10.0.0.0/8, because it also contains the usual addresses of the overlay. */
const ADDRESS = /(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?!\.?\d|\/8\b)/g;

/** A network with `driver: overlay`, and the addresses that the file wants for it. */
export interface OverlayNetwork {
  readonly name: string;
  readonly field: Field;
  readonly ipam: NetworkSpec["ipam"];
}

/**
 * An overlay cannot keep the addresses that a file gives it. Refuses each value of the file that
 * depends on them, and warns that the subnets are ignored.
 */
export function checkOverlaySubnets(
  reading: Reading,
  root: Field,
  networks: readonly OverlayNetwork[],
): void {
  const names = new Set(networks.map(({ name }) => name));
  const fixed = childrenOf(childOf(root, "services"))
    .flatMap(([, service]) => childrenOf(childOf(service, "networks")))
    .filter(([name]) => names.has(name))
    .flatMap(([, joined]) => [childOf(joined, "ipv4_address"), childOf(joined, "ipv6_address")])
    .filter((field) => field !== null)
    .filter((field) => !isNothing(field));
  for (const field of fixed)
    refuse(reading, field, `a fixed address is not possible, because ${WHY}`, HINT);
  if (fixed.length > 0 || networks.every(({ ipam }) => ipam === undefined)) return;
  const uses = ["services", "configs"].flatMap((key) => addressesIn(childOf(root, key)));
  for (const { name, field, ipam } of networks) {
    if (ipam === undefined) continue;
    warn(reading, field, `ipam is ignored, because ${WHY}`, "Remove it.");
    const subnets = (ipam.pools ?? []).flatMap(({ subnet }) => subnet ?? []);
    const use = uses.find(([address]) => subnets.some((subnet) => isInRange(address, subnet)));
    if (use === undefined) continue;
    const message = `${use[0]} is in the subnet of the network ${quote(name)}, which cannot be kept, because ${WHY}`;
    refuse(reading, use[1], message, HINT);
  }
}

type Named = readonly [string, Field];

function childOf({ tree, path }: Field, key: string): Field | null {
  const value = valueAt(tree, key);
  return value === null ? null : { path: joinPath(path, key), at: value.at, tree: value };
}

function childrenOf(field: Field | null): readonly Named[] {
  if (field === null || field.tree.kind === "scalar") return [];
  const { tree, path } = field;
  if (tree.kind === "list")
    return tree.items.map((item, i) => ["", { path: `${path}[${i}]`, at: item.at, tree: item }]);
  return [...tree.entries].map(([key, { value }]) => [
    key,
    { path: joinPath(path, key), at: value.at, tree: value },
  ]);
}

/** The IPv4 addresses in all texts of a value. */
function addressesIn(field: Field | null): readonly Named[] {
  if (field?.tree.kind !== "scalar")
    return childrenOf(field).flatMap(([, child]) => addressesIn(child));
  return addressesInText(String(field.tree.value)).map((address) => [address, field]);
}

/** The IPv4 addresses in a text that may show that it relies on a subnet. */
export function addressesInText(text: string): readonly string[] {
  return text.match(ADDRESS) ?? [];
}
