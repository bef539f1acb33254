import type { NodeView } from "../../contract/nodes.ts";
import type { OpenPortView } from "../../contract/overlay.ts";

/** Names the published ports that a node does not offer, for its firewall or another program. */
export function portWarnings(
  all: readonly OpenPortView[],
  nodes: readonly Pick<NodeView, "name" | "overlay">[],
): readonly string[] {
  // Only services have a dot in their name. The doctor names the nodes' own ports.
  const published = all.filter(({ owner }) => owner.includes("."));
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
  return [...closed, ...taken];
}
