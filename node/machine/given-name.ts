import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import type { EventView } from "../../contract/cluster.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { askNode, request } from "./readiness.ts";

/** Tells the person who has started a node what became of the name that it asked for. */

const ASK_MS = 3_000;
/** A node is ready a moment before the cluster has recorded its new name. */
const RENAME = { looks: 10, pauseMs: 200 };

/** Asks the node, which must be ready. Null if there is nothing to say, or the node cannot tell. */
export async function nameNotice(dataDir: string, asked: string): Promise<string | null> {
  const local = await askNode<LocalView>(dataDir, "/readyz", ASK_MS);
  if (local?.id === undefined) return null;
  const [view, hasReplaced] = await Promise.all([
    askNode<NodeView>(dataDir, `/v1/nodes/${local.id}`, ASK_MS),
    hasReplacedNode(dataDir, local.id).catch(() => false),
  ]);
  const name = view?.name ?? local.name ?? asked;
  if (hasReplaced)
    return `This machine was the node ${name} before. The new node takes its place, with its name and labels`;
  return isNumbered(name, asked) ? numberedNotice(name, asked) : null;
}

/** Like `nameNotice`, for a member that was started again with `--name`. */
export async function newNameNotice(dataDir: string, asked: string): Promise<string | null> {
  const local = await askNode<LocalView>(dataDir, "/readyz", ASK_MS);
  if (local?.id === undefined) return null;
  for (let look = 0; look < RENAME.looks; look++) {
    const holder = await askNode<NodeView>(dataDir, `/v1/nodes/${asked}`, ASK_MS);
    if (holder?.name !== asked || holder.id === local.id) return null;
    const { name = "" } = (await askNode<NodeView>(dataDir, `/v1/nodes/${local.id}`, ASK_MS)) ?? {};
    if (isNumbered(name, asked)) return numberedNotice(name, asked);
    await delay(RENAME.pauseMs);
  }
  return null;
}

function isNumbered(name: string, asked: string): boolean {
  return name.startsWith(asked) && /^-\d+$/.test(name.slice(asked.length));
}

function numberedNotice(name: string, asked: string): string {
  return `This node is named ${name}, because another node has the name ${asked}. To change that, run \`orch node rename ${name} NEW_NAME\`. If ${asked} is gone for good, \`orch node rm ${asked}\` frees its name`;
}

/** Whether the log entry that admitted the node has also removed another one. */
async function hasReplacedNode(dataDir: string, id: string): Promise<boolean> {
  const response = await request(dataDir, "/v1/events?since=5m", ASK_MS);
  let otherIndex = -1;
  try {
    for await (const line of createInterface(response)) {
      if (!line.startsWith("data: ")) continue;
      const { type, node, index }: EventView = JSON.parse(line.slice("data: ".length));
      if (type !== "node") continue;
      if (node === id) return index === otherIndex;
      otherIndex = index;
    }
    return false;
  } finally {
    response.destroy();
  }
}
