import type { NodeView } from "../../contract/nodes.ts";
import { messageOf } from "../../lib/errors.ts";
import { changeContexts, contextNamed, putContext, readContexts } from "./contexts.ts";
import { parseHost } from "./endpoint.ts";

type Machine = Pick<NodeView, "name" | "addresses">;

/**
 * Takes the machine of a leaving node out of a context, and returns what to tell the user. An alias
 * of ssh, or an address that `others` have too, does not identify the machine.
 */
export function dropMachine(name: string, node: Machine, others: readonly Machine[]): string {
  try {
    const context = contextNamed(readContexts(), name);
    const hosts = context.hosts.filter(
      (host) => !leadsTo(host, node) || others.some((other) => leadsTo(host, other)),
    );
    if (hosts.length === 0)
      return `The context ${name} has no other machine. Run \`orch context add ${name} ADDRESS\`.`;
    if (hosts.length === context.hosts.length)
      return `If the context ${name} has this machine, run \`orch context rm ${name} ADDRESS\`.`;
    changeContexts((all) => putContext(all, { ...context, hosts }));
    return `The context ${name} no longer has ${node.name}.`;
  } catch (error) {
    // The node leaves even if the file is read-only.
    return `Warning: ${messageOf(error)}`;
  }
}

function leadsTo(address: string, { name, addresses }: Machine): boolean {
  const host = parseHost(address, null).ssh?.target.host;
  return host === name || addresses.some((each) => each.includes(`/${host}/`));
}
