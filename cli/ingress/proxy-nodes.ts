import type { IngressSettings } from "../../state/ingress/routes.ts";

const LABEL = "node.labels.";

/**
 * Whether the settings choose a node with these labels. False for constraints that `--label` does
 * not write, because only the nodes can judge those.
 */
export function choosesLabels(
  { constraints }: Pick<IngressSettings, "constraints">,
  labels: Readonly<Record<string, string>> | null,
): boolean {
  return constraints.every(({ attribute, operator, value }) => {
    if (!attribute.startsWith(LABEL) || (operator !== "==" && operator !== "in")) return false;
    const has = labels?.[attribute.slice(LABEL.length)]?.toLowerCase();
    return (operator === "in" ? value.split(",") : [value]).some((it) => it.toLowerCase() === has);
  });
}
