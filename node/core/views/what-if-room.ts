import { command, labelFor, newMachine } from "../../../conditions/what-if.ts";
import type { Prevention } from "../../../contract/what-if.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { BusyNodes } from "../../../scheduler/busy-nodes.ts";
import { NO_FAILED_NODES } from "../../../scheduler/failed-nodes.ts";
import { NodePool } from "../../../scheduler/placement/node-pool.ts";
import { Placer } from "../../../scheduler/placement/place.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { dataGroups } from "../../../state/data/groups.ts";
import type { NodeId } from "../../../state/ids.ts";
import { nameOfVolume } from "../../../state/indexes.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { isStep } from "../../../state/jobs/steps.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { cannotOverlap } from "../../../state/schemas/kind-rules.ts";
import { attributeOf, constraintText, holds } from "../../../state/services/constraint.ts";
import { isGlobal } from "../../../state/services/slots.ts";
import type { Constraint, ServiceSpec } from "../../../state/spec.ts";
import { anonymousName } from "../../../state/tasks/volume.ts";
import { rebalanceView } from "./maintenance.ts";

/** Each try ranks all nodes. */
const MAX_LABEL_TRIES = 3;
/** No second machine can have the same value. */
const OF_ONE_MACHINE: ReadonlySet<string> = new Set(["node.id", "node.name", "node.ip"]);

/**
 * Finds what would give a service a place on another node. It tries each change on the scheduler's
 * own placer. A try keeps its room, so the changes also work if the user makes all of them.
 */
export class RoomAdvice {
  readonly twin: Prevention = newMachine("Add a machine with the same size and labels");
  readonly #before: ClusterState;
  readonly #after: ClusterState;
  readonly #dead: NodeRecord;
  readonly #busy: BusyNodes;
  readonly #now: Millis;
  readonly #placers = new Map<ClusterState, Placer>();

  constructor(
    before: ClusterState,
    after: ClusterState,
    dead: NodeRecord,
    busy: BusyNodes,
    now: Millis,
  ) {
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
    if (!mayRunTwice(state, job, service)) return null;
    const replicas = service.replicas + 1;
    const [node] = this.#place(state, job, { ...service, replicas }, [replicas]) ?? [];
    if (node === undefined) return null;
    const purpose = "Add a replica, if the program can run twice";
    if (node !== this.#dead.id)
      return edit(purpose, job, service, `deploy: {replicas: ${replicas}}`);
    const maxPerNode = service.replicas;
    const line = `deploy: {replicas: ${replicas}, placement: {max_replicas_per_node: ${maxPerNode}}}`;
    const places = this.#place(state, job, { ...service, replicas, maxPerNode }, [replicas]);
    return places && edit(purpose, job, service, line);
  }

  /** For slots that fit on no node after the loss. */
  forRoom(job: Job, service: ServiceSpec, slots: readonly number[]): Prevention | null {
    const { constraints, maxPerNode } = service;
    if (isGlobal(service)) return constraints.some(isPin) ? null : this.twin;
    const place = (changes: Partial<ServiceSpec>): readonly NodeId[] | null =>
      this.#place(this.#after, job, { ...service, ...changes }, slots);
    const others = [...this.#after.nodes.values()].filter(({ liveness }) => liveness === "ready");
    if (constraints.some(isPin)) {
      const rest = constraints.filter((each) => !isPin(each));
      const list = rest.map((each) => JSON.stringify(constraintText(each))).join(", ");
      const line = `deploy: {placement: {constraints: [${list}]}}`;
      const purpose = "Let it run on other nodes";
      return place({ constraints: rest }) && edit(purpose, job, service, line);
    }
    const asked = constraints.filter((each) => labelFor(each) !== null);
    const rest = constraints.filter((each) => !asked.includes(each));
    // A label that has another value must stay.
    const unlabelled = others.filter(
      (node) =>
        asked.some((each) => lacks(node, each)) &&
        asked.every((each) => lacks(node, each) || holds(each, node)),
    );
    for (const node of unlabelled.slice(0, MAX_LABEL_TRIES)) {
      const pin = { attribute: "node.id", operator: "==", value: node.id } as const;
      if (place({ constraints: [...rest, pin] }) === null) continue;
      const labels = asked.flatMap((each) => (lacks(node, each) && labelFor(each)) || []);
      return command(
        `If ${node.name} suits it, label that node`,
        "node",
        "label",
        node.name,
        ...labels,
      );
    }
    if (maxPerNode === undefined || place({ maxPerNode: maxPerNode + 1 }) === null)
      return this.twin;
    const line = `deploy: {placement: {max_replicas_per_node: ${maxPerNode + 1}}}`;
    return edit("Allow more replicas on one node", job, service, line);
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
      if ("code" in place) return null;
      nodes.push(place.node);
    }
    return nodes;
  }
}

function lacks(node: NodeRecord, { attribute }: Constraint): boolean {
  return attributeOf(node, attribute) === null;
}

function isPin({ attribute, operator }: Constraint): boolean {
  return OF_ONE_MACHINE.has(attribute) && (operator === "==" || operator === "in");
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

function edit(purpose: string, job: Job, { name }: ServiceSpec, line: string): Prevention {
  const edits = [{ job: job.name, kind: "service", name, target: null, line }] as const;
  return { purpose, edits, arguments: null };
}
