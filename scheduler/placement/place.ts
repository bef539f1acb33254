import { present } from "../../lib/assert.ts";
import { portKey } from "../../state/allocation.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Job } from "../../state/job.ts";
import type { NodeRecord } from "../../state/node-record.ts";
import { ingressPorts } from "../../state/overlay/membership.ts";
import type { Reason } from "../../state/reason.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task, TaskPort } from "../../state/task.ts";
import { isTerminal } from "../../state/task.ts";
import { type DataPlace, DataPlaces, type ServiceData } from "./data-places.ts";
import type { BusyNodes } from "../busy-nodes.ts";
import { type FailedNodes, NO_FAILED_NODES } from "../failed-nodes.ts";
import { exclusionOf, explainNoFit, fits } from "./filter.ts";
import { apart, chooseFound, type FoundVolume } from "./found-data.ts";
import { Heap } from "./heap.ts";
import { NodeDraft } from "./node-draft.ts";
import { spreadScore } from "./score.ts";
import { primariesOf } from "../../state/sidecar.ts";
import { Primaries } from "../sidecars.ts";

export interface Placement {
  readonly node: NodeId;
  readonly nodeName: string;
  readonly ports: readonly TaskPort[];
}

/** Places tasks during one pass. It keeps track of how the nodes fill up. */
export class Placer {
  readonly #drafts: readonly NodeDraft[];
  /**
   * Caches why a service fits on no node. The key describes the service's needs, so services with
   * the same needs share an entry. Entries stay valid for the whole pass, because free resources
   * only shrink during a pass.
   */
  readonly #failures = new Map<string, Reason>();
  readonly #data: DataPlaces;
  readonly #state: ClusterState;
  readonly #plannedPrimaries = new Map<string, NodeId>();
  readonly #busyNodes: BusyNodes;

