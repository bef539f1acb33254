import { pickSpread } from "../../lib/failure-domains.ts";
import { sum } from "../../lib/collections.ts";
import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { type Dataset, datasetOf } from "../../state/data/dataset.ts";
import { copiesOf, nodeOfKept } from "../../state/data/kept.ts";
import { isOpen, operationsOn } from "../../state/data/records.ts";
import { DROP_MS, dropsSince, replicaOn } from "../../state/data/verdict.ts";
import { isEmptying, type NodeRecord } from "../../state/nodes/node-record.ts";
import { isBatch } from "../../state/services/slots.ts";
import { nodeOfVolume } from "../../state/indexes.ts";
import type { Exclusion } from "../../state/tasks/reason.ts";
import { isLive } from "../../state/tasks/task.ts";
import { engineKey, type VolumeRecord } from "../../state/tasks/volume.ts";
import { exclusionOf, isEligible } from "../placement/filter.ts";
import type { NodeDraft } from "../placement/node-draft.ts";
import { loneDraft } from "../placement/node-pool.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Resources } from "../../state/spec.ts";
import { isWorker } from "../../state/nodes/role.ts";
import { isAvoided, isDegraded } from "../../state/nodes/degradation.ts";
import { setOf } from "../../state/data/mirror-sets.ts";

/* Chooses the nodes to which data goes. */

/** Returns the nodes that could take data of this record now. They are other machines. */
export function otherMachines(
  state: ClusterState,
  record: Pick<VolumeRecord, "node">,
): readonly NodeRecord[] {
  const owner = state.nodes.get(record.node);
  return [...state.nodes.values()].filter((node) => {
    if (node === owner || node.liveness !== "ready" || !node.mayWork || isEmptying(node))
      return false;
    if (owner === undefined || owner.engineId === null) return true;
    return (
      node.engineId !== null && node.engineLostAtMs === null && engineKey(node) !== engineKey(owner)
    );
  });
}

/** Whether the services could start on the node with a copy of the data. */
export function suits(
  state: ClusterState,
  { services, records }: Dataset,
  node: NodeRecord,
): boolean {
  return (
    services.every(({ service }) => isEligible(node, service)) &&
    replicaOn(state, records, node.id) === null
  );
}

/** Whether a worker could get tasks that use the data. */
function servesOnWorker(state: ClusterState, dataset: Dataset, node: NodeRecord): boolean {
  return dataset.services.length > 0 && suits(state, dataset, node);
}

/**
 * Whether the node may hold a copy. A worker may only if no full member could run the services,
 * because no other copy could then be recovered.
 */
export function mayHoldCopy(state: ClusterState, dataset: Dataset, node: NodeRecord): boolean {
  if (!isWorker(node)) return true;
  const couldRun = (other: NodeRecord): boolean =>
    !isWorker(other) && dataset.services.every(({ service }) => isEligible(other, service));
  return servesOnWorker(state, dataset, node) && !state.nodes.values().some(couldRun);
}

/** Returns the nodes that could take a copy of this record now. */
export function copyMachines(
  state: ClusterState,
  record: VolumeRecord,
  dataset: Dataset = datasetOf(state, record),
): readonly NodeRecord[] {
  return otherMachines(state, record).filter((node) => mayHoldCopy(state, dataset, node));
}

/**
 * Returns the full member that uploads a worker's data to a backup target. It keeps the data only
 * meanwhile, so it may be drained. A holder of a copy needs only the latest changes.
 */
export function chooseUploader(state: ClusterState, record: VolumeRecord): NodeRecord | undefined {
  const needsEngine = typeof state.nodes.get(record.node)?.engineId === "string";
  const holders = new Set(copiesOf(state, record).map(({ node }) => node));
  const last = operationsOn(state, [record]).findLast(
    (each) => each.request.kind === "backup" && !isOpen(each),
  );
  const rank = ({ id, diskPressure }: NodeRecord): number =>
    diskPressure !== null || (last?.phase === "failed" && last.targets.includes(id))
      ? 2
      : Number(!holders.has(id));
  return [...state.nodes.values()]
    .filter((node) => !isWorker(node) && node.liveness === "ready" && node.mayWork && !node.leaving)
    .filter((node) => !needsEngine || (node.engineId !== null && node.engineLostAtMs === null))
    .toSorted((a, b) => Number(isAvoided(a)) - Number(isAvoided(b)) || rank(a) - rank(b))[0];
}

/**
 * Returns up to `count` nodes for copies, spread over failure domains. A node that lacks room for
 * the services, could never run them, or whose last copy has failed, is used only if no
 * better one is left.
 */
