import { command, newMachine } from "../../../../conditions/what-if.ts";
import type { Edit, Prevention } from "../../../../contract/what-if.ts";
import type { Millis } from "../../../../lib/millis.ts";
import type { BusyNodes } from "../../../../scheduler/busy-nodes.ts";
import { NO_FAILED_NODES } from "../../../../scheduler/failed-nodes.ts";
import { NodePool } from "../../../../scheduler/placement/node-pool.ts";
import { Placer } from "../../../../scheduler/placement/place.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { dataGroups } from "../../../../state/data/groups.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { nameOfVolume } from "../../../../state/indexes.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { isStep } from "../../../../state/jobs/steps.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { cannotOverlap } from "../../../../state/schemas/jobs/kind-rules.ts";
import { isGlobal } from "../../../../state/services/slots.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { anonymousName } from "../../../../state/tasks/volume.ts";
import { rebalanceView } from "./maintenance.ts";
import {
  isPin,
  missingLabels,
  serviceEdit,
  unpinEdit,
  unpinned,
  withoutLabels,
} from "./what-if-constraints.ts";
import type { SpareRoom } from "./what-if-spare.ts";

/** Each try ranks all nodes. */
const MAX_LABEL_TRIES = 3;

/**
 * Finds what would give a service a place on another node. It tries each change on the scheduler's
 * own placer. A try keeps its room, so the changes also work if the user makes all of them.
 */
export class RoomAdvice {
  readonly #before: ClusterState;
  readonly #after: ClusterState;
  readonly #dead: NodeRecord;
  readonly #busy: BusyNodes;
  readonly #now: Millis;
  readonly #spare: SpareRoom;
  readonly #placers = new Map<ClusterState, Placer>();

  constructor(
    before: ClusterState,
    after: ClusterState,
    dead: NodeRecord,
    busy: BusyNodes,
    now: Millis,
    spare: SpareRoom,
  ) {
    this.#spare = spare;
    this.#before = before;
    this.#after = after;
    this.#dead = dead;
    this.#busy = busy;
    this.#now = now;
  }

  /** For a service whose tasks all end at once, although they can be replaced. */
  forSecondNode(job: Job, service: ServiceSpec): Prevention | null {
    const state = this.#before;
    const isOwn = ({ slot }: { readonly slot: string }): boolean =>
      slot.startsWith(`${job.name}.${service.name}.`);
    if (service.replicas > 1 && rebalanceView(state, job.name, this.#now).moves.some(isOwn))
      return command("Spread the replicas", "rebalance", job.name);
    if (service.active !== undefined || !mayRunTwice(state, job, service)) return null;
    const replicas = service.replicas + 1;
    const [node] = this.#place(state, job, { ...service, replicas }, [replicas]) ?? [];
    if (node === undefined) return null;
    const purpose = "Add a replica, if the program can run twice";
    if (node !== this.#dead.id)
      return edit(purpose, serviceEdit(job, service, `deploy: {replicas: ${replicas}}`));
    const maxPerNode = service.replicas;
    const line = `deploy: {replicas: ${replicas}, placement: {max_replicas_per_node: ${maxPerNode}}}`;
    const places = this.#place(state, job, { ...service, replicas, maxPerNode }, [replicas]);
    return places && edit(purpose, serviceEdit(job, service, line));
  }

  /** For slots that fit on no node after the loss. */
  forRoom(job: Job, service: ServiceSpec, slots: readonly number[]): Prevention | null {
    const { constraints, maxPerNode } = service;
    const fits = (changed: ServiceSpec): boolean =>
      !isGlobal(service) && this.#place(this.#after, job, changed, slots) !== null;
    if (constraints.some(isPin))
      return fits(unpinned(service))
        ? edit("Let it run on other nodes", unpinEdit(job, service))
        : null;
    const unlabelled = [...this.#after.nodes.values()].flatMap((node) => {
      const labels = node.liveness === "ready" ? missingLabels(node, constraints) : null;
      return labels?.length ? { node, labels } : [];
    });
    const others = withoutLabels(service).constraints;
    for (const { node, labels } of unlabelled.slice(0, MAX_LABEL_TRIES)) {
      const pin = { attribute: "node.id", operator: "==", value: node.id } as const;
      if (fits({ ...service, constraints: [...others, pin] }))
        return command(`If ${node.name} suits it, label it`, "node", "label", node.name, ...labels);
    }
    if (maxPerNode === undefined || !fits({ ...service, maxPerNode: maxPerNode + 1 }))
      return twinMachine(this.#before);
    const line = `deploy: {placement: {max_replicas_per_node: ${maxPerNode + 1}}}`;
    return edit("Allow more replicas on one node", serviceEdit(job, service, line));
  }

  /** Returns the node of each slot. Null unless they all fit. */
  #place(
    state: ClusterState,
    job: Job,
    service: ServiceSpec,
    slots: readonly number[],
  ): readonly NodeId[] | null {
    const placer = this.#placers.get(state) ?? new Placer(state, new NodePool(state, this.#busy));
    this.#placers.set(state, placer);
    const tasks = state.slotsOfJob(job.name).get(service.name)?.values() ?? [];
    const own = placer.for(job, service, tasks);
    const nodes: NodeId[] = [];
    for (const slot of slots) {
      const place = own.next(slot, NO_FAILED_NODES, null, []);
      if ("code" in place || !this.#spare.takeForTask(place.node, service.reservations))
        return null;
      nodes.push(place.node);
    }
    return nodes;
  }
}

/** Tasks that wait already would take the room of a new machine first. */
export function twinMachine({ pendingTasks }: ClusterState): Prevention {
  return newMachine(
    pendingTasks.size === 0
      ? "Add a machine with the same size and labels"
      : "Add such machines until waiting tasks no longer take their room",
  );
}

/** Whether a further replica would be accepted, and would have no data of its own. */
function mayRunTwice(state: ClusterState, job: Job, service: ServiceSpec): boolean {
  const { name, type, networks = [] } = service;
  return (
    type === "service" &&
    !cannotOverlap(service) &&
    !isStep(job.spec, name) &&
    !dataGroups(job.spec).has(name) &&
    !state.volumes.hasAny(nameOfVolume, anonymousName(job.name, name)) &&
    networks.every(
      (each) => (each.ipv4Address ?? each.ipv6Address ?? each.macAddress) === undefined,
    )
  );
}

function edit(purpose: string, line: Edit): Prevention {
  return { purpose, edits: [line], arguments: null };
}