  constructor(state: ClusterState, busyNodes: BusyNodes) {
    this.#busyNodes = busyNodes;
    this.#state = state;
    this.#data = new DataPlaces(state);
    let ingress: ReadonlySet<string> | null = null;
    const isIngress = (key: string): boolean => (ingress ??= ingressKeys(state)).has(key);
    this.#drafts = [...state.nodes.values()].map(
      (node) => new NodeDraft(node, state.allocated(node.id), isIngress),
    );
  }

  /**
   * Returns the placer for one service. `slots` are the service's existing tasks, which show on
   * which nodes it already runs.
   */
  for(job: Job, service: ServiceSpec, slots: Iterable<readonly Task[]>): ServicePlacer {
    const data = this.#data.of(job, service);
    const primaries = new Primaries(this.#state, job, this.#plannedPrimaries);
    const nodes = { drafts: this.#drafts, busy: this.#busyNodes, primaries };
    return new ServicePlacer(nodes, this.#failures, data, service, slots);
  }
}

function ingressKeys(state: ClusterState): ReadonlySet<string> {
  const services = [...state.jobs.values()].flatMap(({ spec }) => spec.services);
  return new Set(services.flatMap(ingressPorts).map(portKey));
}

interface Candidate {
  readonly draft: NodeDraft;
  /** How many tasks of this service the node has. */
  readonly siblings: number;
  readonly isBusy: boolean;
  readonly score: number;
}

/**
 * The rating of a node that fits. The lowest wins. If the service has failed on the node, the
 * rating is the time of that failure. Null means that the task must not be placed there.
 */
type Rating = number | null;
const BEST = -2;
const SPARE = -1;

/**
 * Places the tasks of one service. It ranks the nodes only once, so place all tasks of the service
 * before those of another service.
 */
export class ServicePlacer {
  readonly #drafts: readonly NodeDraft[];
  readonly #busy: BusyNodes;
  readonly #primaries: Primaries;
  readonly #failures: Map<string, Reason>;
  /** The data that the tasks use. Null if they can run on any node. */
  readonly #data: ServiceData | null;
  readonly #service: ServiceSpec;
  /** All properties of the service that decide where it fits, as JSON. */
  readonly #needs: string;
  readonly #slots: Iterable<readonly Task[]>;
  /** How many tasks of the service each node has. Null until it is needed. */
  #siblings: Map<NodeId, number> | null = null;
  /** The nodes that fit, the best one first. Null if they must be ranked before the next use. */
  #heap: Heap<Candidate> | null = null;
  /** The nodes with disk pressure. Null until it is needed. */
  #pressed: readonly NodeDraft[] | null = null;

  constructor(
    nodes: {
      readonly drafts: readonly NodeDraft[];
      readonly busy: BusyNodes;
      readonly primaries: Primaries;
    },
    failures: Map<string, Reason>,
    data: ServiceData | null,
    service: ServiceSpec,
    slots: Iterable<readonly Task[]>,
  ) {
    this.#drafts = nodes.drafts;
    this.#busy = nodes.busy;
    this.#primaries = nodes.primaries;
    this.#failures = failures;
    this.#data = data;
    this.#service = service;
    this.#slots = slots;
    const { image, driver, constraints, reservations, ports } = service;
    const kind = [image === null, driver, service.overlay === undefined];
    this.#needs = JSON.stringify([kind, constraints, reservations, ports]);
  }

  /**
   * Chooses the best node for the next task of a slot, and reserves the task's resources and ports
   * there. If the slot has data, only the node with the data is possible. Nodes in `failed` are
   * used only if no other node fits, and then the one that failed first. Returns the reason if the
   * task cannot be placed. `before`: the node on which the slot has last run, unless it was lost.
   * `earlier`: all tasks that the slot has had.
   */
  next(
    slot: number,
    failed: FailedNodes,
    before: NodeId | null,
    earlier: readonly Task[],
  ): Placement | Reason {
    if (this.#data !== null) return this.#nextWithData(this.#data, slot, failed, before, earlier);
    const home = this.#pressedHome(slot, failed, earlier);
    if (home !== undefined) return this.#take(home);
    const known = this.#failures.get(this.#needs);
    if (known !== undefined) return known;
    const best =
      this.#placeAgain(before, failed) ?? this.#placeOnBest((node) => this.#rate(node, failed));
    if (best !== null) return best;
    const reason = explainNoFit(this.#drafts, this.#service);
    this.#failures.set(this.#needs, reason);
    return reason;
  }

  /**
   * Whether a node on which the service has not failed can take the slot's task now. `from`: the
   * node that the task would leave, or null if it has none.
   */
  hasUntried(slot: number, failed: FailedNodes, from: NodeId | null): boolean {
    if (this.#isSidecar || this.#data?.group.isOnOneNode === true) return false;
    const data = this.#data;
    const isTied =
      from === null ? data?.placesOf(slot).length !== 0 : data?.mayLeave(slot) !== true;
    if (data !== null && (isTied || data.foundFor(slot).length > 0)) return false;
    return this.#drafts.some((draft) => {
      const { id } = draft.record;
      if (id === from || failed.has(id) || data?.isTakenOn(id) === true) return false;
      return fits(draft, this.#service);
    });
  }

  get #isSidecar(): boolean {
    return primariesOf(this.#service.options).length > 0;
  }

  /**
   * Falls back to an earlier node of the slot despite its disk pressure, if there is no better
   * choice. Otherwise an update would stop a task and be unable to replace it.
   */
  #pressedHome(slot: number, failed: FailedNodes, earlier: readonly Task[]): NodeDraft | undefined {
    this.#pressed ??= this.#drafts.filter(({ record }) => record.diskPressure !== null);
    const home = this.#pressed.find(
      (draft) =>
        earlier.some(({ node }) => node === draft.record.id) &&
        exclusionOf(draft, this.#service) === null,
    );
    if (home === undefined) return undefined;
    const worse = failed.has(home.record.id) ? NO_FAILED_NODES : failed;
    return this.hasUntried(slot, worse, null) ? undefined : home;
  }

  #nextWithData(
    data: ServiceData,
    slot: number,
    failed: FailedNodes,
    before: NodeId | null,
    earlier: readonly Task[],
  ): Placement | Reason {
    const placement = this.#placeInGroup(data, slot, failed, before, earlier);
    if ("code" in placement) return placement;
    data.plan(slot, placement.node, placement.nodeName);
    this.#primaries.plan(this.#service.name, slot, placement.node);
    return placement;
  }

  #placeInGroup(
    data: ServiceData,
    slot: number,
    failed: FailedNodes,
    before: NodeId | null,
    earlier: readonly Task[],
  ): Placement | Reason {
    const found = data.foundFor(slot);
    if (this.#isSidecar) return this.#placeSidecar(data.ownPlacesOf(slot), slot === 1 ? found : []);
    const [place, other] = data.placesOf(slot);
    if (place !== undefined) {
      const away = found.find(({ nodes }) => !nodes.some(({ id }) => id === place.node));
      return away === undefined ? this.#placeAtData(place, other) : apart(place, away);
    }
    const atFound = this.#placeAtFound(data, slot, found, failed);
    if (atFound !== null) return atFound;
    const shared = data.group.isOnOneNode ? this.#primaries.nodeOfAny(data.group.services) : null;
    if (shared !== null) return this.#placeOnly((node) => node === shared, "network");
    const beside = this.#primaries.nodeBeside(this.#service.name, slot, data.group.services);
    const isFree = beside !== null && !data.isTakenOn(beside) && !failed.has(beside);
    const placement = isFree ? this.#placeOnBest(({ id }) => (id === beside ? BEST : null)) : null;
    const mayStay = this.#drafts.some(
      ({ record }) => record.id === before && data.isForAll(record) && !data.isTakenOn(record.id),
    );
    const first =
      placement ??
      this.#placeAgain(mayStay ? before : null, failed) ??
      this.#placeFirst(data, failed);
    const home = "code" in first ? this.#pressedHome(slot, failed, earlier) : undefined;
    if (home === undefined) return first;
    return data.isTakenOn(home.record.id) && this.#drafts.length > 1 ? first : this.#take(home);
  }

  /** Places a sidecar on the node of its primaries. `places` and `found` are its data. */
  #placeSidecar(places: readonly DataPlace[], found: readonly FoundVolume[]): Placement | Reason {
    const nodes = this.#primaries.nodesFor(this.#service);
    if ("code" in nodes) return nodes;
    const hasAll = (node: NodeId): boolean => nodes.every((each) => each === node);
    const missed = found.find((each) => !each.nodes.some(({ id }) => hasAll(id)));
    const away =
      places.find(({ node }) => !hasAll(node)) ??
      (missed && { volume: missed.volume, nodeName: missed.nodes[0]?.name ?? "" });
    if (away !== undefined) {
      const { volume, nodeName } = away;
      return {
        code: "data-elsewhere",
        volume,
        nodeName,
        exclusion: { filter: "primary", nodes: 1 },
      };
    }
    return this.#placeOnly(hasAll, "primary");
  }

  /** Places a task on the one possible node. `filter` explains why the others are not. */
  #placeOnly(isIt: (node: NodeId) => boolean, filter: "primary" | "network"): Placement | Reason {
    const possible = this.#drafts.filter(({ record }) => isIt(record.id));
    const [draft] = possible;
    if (draft !== undefined && exclusionOf(draft, this.#service) === null) return this.#take(draft);
    const excluded = [...explainNoFit(possible, this.#service).excluded];
    const others = this.#drafts.length - possible.length;
    if (others > 0) excluded.push({ filter, nodes: others });
    return { code: "no-node-fits", nodes: this.#drafts.length, excluded };
  }

  /**
   * Places a task on the slot's earlier node, because its anonymous volumes are there. Any image
   * may declare such volumes. If the service itself has none, an even spread is more important.
   */
  #placeAgain(before: NodeId | null, failed: FailedNodes): Placement | null {
    if (before === null || this.#service.image === null || failed.has(before)) return null;
    const draft = this.#drafts.find(({ record }) => record.id === before);
    if (draft === undefined || exclusionOf(draft, this.#service) !== null) return null;
    const siblings = (this.#siblings ??= countByNode(this.#slots));
    const own = siblings.get(before) ?? 0;
    const isEmptier = (other: NodeDraft): boolean =>
      (siblings.get(other.record.id) ?? 0) < own && fits(other, this.#service);
    const isAsked = this.#service.volumes.some(({ kind }) => kind === "anonymous");
    if (!isAsked && draft.record.diskPressure !== null) return null;
    if (!isAsked && own > 0 && this.#drafts.some(isEmptier)) return null;
    this.#heap = null;
    return this.#take(draft);
  }

  /**
   * Places the first task of a slot where its volumes already exist. Null if none of them exists.
   */
  #placeAtFound(
    data: ServiceData,
    slot: number,
    [first, ...others]: readonly FoundVolume[],
    failed: FailedNodes,
  ): Placement | Reason | null {
    if (first === undefined) return null;
    // The first replica chooses first, because it is the one that stays if the service shrinks.
    const isEarly = slot > 1 && data.placesOf(1).length === 0;
    const openSlots = data.group.slots - (isEarly ? 0 : slot - 1);
    const chosen = chooseFound(first, others, openSlots, (node) => data.isForAll(node));
    if ("code" in chosen) return chosen;
    const { volume, nodes } = chosen;
    const { id, name } = present(nodes[0], "a found volume has a node");
    const exclusion = { filter: "other-replica", nodes: 1 } as const;
    if (isEarly) return { code: "data-elsewhere", volume, nodeName: name, exclusion };
    return (
      this.#placeOnBest((node) => (nodes.includes(node) ? this.#rate(node, failed) : null)) ??
      this.#placeAtData({ volume, node: id, nodeName: name, isUsed: true }, undefined)
    );
  }

  #placeAtData(place: DataPlace, other: DataPlace | undefined): Placement | Reason {
    const { volume, nodeName } = place;
    if (other !== undefined) {
      const otherPlace = { otherVolume: other.volume, otherNodeName: other.nodeName };
      return { code: "data-apart", volume, nodeName, ...otherPlace };
    }
    const draft = this.#drafts.find(({ record }) => record.id === place.node);
    const exclusion = draft === undefined ? null : exclusionOf(draft, this.#service);
    if (draft === undefined || exclusion !== null)
      return { code: "data-elsewhere", volume, nodeName, exclusion };
    const placement = this.#take(draft);
    this.#heap = null;
    return placement;
  }

  /**
   * Places the first task of a slot. The chosen node keeps the data from then on. Replicas share a
   * node and its data, as under Compose, only if no other node can run the service.
   */
  #placeFirst(data: ServiceData, failed: FailedNodes): Placement | Reason {
    const mayShare =
      this.#drafts.filter(({ record }) => data.isForAll(record)).length === 1 && !data.isSpread();
    const isTaken = ({ id }: NodeRecord): boolean => !mayShare && data.isTakenOn(id);
    const best = this.#placeOnBest((node) => {
      if (isTaken(node)) return null;
      return Math.max(this.#rate(node, failed), data.isForAll(node) ? BEST : SPARE);
    });
    if (best !== null) return best;
    const reason = explainNoFit(this.#drafts, this.#service);
    const nodes = this.#drafts.filter(
      (draft) => fits(draft, this.#service) && isTaken(draft.record),
    ).length;
    if (nodes === 0) return reason;
    return { ...reason, excluded: [...reason.excluded, { filter: "other-replica", nodes }] };
  }

  #rate({ id }: NodeRecord, failed: FailedNodes): number {
    const task = failed.get(id);
    if (task !== undefined) return task.finishedAtMs ?? 0;
    return this.#busy.get(id) === "memory" ? SPARE : BEST;
  }

  /**
   * Places a task on the best node that fits and has the lowest rating. Returns null if there is
   * none.
   */
  #placeOnBest(rate: (node: NodeRecord) => Rating): Placement | null {
    this.#heap ??= this.#rank();
    const passed: Candidate[] = [];
    let best = this.#heap.pop();
    while (best !== undefined && rate(best.draft.record) !== BEST) {
      passed.push(best);
      best = this.#heap.pop();
    }
    best ??= lowest(passed, ({ draft }) => rate(draft.record));
    for (const candidate of passed) if (candidate !== best) this.#heap.push(candidate);
    if (best === undefined) return null;
    const placement = this.#take(best.draft);
    if (fits(best.draft, this.#service)) this.#heap.push(this.#candidate(best.draft));
    return placement;
  }

  /** Reserves on a node what one more task needs. */
  #take(draft: NodeDraft): Placement {
    const { id, name } = draft.record;
    const ports = draft.choosePorts(this.#service) ?? [];
    draft.take(this.#service, ports);
    this.#siblings ??= countByNode(this.#slots);
    this.#siblings.set(id, (this.#siblings.get(id) ?? 0) + 1);
    return { node: id, nodeName: name, ports };
  }

  #rank(): Heap<Candidate> {
    const fitting = this.#drafts.filter((draft) => fits(draft, this.#service));
    return new Heap(
      fitting.map((draft) => this.#candidate(draft)),
      better,
    );
  }

  #candidate(draft: NodeDraft): Candidate {
    this.#siblings ??= countByNode(this.#slots);
    const { resources, id } = draft.record;
    return {
      draft,
      siblings: this.#siblings.get(id) ?? 0,
      isBusy: this.#busy.has(id),
      score: spreadScore(resources, draft.weight, this.#service.reservations),
    };
  }
}

/** Returns the first candidate with the lowest rating, or undefined if all ratings are null. */
function lowest(
  candidates: readonly Candidate[],
  rate: (candidate: Candidate) => Rating,
): Candidate | undefined {
  let found: Candidate | undefined;
  let foundRating = Infinity;
  for (const candidate of candidates) {
    const rating = rate(candidate) ?? Infinity;
    if (rating >= foundRating) continue;
    found = candidate;
    foundRating = rating;
  }
  return found;
}

/** Counts the tasks on each node that have not ended. */
function countByNode(slots: Iterable<readonly Task[]>): Map<NodeId, number> {
  const counts = new Map<NodeId, number>();
  for (const tasks of slots) {
    for (const { node, state } of tasks) {
      if (node !== null && !isTerminal(state)) counts.set(node, (counts.get(node) ?? 0) + 1);
    }
  }
  return counts;
}

/**
 * Prefers the node with fewer tasks of the service, then one that is not busy, then the higher
 * score, then fewer tasks in total. The id breaks ties, so that chance plays no part.
 */
function better(a: Candidate, b: Candidate): number {
  return (
    a.siblings - b.siblings ||
    Number(a.isBusy) - Number(b.isBusy) ||
    b.score - a.score ||
    a.draft.tasks - b.draft.tasks ||
    (a.draft.record.id < b.draft.record.id ? -1 : 1)
  );
}
