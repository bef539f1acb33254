import { fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import type { NodeId } from "../../ids.ts";
import { edited } from "../../tasks/maintenance.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { nodeOfVolume } from "../../indexes.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { predates } from "../../replay-rules.ts";

/**
 * Returns the name of a node whose settings have the name `wanted`. It keeps the name of its `old`
 * record until its settings change. A number is added to a name that another node has.
 */
export function naming(
  tables: Tables,
  node: NodeId,
  old: NodeRecord | undefined,
  wanted: string,
): Pick<NodeRecord, "name" | "declaredName"> {
  const remembers = !predates(tables.cluster.featureLevel, "declared-names");
  if (remembers && old !== undefined && (old.declaredName ?? old.name) === wanted) {
    const { name, declaredName } = old;
    return declaredName === undefined ? { name } : { name, declaredName };
  }
  let name = wanted;
  for (let n = 2; (tables.nodeNamed(name)?.id ?? node) !== node; n++) name = `${wanted}-${n}`;
  return remembers && name !== wanted ? { name, declaredName: wanted } : { name };
}

/** Gives a node another name. Refused if constraints or commands could mean another node by it. */
export function rename(
  tables: Tables,
  old: NodeRecord,
  { name }: CommandOf<"node-rename">,
  change: Change,
): Outcome {
  if (old.name === name) return UNCHANGED;
  const holder = [...tables.nodes.rows.values()].find(
    (other) =>
      other.id !== old.id && (other.id === name || other.name.toLowerCase() === name.toLowerCase()),
  );
  if (holder !== undefined) {
    const message = `The name ${name} is taken by the node ${holder.name}, which is ${holder.liveness}`;
    const hint = `Choose another name, or rename that node first. If its machine is gone for good, run \`orch node rm ${holder.name}\`.`;
    return refused(fault("conflict", message, hint, { node: holder.id }));
  }
  const { declaredName = old.name, ...rest } = old;
  const node = declaredName === name ? { ...rest, name } : { ...rest, name, declaredName };
  tables.putNode(edited(node, change), change, `${old.name} was renamed to ${name}`);
  // A restore tells machines with the same engine id apart by the name in these records.
  for (const record of tables.volumes.rows.where(nodeOfVolume, old.id))
    tables.putVolume({ ...record, nodeName: name, modifiedIndex: change.index }, change, null);
  return CHANGED;
}
