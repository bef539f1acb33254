import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { z } from "zod";
import type { Bridges } from "../../../runtime/docker/bridges.ts";
import { endAgent } from "./agent/client.ts";
import { run } from "./command.ts";
import { removeFirewall } from "./firewall/firewall.ts";
import { kernelNames } from "./site.ts";
import { removeDevice } from "./tunnel/device.ts";

/*
 * A node's interfaces and rules outlive its process, and even its data folder. So its tunnel and
 * its bridge are marked with its folder, whose name is the node's tag.
 */

const linksSchema = z.array(z.object({ ifname: z.string(), ifalias: z.string().default("") }));
const MAX_ALIAS_BYTES = 255;

export async function markTunnel(folder: string): Promise<void> {
  if (Buffer.byteLength(folder) > MAX_ALIAS_BYTES) return;
  await run("ip", ["link", "set", "dev", kernelNames(basename(folder)).tunnel, "alias", folder]);
}

/** Removes what the node with this folder has put into the kernel and the engine. */
export async function dismantle(folder: string, bridges: Bridges | null): Promise<void> {
  const tag = basename(folder);
  await endAgent(folder);
  await removeFirewall(tag);
  await removeDevice(tag);
  await bridges?.remove(kernelNames(tag).network);
}

/**
 * Dismantles the nodes whose folder was deleted, and the earlier nodes of the same data folder.
 * Returns their folders. `own` is the folder of this node.
 */
export async function removeLeftovers(
  own: string,
  bridges: Bridges | null,
): Promise<readonly string[]> {
  const links = linksSchema.parse(JSON.parse(await run("ip", ["-json", "link", "show"])));
  const ofTunnels = links
    .filter(({ ifname, ifalias }) => ifname === kernelNames(basename(ifalias)).tunnel)
    .map(({ ifalias }) => ifalias);
  const ofBridges = (await bridges?.folders().catch(() => [])) ?? [];
  // The label of a bridge cannot change, so it is stale if the data folder was moved.
  const byTag = new Map([...ofBridges, ...ofTunnels].map((folder) => [basename(folder), folder]));
  const left = [...byTag]
    .filter(([tag]) => /^[0-9a-f]{8}$/.test(tag) && tag !== basename(own))
    .map(([, folder]) => folder)
    .filter((folder) => !existsSync(folder) || dirname(folder) === dirname(own));
  for (const folder of left) {
    await dismantle(folder, bridges);
    await rm(folder, { recursive: true, force: true });
  }
  return left;
}
