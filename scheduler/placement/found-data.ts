import type { NodeRecord } from "../../state/nodes/node-record.ts";
import type { Reason } from "../../state/tasks/reason.ts";
import { engineKey } from "../../state/tasks/volume.ts";

/** A volume that exists without a record, for example because Docker Compose has made it. */
export interface FoundVolume {
  readonly volume: string;
  /** The nodes that have it. There is at least one. */
  readonly nodes: readonly NodeRecord[];
}

const NAMED_NODES = 5;

/**
 * Returns the nodes that have all the found volumes of a slot, or the reason why the task must
 * wait. `openSlots`: how many slots still need such data. If there are more copies than that, some
 * are old or empty, and only the user knows which. `isAllowed` is the user's choice.
 */
export function chooseFound(
  first: FoundVolume,
  others: readonly FoundVolume[],
  openSlots: number,
  isAllowed: (node: NodeRecord) => boolean,
): FoundVolume | Reason {
  let { volume, nodes } = first;
  for (const other of others) {
    const both = nodes.filter((node) => other.nodes.includes(node));
    if (both.length === 0) return apart({ volume, nodeName: nodes[0]?.name ?? "" }, other);
    if (both.length < nodes.length) ({ volume } = other);
    nodes = both;
  }
  const allowed = nodes.filter(isAllowed);
  if (new Set(allowed.map(engineKey)).size <= Math.max(1, openSlots))
    return { volume, nodes: allowed.length > 0 ? allowed : nodes };
  const nodeNames = allowed
    .map(({ name }) => name)
    .toSorted()
    .slice(0, NAMED_NODES);
  return { code: "data-ambiguous", volume, nodeNames };
}

/**
 * Returns the reason why a task must wait if its data and a found volume are on different nodes.
 */
export function apart(
  { volume, nodeName }: { readonly volume: string; readonly nodeName: string },
  other: FoundVolume,
): Reason {
  const otherNodeName = other.nodes[0]?.name ?? "";
  return { code: "data-apart", volume, nodeName, otherVolume: other.volume, otherNodeName };
}