export function chooseHolders(
  state: ClusterState,
  record: VolumeRecord,
  dataset: Dataset,
  count: number,
  now: Millis,
): readonly NodeRecord[] {
  const last = operationsOn(state, [record]).findLast(
    (each) => each.request.kind === "copy" && !isOpen(each),
  );
  const holders = new Set(copiesOf(state, record).map(({ node }) => node));
  const nodes = copyMachines(state, record, dataset).filter(
    ({ id }) => (dropsSince(state, { volumes: dataset.records }, id) ?? now) + DROP_MS > now,
  );
  const hasFailed = ({ id, diskPressure }: NodeRecord): boolean =>
    diskPressure !== null ||
    last?.results.some(({ node, failure }) => node === id && failure) === true;
  const tiers = Map.groupBy(nodes, (node) => {
    // A degraded node keeps its copies, because a new one would cost a whole transfer.
    if (hasFailed(node) || (isAvoided(node) && !holders.has(node.id))) return "failed";
    // A copy on the mirror's node would be lost together with the mirror.
    if (!suits(state, dataset, node) || node.id === setOf(state, record)?.mirror?.node)
      return "unsuited";
    return hasRoom(state, dataset, node.id) ? "free" : "full";
  });
  const rated = (node: NodeRecord): Rated => {
    const load = holders.has(node.id) ? -1 : state.keptData.where(nodeOfKept, node.id).length;
    return { node, datacenter: node.datacenter, zone: node.labels["zone"] ?? "", load };
  };
  const owner = state.nodes.inOrder(new Set([record.node])).map(rated);
  const chosen: Rated[] = [];
  for (const tier of ["free", "full", "unsuited", "failed"] as const) {
    const pool = (tiers.get(tier) ?? []).map(rated);
    chosen.push(
      ...pickSpread(pool, [...owner, ...chosen], count - chosen.length, (a, b) => a.load - b.load),
    );
  }
  return chosen.map(({ node }) => node);
}

interface Rated {
  readonly node: NodeRecord;
  readonly datacenter: string;
  readonly zone: string;
  readonly load: number;
}

/** Returns the nodes that could become the owner, the best first. */
export function ownersInOrder(state: ClusterState, record: VolumeRecord): readonly NodeRecord[] {
  const holders = new Set(copiesOf(state, record).map(({ node }) => node));
  // A namesake has replaced the owner's machine, and a holder needs only the latest changes.
  const mirror = setOf(state, record)?.mirror?.node;
  const rank = ({ id, name }: NodeRecord): number =>
    name === record.nodeName || id === mirror
      ? -1
      : state.volumes.where(nodeOfVolume, id).length - Number(holders.has(id)) / 2;
  const dataset = datasetOf(state, record);
  return otherMachines(state, record)
    .filter((node) => !isWorker(node) || servesOnWorker(state, dataset, node))
    .filter(({ availability, diskPressure }) => availability === undefined && diskPressure === null)
    .toSorted((a, b) => Number(isDegraded(a)) - Number(isDegraded(b)) || rank(a) - rank(b));
}

function wantedServices({ services }: Dataset): Dataset["services"] {
  return services.filter(({ job, service }) => !job.stopped.includes(service.name));
}

/** Returns what the services of the dataset reserve together. */
export function reservationsOf(dataset: Dataset): Resources {
  const total = (key: keyof Resources): number =>
    sum(
      wantedServices(dataset).map(({ job, service }) => {
        const replicas = dataset.tasks.filter(
          (task) => isLive(task) && task.job === job.name && task.service === service.name,
        );
        return isBatch(service) ? 0 : service.reservations[key] * Math.max(1, replicas.length);
      }),
    );
  return { cpuMilli: total("cpuMilli"), memoryMib: total("memoryMib"), diskMib: total("diskMib") };
}

/** Whether the services of the dataset fit on the node beside its present tasks. */
export function hasRoom(state: ClusterState, dataset: Dataset, id: NodeId): boolean {
  const node = state.nodes.get(id);
  return node !== undefined && misfitOn(loneDraft(state, node), dataset) === null;
}

/** Returns a service of the dataset that could not run on the node beside the others, and why. */
export function misfitOn(
  draft: NodeDraft,
  dataset: Dataset,
): { readonly service: string; readonly exclusion: Exclusion } | null {
  const reservations = reservationsOf(dataset);
  for (const { job, service } of wantedServices(dataset)) {
    const exclusion = exclusionOf(draft, { ...service, reservations });
    if (exclusion !== null) return { service: `${job.name}.${service.name}`, exclusion };
  }
  return null;
}
