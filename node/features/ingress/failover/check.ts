import { z } from "zod";
import { fault, OrchError } from "../../../../lib/errors.ts";
import { blockOf, ipv4Number } from "../../../../lib/net/ip-range.ts";
import type { DataOf } from "../../../../state/schemas/data-of.ts";
import { floatingAddressSchema } from "../../../../state/schemas/ingress/ingress.ts";
import type { Peers } from "../../../network/peers/peers.ts";
import type { NamedNode } from "../../../network/peers/request.ts";
import { deviceOf, findNeighbour, hasAddress, routesTo } from "./network.ts";

/* Finds out whether a cluster may take an address, before any node has it. */

const ASK_MS = 8_000;

export const ADDRESS_CHECK = {
  schema: z.object({
    kind: z.literal("address-check"),
    address: floatingAddressSchema,
    isHeld: z.boolean(),
  }),
  answer: z.object({
    /** What the address is to the node. */
    role: z.enum(["own", "gateway", "subnet", "near", "far"]),
    /** The MAC address of a machine that answers for it. */
    neighbour: z.string().max(64).nullable(),
  }),
} as const;
export type Sighting = DataOf<typeof ADDRESS_CHECK.answer>;

export interface AddressWish {
  readonly address: string;
  /** A hook has a provider route it. */
  readonly isRouted: boolean;
  /** The cluster has it already. */
  readonly isHeld: boolean;
}

/** Returns a function that throws OrchError if the cluster must not take an address. */
export function addressCheck(
  peers: Peers,
): (wish: AddressWish, nodes: readonly NamedNode[]) => Promise<void> {
  const asker = peers.question(ADDRESS_CHECK, ({ address, isHeld }) => look(address, isHeld));
  return async (wish, nodes) => {
    const answers = await asker.all(
      nodes,
      { kind: "address-check", address: wish.address, isHeld: wish.isHeld },
      ASK_MS,
    );
    const seen = nodes.flatMap(({ id, name }) => {
      const answer = answers.get(id);
      return answer === undefined ? [] : { name, ...answer };
    });
    const refusal = refusalOf(wish, seen);
    if (refusal !== null) throw refusal;
  };
}

async function look(address: string, isHeld: boolean): Promise<Sighting> {
  const [routes, device] = [await routesTo(address), await deviceOf(address)];
  if (isHeld) return { role: device === null ? "far" : "near", neighbour: null };
  if (hasAddress(address)) return { role: "own", neighbour: null };
  if (routes.some(({ gateway }) => gateway === address))
    return { role: "gateway", neighbour: null };
  if (device === null) return { role: "far", neighbour: null };
  if (routes.some(({ dst }) => isEndOf(dst, address))) return { role: "subnet", neighbour: null };
  return { role: "near", neighbour: await findNeighbour(address, device) };
}

/** The first and the last address of a subnet of IPv4 belong to no machine. */
function isEndOf(subnet: string, address: string): boolean {
  const number = ipv4Number(address);
  if (number === null || !subnet.includes("/")) return false;
  const { first, size } = blockOf(subnet);
  return number === first || number === first + size - 1;
}

function refusalOf(
  { address, isRouted }: AddressWish,
  seen: readonly (Sighting & { readonly name: string })[],
): OrchError | null {
  const refusal = (message: string, hint: string): OrchError =>
    new OrchError(fault("conflict", `${address} ${message}`, `Nothing was changed. ${hint}`));
  const choose = "Choose an address that no machine has, and that DHCP does not give out.";
  if (seen.length === 0)
    return refusal("cannot be checked, because no node answers", "Run `orch doctor`.");
  for (const { name, role, neighbour } of seen) {
    if (role === "own") return refusal(`is an address of the node ${name}`, choose);
    if (role === "gateway") return refusal(`is the gateway of the node ${name}`, choose);
    if (role === "subnet") return refusal("stands for a whole network", choose);
    if (neighbour !== null && !isRouted && !seen.some((each) => each.role === "own"))
      return refusal(`is in use: the machine with the MAC address ${neighbour} has it`, choose);
  }
  const isNear = seen.some(({ role }) => role === "near");
  if (isNear !== isRouted) return null;
  // With a hook every proxy has the address, so all would answer for it on their own network.
  return isRouted
    ? refusal(
        "is on the nodes' own network, where no hook can route it",
        "Use `--hook none` to have a proxy announce it, or `--address none` for the hook alone.",
      )
    : refusal(
        "is not on the network of any node",
        "Choose a free address of that network, or `--address none`. A provider's address needs --hook.",
      );
}
