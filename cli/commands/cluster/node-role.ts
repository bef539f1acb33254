import type { WriteView } from "../../../contract/common.ts";
import type { NodeView } from "../../../contract/nodes.ts";
import { pollUntil } from "../../../io/waits.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { pathOf } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { knownSecretsNotes } from "../../output/known-secrets.ts";
import { note, print, printJson } from "../../output/output.ts";

const WAIT_MS = 120_000;
const POLL_MS = 250;

/** `orch node promote NODE` */
export async function nodePromote(context: CommandContext, wanted: string): Promise<void> {
  const { client } = context;
  const { id, name } = await client.get<NodeView>(pathOf("nodes", wanted));
  await client.write("POST", pathOf("nodes", id, "/role"), { role: "member" });
  const node = await client.get<NodeView>(pathOf("nodes", id));
  show(context, node, [`Node ${name} is a full member. It may read every secret.`]);
}

/** `orch node demote NODE` */
export async function nodeDemote(context: CommandContext, wanted: string): Promise<void> {
  const { client, timeoutMs } = context;
  let node = await client.get<NodeView>(pathOf("nodes", wanted));
  const path = pathOf("nodes", node.id, "/role");
  const written = await client.write<WriteView>("POST", path, { role: "worker" });
  const hasEnded = async (): Promise<boolean> => {
    node = await client.get<NodeView>(pathOf("nodes", node.id));
    return node.worker !== "demoting";
  };
  await pollUntil(hasEnded, timeoutMs ?? WAIT_MS, POLL_MS);
  if (node.worker !== "confined") {
    const message = `Node ${node.name} is not a worker yet`;
    const hint = "`orch cluster status` shows whether enough voters are up to take over its log.";
    throw new OrchError(fault("unknown", message, hint, { node: node.id }));
  }
  const lines = [...knownSecretsNotes(node.name, written), `Node ${node.name} is a worker.`];
  show(context, { ...node, ...(written.knew && { knew: written.knew }) }, lines);
}

function show({ json, quiet }: CommandContext, node: NodeView, lines: readonly string[]): void {
  if (json) printJson(node);
  else if (quiet) print(node.id);
  else for (const line of lines) note(line);
}
