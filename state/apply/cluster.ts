import { present } from "../../lib/assert.ts";
import { fault } from "../../lib/errors.ts";
import type { CommandOf } from "../command.ts";
import { OLDEST_SHARED_LEVEL } from "../feature-level.ts";
import { isCounted } from "../nodes/node-record.ts";
import { withoutDeadline } from "../tasks/maintenance.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../outcome.ts";
import type { Change, Tables } from "../tables/tables.ts";
import { markEarlierJobs } from "./jobs/earlier-defaults.ts";
import { removeNode } from "./nodes/nodes.ts";
import { noSuchNode } from "./missing-node.ts";
import { noteRecovery } from "./receivers.ts";
import { applyRole } from "./nodes/roles.ts";
import { forgetSealingKey, refuseNewKey } from "./access/keys.ts";
import { excludeWorkers } from "./jobs/workers.ts";
import { renewPathWatches } from "./data/lineage.ts";
import { listAbandoned } from "./data/anonymous-volumes.ts";
import { keepWorkingPorts } from "./overlay/kept-ports.ts";
import { renewEpochs } from "./data/mirror-sets.ts";

export function applyInit(
  tables: Tables,
  command: CommandOf<"cluster-init">,
  change: Change,
): Outcome {
  const { clusterId } = tables.cluster;
  if (clusterId !== "") {
    const message = `This cluster already exists, with the id ${clusterId}`;
    const hint = "Join it with `orch node join`.";
    return refused(fault("already-initialized", message, hint, { clusterId }));
  }
  tables.identify(command.clusterId, command.joinSecret, change, "the cluster was founded");
  if (command.overlayRange !== undefined) tables.cluster.overlayRange = command.overlayRange;
  tables.putFeatureLevel(command.featureLevel, change, null);
  return CHANGED;
}

/**
 * Lets the cluster continue under a new id, with `command.node` as its only member. Jobs, configs
 * and the records of tasks are kept.
 */
export function applyRecover(
  tables: Tables,
  command: CommandOf<"cluster-recover">,
  change: Change,
): Outcome {
  const { clusterId, joinSecret } = command;
  const node = tables.nodes.rows.get(command.node);
  if (node === undefined) return noSuchNode(command.node);
  const message = `the cluster was recovered from the data of ${node.name}`;
  tables.identify(clusterId, joinSecret, change, message);
  // The recovery has put a new member secret into the node's identity.
  delete tables.cluster.renewal;
  for (const other of tables.nodes.rows.values()) {
    if (other.id !== node.id) removeNode(tables, other, change);
  }
  if (node.leaving) {
    const staying = { ...withoutDeadline(node), leaving: false, modifiedIndex: change.index };
    tables.putNode(staying, change, `${node.name} is no longer leaving the cluster`);
  }
  if (node.role !== undefined)
    applyRole(tables, { kind: "node-role", node: node.id, role: "member" }, change);
  if (command.isKeyLost === true) forgetSealingKey(tables, change);
  renewEpochs(tables, change);
  noteRecovery(tables, change);
  return CHANGED;
}

export function applyJoinSecret(
  tables: Tables,
  { joinSecret }: CommandOf<"join-secret-put">,
  change: Change,
): Outcome {
  if (joinSecret === tables.cluster.joinSecret) return UNCHANGED;
  tables.identify(tables.cluster.clusterId, joinSecret, change, "the join token was replaced");
  return CHANGED;
}

export function applyMemberSecret(tables: Tables, change: Change): Outcome {
  const refusal = refuseNewKey(tables, "connection key");
  if (refusal !== null) return refused(refusal);
  tables.renewMemberSecret(present(change.memberSecret, "a renewal comes with a secret"), change);
  return CHANGED;
}

/**
 * Releases the mass-failure hold (see scheduler/mass-failure.ts). Nodes that are down now can no
 * longer cause a hold.
 */
export function applyHoldRelease(tables: Tables, change: Change): Outcome {
  const { holdReleasedIndex } = tables.cluster;
  const down = [...tables.nodes.rows.values()].filter(
    (node) => isCounted(node) && node.liveness === "down",
  );
  if (!down.some(({ livenessIndex }) => livenessIndex > holdReleasedIndex)) return UNCHANGED;
  const count = down.length === 1 ? "the 1 node that is" : `the ${down.length} nodes that are`;
  const message = `the mass-failure hold was released: the tasks of ${count} down will now be replaced`;
  tables.releaseHold(change, message);
  return CHANGED;
}

/**
 * Raises the feature level of the cluster. This is refused while a member supports only a lower
 * level, because that member could not read the log entries that follow. An upgrade with all nodes
 * stopped asks no member, because dead ones must not prevent it.
 */
export function applyFeatureLevel(
  tables: Tables,
  { level }: CommandOf<"feature-level">,
  change: Change,
): Outcome {
  if (level <= tables.cluster.featureLevel) return UNCHANGED;
  const older = [...tables.nodes.rows.values()].find((node) => node.featureLevel < level);
  const isFullStop = level >= 5 && tables.cluster.featureLevel < OLDEST_SHARED_LEVEL;
  if (older !== undefined && !isFullStop) {
    const { id, name, featureLevel } = older;
    const message = `The cluster cannot rise to feature level ${level}, because node ${name} only supports level ${featureLevel}`;
    const hint = `Upgrade orch on ${name}, or remove the node.`;
    const details = { node: id, nodeLevel: featureLevel, level };
    return refused(fault("too-old", message, hint, details));
  }
  tables.putFeatureLevel(level, change, `the cluster rose to feature level ${level}`);
  if (level >= 5) markEarlierJobs(tables);
  if (level >= 5) keepWorkingPorts(tables);
  if (level >= 5) excludeWorkers(tables);
  if (level >= 5) listAbandoned(tables, change);
  // With a snapshot from here on, no start has to replay entries by the rules of earlier levels.
  if (level >= 5) tables.cluster.purgedIndex = change.index;
  if (level >= 5) renewPathWatches(tables, change);
  return CHANGED;
}
