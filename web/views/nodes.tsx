import type { VNode } from "preact";
import type { NodeView } from "../../contract/nodes.ts";
import { cores, memory } from "../format.ts";
import { Table } from "../parts/table.tsx";
import { Badge, NodeLink } from "../parts/text.tsx";
import type { ViewOf } from "./view.ts";

export function Nodes({ nodes }: ViewOf<"nodes">): VNode {
  return (
    <>
      <h1>Nodes</h1>
      <Table
        of="nodes"
        rows={nodes}
        keyOf={({ id }) => id}
        textOf={(node) =>
          [node.name, node.badge.text, roleOf(node), node.datacenter, ...labelsOf(node)].join(" ")
        }
        columns={{
          Node: ({ name }) => <NodeLink name={name} />,
          Status: ({ badge }) => <Badge {...badge} />,
          Role: roleOf,
          Tasks: ({ tasks }) => String(tasks ?? ""),
          CPU: (node) => shareOf(node.usage?.cpuMilli, node.resources?.cpuMilli, cores),
          Memory: (node) => shareOf(node.usage?.memoryMib, node.resources?.memoryMib, memory),
          Datacenter: ({ datacenter }) => datacenter,
          Version: ({ version }) => version,
        }}
      />
    </>
  );
}

export function roleOf({ manager, role, holdsLog }: NodeView): string {
  return manager ? "manager" : (role ?? (holdsLog ? "log holder" : "member"));
}

export function labelsOf({ labels }: NodeView): readonly string[] {
  return Object.entries(labels ?? {}).map(([key, value]) => `${key}=${value}`);
}

export function shareOf(
  part: number | undefined,
  whole: number | undefined,
  format: (value: number) => string,
): string {
  if (part === undefined) return "";
  // The whole leaves out what the node keeps free for itself, so the part may be larger.
  return whole
    ? `${Math.min(100, Math.round((100 * part) / whole))} % of ${format(whole)}`
    : format(part);
}
