import { overlayTroubles } from "../../conditions/machines.ts";
import type { NodeView } from "../../contract/nodes.ts";

const MAX_WARNINGS = 5;

/** The lines under `orch node ls`. */
export function overlayWarnings(nodes: readonly NodeView[]): readonly string[] {
  const lines = overlayTroubles(nodes);
  if (lines.length <= MAX_WARNINGS) return lines;
  return [
    ...lines.slice(0, MAX_WARNINGS),
    `--json shows all ${lines.length} nodes with such problems.`,
  ];
}
