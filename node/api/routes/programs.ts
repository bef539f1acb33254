import { nodeSchema } from "../../../contract/nodes.ts";
import { PROGRAM_ROUTES } from "../../../contract/programs.ts";
import type { Program } from "../../../lib/programs.ts";
import { type Cluster, handlersOf, type HttpResult, json } from "../call.ts";

export const PROGRAM_HANDLERS = handlersOf(PROGRAM_ROUTES, {
  getNodeProgram: ({ cluster, params }) => ask(cluster, params, false),
  installNodeProgram: ({ cluster, params }) => ask(cluster, params, true),
});

async function ask(
  cluster: Cluster,
  { id, program }: { readonly id: string; readonly program: Program },
  install: boolean,
): Promise<HttpResult> {
  const { body, headers } = await cluster.read({ kind: "node", node: id });
  const node = nodeSchema.parse(body);
  const view = await cluster.inspector.askProgram(node, { program, install }, cluster.left());
  return json(view, headers);
}
