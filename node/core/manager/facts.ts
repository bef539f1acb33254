import { same } from "../../../state/equal.ts";
import { isOwnName, type NodeFacts, type NodeRecord } from "../../../state/nodes/node-record.ts";

/** Whether the facts that a node reports equal those in its record. */
export function sameFacts(
  record: NodeFacts & Pick<NodeRecord, "declared" | "declaredName">,
  facts: NodeFacts,
): boolean {
  // A node whose engine does not answer does not know the engine's id and volumes.
  const engineId = facts.engineId ?? record.engineId;
  const volumes = facts.volumes ?? record.volumes;
  const projects = record.composeProjects ?? [];
  return (
    same(volumes, record.volumes) &&
    same(facts.composeProjects ?? projects, projects) &&
    same(facts.devices, record.devices) &&
    same(facts.oomKill, record.oomKill) &&
    same(facts.overlay, record.overlay) &&
    same(facts.firewall ?? record.firewall, record.firewall) &&
    same(facts.engineBindings ?? record.engineBindings, record.engineBindings) &&
    outline({ ...record, ...record.declared, name: "" }) ===
      outline({ ...facts, name: "", engineId }) &&
    isOwnName(record, facts.name)
  );
}

function outline(facts: NodeFacts): string {
  const labels = Object.entries(facts.labels).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return JSON.stringify([
    facts.addresses,
    facts.datacenter,
    labels,
    facts.os,
    facts.arch,
    facts.resources,
    facts.hardware,
    facts.gpuUse,
    facts.drivers,
    facts.engineId,
    facts.engineVersion,
    facts.diskPressure?.disk,
    facts.diskPressure?.lacks,
    facts.publishAddress,
    facts.portRange,
    facts.orchVersion,
    facts.featureLevel,
    facts.mayVote,
    facts.mayWork,
    facts.bootId,
    facts.isShuttingDown,
  ]);
}
