import { listInWords } from "../../lib/words.ts";
import type { NodeView } from "../../contract/nodes.ts";

const MAX_WARNINGS = 5;

/** What is wrong with the overlay of each node. Nodes that all use one engine need none. */
export function overlayTroubles(nodes: readonly NodeView[]): readonly string[] {
  const engines = new Set(nodes.flatMap(({ engineId }) => engineId ?? []));
  const isNeeded = engines.size > 1 || nodes.some(({ overlay }) => overlay?.status === "on");
  return nodes.flatMap(({ name, status, overlay }) => {
    if (!isNeeded || status === "down" || overlay === null) return [];
    if (overlay.status === "off")
      return `${name} has no overlay, because ${overlay.reason}. ${overlay.hint}`.trim();
    if (overlay.unreachable.length === 0) return [];
    return `The tunnel of ${name} has no direct path to ${listInWords(overlay.unreachable)}. A firewall or NAT may drop UDP port ${overlay.port}.`;
  });
}

/** The lines under `orch node ls`. */
export function overlayWarnings(nodes: readonly NodeView[]): readonly string[] {
  const lines = overlayTroubles(nodes);
  if (lines.length <= MAX_WARNINGS) return lines;
  return [
    ...lines.slice(0, MAX_WARNINGS),
    `--json shows all ${lines.length} nodes with such problems.`,
  ];
}
