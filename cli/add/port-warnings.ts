import type { NodeView } from "../../contract/nodes.ts";
import type { OpenPortView } from "../../contract/overlay.ts";

/** Names the ports that a node does not offer, for its firewall or another program. */
export function portWarnings(
  all: readonly OpenPortView[],
  nodes: readonly Pick<NodeView, "name" | "overlay">[],
): readonly string[] {
  // Only a service is named by two words with a dot. The doctor names the nodes' own ports.
  const published = all.filter(({ owner }) => /^\S+\.\S+$/.test(owner));
  const open = new Set(
    published.flatMap(({ ports, access }) => (["open", "passes"].includes(access) ? ports : [])),
  );
  const closed = published.flatMap(({ node, ports, owner, access, command }) => {
    if (access !== "closed" && !(access === "limited" && open.has(ports))) return [];
    const whom = access === "limited" ? " to strangers" : "";
    return `Warning: The firewall of ${node} closes port ${ports} of ${owner}${whom}. To open it, run \`${command}\` there as root.`;
  });
  const taken = nodes.flatMap(({ name, overlay }) =>
    (overlay?.status === "on" ? (overlay.conflicts ?? []) : []).map(
      ({ port, job, program }) =>
        `Warning: ${name} does not answer port ${port} of ${job}, because ${program} listens on it. Stop that program and repeat \`orch run\`, or publish another port.`,
    ),
  );
  const ofIngress = all
    .filter(({ access }) => access === "taken")
    .map(
      ({ node, ports }) =>
        `Warning: The ingress does not answer port ${ports} on ${node}, because another program has it. \`orch network ports\` names it. Stop it, and run \`orch ingress enable\`.`,
    );
  return [...closed, ...taken, ...ofIngress];
}
