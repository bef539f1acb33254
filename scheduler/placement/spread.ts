import { attributeReader } from "../../state/services/constraint.ts";
import type { NodeDraft } from "./node-draft.ts";

/** The nodes with the same values for a spread preference, and for all preferences before it. */
export interface SpreadGroup {
  /** The positions of the group's first and last node. All nodes between them belong to it. */
  readonly first: number;
  readonly last: number;
  /** How many tasks of the service stay on these nodes. */
  replicas: number;
}

/** Nodes in an order in which each spread group is in one piece. */
export interface SpreadOrder {
  readonly drafts: readonly NodeDraft[];
  /** For each preference, the group at each position. */
  readonly levels: readonly (readonly SpreadGroup[])[];
}

/** Groups nodes by attributes. As in Docker Swarm, the nodes without one form a group, too. */
export function spreadOrder(
  drafts: readonly NodeDraft[],
  attributes: readonly string[],
): SpreadOrder {
  let parts = [drafts];
  const levels = attributes.map((attribute) => {
    const read = attributeReader(attribute);
    const valueOf = ({ record }: NodeDraft): string => read(record)?.toLowerCase() ?? "";
    parts = parts.flatMap((part) => [...Map.groupBy(part, valueOf).values()]);
    const groups: SpreadGroup[] = [];
    for (const { length } of parts) {
      const group = { first: groups.length, last: groups.length + length - 1, replicas: 0 };
      while (groups.length <= group.last) groups.push(group);
    }
    return groups;
  });
  return { drafts: levels.length === 0 ? drafts : parts.flat(), levels };
}
