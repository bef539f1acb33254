import type { IngressView } from "../../contract/ingress.ts";
import { didYouMean } from "../../lib/suggest.ts";
import type { IngressSettings } from "../../state/ingress/routes.ts";
import { usageError } from "../errors.ts";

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

/** Returns the ids of the nodes that `--worker` names. Throws OrchError `usage`. */
export function workerIds({ proxies }: IngressView, words: readonly string[]): readonly string[] {
  const ids = words.flatMap((word) => {
    if (word === "none") return [];
    const found = proxies.find(({ node, name }) => word === node || word === name);
    if (found !== undefined) return found.node;
    const names = proxies.map(({ name }) => name);
    throw usageError(
      `--worker: there is no node "${word}"`,
      didYouMean(word, names, "orch node ls"),
    );
  });
  return [...new Set(ids)];
}
