import type { LocalView } from "../../../contract/local.ts";
import { shellLine } from "../../../lib/shell.ts";
import { askNode } from "../../machine/readiness.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { parseToken } from "../../network/libp2p/token.ts";

const ASK_MS = 3_000;

/** Names the command that gives a new worker the labels that it has asked for, if there are any. */
export async function labelNotice(
  token: string,
  { labels, datacenter, explicit, dataDir, name }: NodeSettings,
): Promise<string | null> {
  const words = Object.entries(labels).map((pair) => pair.join("="));
  if ("datacenter" in explicit) words.push("--datacenter", datacenter);
  if (words.length === 0 || !("joinKey" in parseToken(token))) return null;
  // Another node may have had the name first.
  const node = (await askNode<LocalView>(dataDir, "/readyz", ASK_MS))?.id ?? name;
  const command = shellLine(["orch", "node", "label", node, ...words]);
  return `Warning: A worker's own --label and --datacenter do not count. To set them, run \`${command}\` on a full member`;
}
