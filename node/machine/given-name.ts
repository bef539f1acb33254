import { createInterface } from "node:readline";
import type { EventView, LocalView, NodeView } from "../core/views/types.ts";
import { askNode, request } from "./readiness.ts";

/** Tells the person who has joined a node what became of the name that it asked for. */

const ASK_MS = 3_000;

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
  const isNumbered = name.startsWith(asked) && /^-\d+$/.test(name.slice(asked.length));
  if (!isNumbered) return null;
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
