import { readFile } from "node:fs/promises";
import { z } from "zod";
import { run } from "./command.ts";

/*
 * Each container has an interface on the node's bridge. Its alias has the addresses that the
 * container may use, so the next process of the node need not ask the engine for them.
 */

export interface Link {
  readonly index: number;
  readonly name: string;
  /** Null until the node has found the link's container. */
  readonly owner: LinkOwner | null;
}

export interface LinkOwner {
  readonly address: string;
  readonly mac: string;
}

const linksSchema = z.array(
  z.object({ ifindex: z.int(), ifname: z.string(), ifalias: z.string().default("") }),
);

export async function hasDevice(name: string): Promise<boolean> {
  return (await readFile("/proc/self/net/dev", "utf8")).includes(`${name}:`);
}

/** Empty if the bridge does not exist. */
export async function readLinks(bridge: string): Promise<readonly Link[]> {
  if (!(await hasDevice(bridge))) return [];
  const json = await run("ip", ["-json", "link", "show", "master", bridge]);
  return linksSchema.parse(JSON.parse(json)).map(({ ifindex, ifname, ifalias }) => {
    const [, address, mac] = /^([\d.]+),([0-9a-f:]{17})$/.exec(ifalias) ?? [];
    const owner = address === undefined || mac === undefined ? null : { address, mac };
    return { index: ifindex, name: ifname, owner };
  });
}

/**
 * Finds the link of the container that has the network namespace `namespace`, and notes its owner.
 * Returns false if it is not among `links`.
 */
export async function claimLink(
  links: readonly Link[],
  namespace: string,
  { address, mac }: LinkOwner,
): Promise<boolean> {
  const json = await run("nsenter", [
    `--net=${namespace}`,
    "ip",
    "-json",
    "link",
    "show",
    "type",
    "veth",
  ]);
  const ends = z.array(z.object({ link_index: z.int().optional() })).parse(JSON.parse(json));
  const link = links.find(({ index }) => ends.some((end) => end.link_index === index));
  if (link === undefined) return false;
  // With hairpin, a task can reach itself through the address of its service.
  const settings = ["alias", `${address},${mac}`, "type", "bridge_slave", "hairpin", "on"];
  await run("ip", ["link", "set", "dev", link.name, ...settings]);
  return true;
}

/**
 * Fixes the link to which the bridge sends the frames for each owner. Otherwise the bridge believes
 * the sender of any frame, and it reads those of LLDP before nftables can drop them.
 */
export async function pinMacs(links: readonly Link[]): Promise<void> {
  const lines = links.flatMap(({ name, owner }) =>
    owner === null ? [] : `fdb replace ${owner.mac} dev ${name} master static sticky\n`,
  );
  // With -force, a link that has just gone does not keep the others from their turn.
  if (lines.length > 0) await run("bridge", ["-force", "-batch", "-"], lines.join(""));
}
