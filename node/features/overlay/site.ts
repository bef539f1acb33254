import { createHash } from "node:crypto";
import type { NodeId } from "../../../state/ids.ts";

/** Where one node's part of the overlay is. If any of it changes, that part is built anew. */
export interface Site {
  readonly node: NodeId;
  /** Eight hexadecimal digits. They are in the name of everything that the node creates. */
  readonly tag: string;
  /** A folder in the node's data folder. */
  readonly folder: string;
  readonly range: string;
  readonly subnet: string;
  /** The address on which published ports answer. Null means all addresses of the machine. */
  readonly publish: string | null;
}

export function tagOf(node: NodeId): string {
  return createHash("sha256").update(node).digest("hex").slice(0, 8);
}

/** The names in the kernel and the engine. The name of an interface has at most 15 characters. */
export function kernelNames(
  tag: string,
): Readonly<Record<"bridge" | "tunnel" | "ingress" | "table" | "network", string>> {
  return {
    bridge: `orchb-${tag}`,
    tunnel: `orchw-${tag}`,
    ingress: `orchx-${tag}`,
    // Docker before version 28 takes the default gateway from the network whose name sorts first.
    network: `0-orch-${tag}`,
    table: `orch_${tag}`,
  };
}

/**
 * The port of the name server at the node's address. The firewall leads port 53 there, because
 * another program or a service may have that port on all addresses.
 */
export const NAME_SERVER_PORT = 7353;

/** The kernel answers this TCP port of a node's address with a reset, even if orch has ended. */
export const PROBE_PORT = 7354;

/** The port of the node's address at which a proxy gets its configuration. */
export const PROVIDER_PORT = 7355;
