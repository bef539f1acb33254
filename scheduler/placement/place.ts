import { present } from "../../lib/assert.ts";
import { sum } from "../../lib/collections.ts";
import { passedCheck } from "../../state/tasks/check-task.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Job } from "../../state/jobs/job.ts";
import { homeOf, isGentlyDrained, mayReturnTo } from "../../state/tasks/maintenance.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import type { Reason } from "../../state/tasks/reason.ts";
import type { Resources, ServiceSpec } from "../../state/spec.ts";
import { isLive, isTerminal, type Task } from "../../state/tasks/task.ts";
import { mayResume } from "../../state/jobs/overlap.ts";
import { type DataPlace, DataPlaces, type ServiceData } from "./data-places.ts";
import { isGlobal, slotOfNode } from "../../state/services/slots.ts";
import { type FailedNodes, NO_FAILED_NODES } from "../failed-nodes.ts";
import { BEST, DEGRADED, NodeChoice, type Placement, type Rating, SPARE } from "./choice.ts";
import { type Arrival, type ArrivalsOn, crowdsOut } from "./arrival.ts";
import { priorityOf } from "../../state/jobs/priority.ts";
import { fits, isEligible } from "./filter.ts";
import { apart, chooseFound, type FoundVolume } from "./found-data.ts";
import { type JobHome, JobHomes } from "./job-homes.ts";
import type { NodeDraft } from "./node-draft.ts";
import type { NodePool } from "./node-pool.ts";
import { type PathHome, PathHomes } from "./path-homes.ts";
import { Replicas } from "./replicas.ts";
import { primariesOf } from "../../state/schemas/services/sidecar.ts";
import { Primaries } from "./primaries.ts";
import { isAvoided } from "../../state/nodes/degradation.ts";
import type { TiedNode } from "../../state/data/ties.ts";

/** Places tasks during one pass. It keeps track of how the nodes fill up. */
export class Placer {
  readonly #pool: NodePool;
  readonly #data: DataPlaces;
  readonly #homes: PathHomes;
  readonly #jobHomes: JobHomes;
  readonly #state: ClusterState;
  readonly #arrivalsOn: ArrivalsOn;
  readonly #plannedPrimaries = new Map<string, NodeId>();
  readonly #limited = new Map<string, Replicas>();

  /** `pool` must show the nodes as they are in the state. */
  constructor(state: ClusterState, pool: NodePool, arrivalsOn: ArrivalsOn = () => []) {
    this.#arrivalsOn = arrivalsOn;
    this.#state = state;
    this.#data = new DataPlaces(state);
    this.#homes = new PathHomes(state, this.#data);
    this.#jobHomes = new JobHomes(state, this.#data);
    this.#pool = pool;
  }

  draftOf(node: NodeId | null): NodeDraft | undefined {
    return this.#pool.draftOf(node);
  }

  /**
   * Returns the placer for one service. `slots` are the service's existing tasks, which show on
   * which nodes it already runs.
   */
  for(job: Job, service: ServiceSpec, slots: Iterable<readonly Task[]>): ServicePlacer {
    const data = this.#data.of(job, service);
    const ties = {
      primaries: new Primaries(this.#state, job, this.#plannedPrimaries),
      data,
      home: this.#homes.of(job, service),
      jobHome: this.#jobHomes.of(job, service),
      arrivalsOn: this.#arrivalsOn,
    };
    return new ServicePlacer(this.#pool, ties, service, this.#replicas(job, service, slots));
  }

  /** All placers of a service with a limit per node count together, or each would use it up. */
  #replicas(job: Job, service: ServiceSpec, slots: Iterable<readonly Task[]>): Replicas {
    if (service.maxPerNode === undefined) return new Replicas(slots);
    const key = `${job.name}.${service.name}`;
    const replicas = this.#limited.get(key) ?? new Replicas(slots);
    this.#limited.set(key, replicas);
    return replicas;
  }
}

/** What draws the tasks of a service to certain nodes. */
interface Ties {
  readonly primaries: Primaries;
  readonly data: ServiceData | null;
  readonly home: PathHome | null;
  readonly jobHome: JobHome | null;
  readonly arrivalsOn: ArrivalsOn;
}

/** Places the tasks of one service. */
export class ServicePlacer {
  readonly #pool: NodePool;
  readonly #drafts: readonly NodeDraft[];
  readonly #choice: NodeChoice;
  readonly #primaries: Primaries;
  /** The data that the tasks use. Null if they can run on any node. */
  readonly #data: ServiceData | null;
  readonly #home: PathHome | null;
  readonly #jobHome: JobHome | null;
  readonly #arrivalsOn: ArrivalsOn;
  readonly #service: ServiceSpec;
  /** The node of each slot of a global service. Null until it is needed. */
  #ownNodes: ReadonlyMap<number, NodeDraft> | null = null;

  constructor(
    pool: NodePool,
    { primaries, data, home, jobHome, arrivalsOn }: Ties,
    service: ServiceSpec,
    replicas: Replicas,
  ) {
    this.#pool = pool;
    this.#drafts = pool.drafts;
    this.#choice = new NodeChoice(pool, service, replicas);
    this.#primaries = primaries;
    this.#data = data;
    this.#home = home;
    this.#jobHome = jobHome;
    this.#arrivalsOn = arrivalsOn;
    this.#service = service;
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
    const { replicas } = this.#choice;
    replicas.countSlot(earlier, -1);
    const choose = (): Placement | Reason =>
      isGlobal(this.#service)
        ? this.#placeOnOwnNode(slot)
        : this.#data === null
          ? this.#nextAnywhere(slot, failed, before, earlier)
          : this.#nextWithData(this.#data, slot, failed, before, earlier);
    const home = this.#drainedHome(earlier);
    let place = home !== undefined && homeOf(earlier) === home.record.id ? null : choose();
    if (place === null || "code" in place)
      place = home === undefined ? (place ?? choose()) : this.#choice.despiteDrain(home, choose);
    if ("code" in place) replicas.countSlot(earlier, 1);
    else {
      this.#home?.plan(slot, place.node);
      this.#jobHome?.nodes.add(place.node);
    }
    return place;
  }

  /** Whether the node that a slot has left could take the slot's task again. */
  mayReturn(node: NodeId | null): boolean {
    const home = this.#pool.draftOf(node);
    if (home === undefined) return false;
    const takes = (): boolean => this.#choice.exclusionOf(home) === null;
    return isGentlyDrained(home.record) ? this.#choice.despiteDrain(home, takes) : takes();
  }

  #drainedHome(earlier: readonly Task[]): NodeDraft | undefined {
    const ofPrimary = this.#pool.draftOf(this.#primaries.homeFor(this.#service));
    if (ofPrimary !== undefined && isGentlyDrained(ofPrimary.record)) return ofPrimary;
    const last = earlier.findLast(({ node }) => node !== null);
    const home = this.#pool.draftOf(last?.movedFrom ?? last?.node ?? null);
    return home !== undefined && mayReturnTo(home.record, earlier) ? home : undefined;
  }

  /** Returns the node with the slot's container or passed check, or to which the slot returns. */
  #knownGood(earlier: readonly Task[]): NodeDraft | undefined {
    const last = earlier.at(-1);
    if (last === undefined) return undefined;
    const ran = last.state === "pending" ? earlier.at(-2) : last;
    const kept = ran && isTerminal(ran.state) && mayResume(ran, this.#service) ? ran.node : null;
    const checked = isLive(last) || last.hasTurn === true ? passedCheck(earlier)?.node : null;
    const isLeft = last.moving !== undefined && checked === last.node;
    const draft = this.#pool.draftOf(
      kept ?? homeOf(earlier) ?? (isLeft ? null : (checked ?? null)),
    );
    return draft !== undefined && this.#choice.exclusionOf(draft) === null ? draft : undefined;
  }

  #placeOnOwnNode(slot: number): Placement | Reason {
    this.#ownNodes ??= new Map(this.#drafts.map((draft) => [slotOfNode(draft.record), draft]));
    const draft = this.#ownNodes.get(slot);
    if (draft === undefined) return { code: "node-excluded" };
    const { id, name } = draft.record;
    const away = this.#data?.ownPlacesOf(slot).find(({ node }) => node !== id);
    if (away !== undefined) {
      const exclusion = { filter: "other-replica", nodes: 1 } as const;
      return { code: "data-elsewhere", volume: away.volume, nodeName: away.nodeName, exclusion };
    }
    const wait = this.#data?.holdOn(slot) ?? this.#data?.outdatedOn(slot, id, name);
    if (wait) return wait;
    const exclusion = this.#choice.exclusionOf(draft);
    if (exclusion !== null)
      return { code: "no-node-fits", nodes: 1, excluded: [exclusion], nodeName: name };
    this.#data?.plan(slot, id, name);
    return this.#choice.take(draft, "global");
  }

  #nextAnywhere(
    slot: number,
    failed: FailedNodes,
    before: NodeId | null,
    earlier: readonly Task[],
  ): Placement | Reason {
    const good = this.#knownGood(earlier);
    const near = good === undefined ? this.#placeNearFiles(slot, failed, before, earlier) : null;
    if (near !== null) return near;
    const home = good ?? this.#pressedHome(slot, failed, earlier);
    if (home !== undefined) return this.#choice.take(home, "earlier");
    return (
      this.#placeAgain(before, failed, earlier) ??
      this.#placeTogether(failed, earlier) ??
      this.#placeFreely(failed, earlier)
    );
  }

  /**
   * Places the first task of a single service beside the job's other data, or where that can
   * follow. Null if no such node is as good by the service's own wishes, or has room.
   */
  #placeTogether(
    failed: FailedNodes,
    earlier: readonly Task[],
    among?: ReadonlySet<NodeId | null>,
  ): Placement | null {
    const home = this.#jobHome;
    if (home === null || earlier.some(({ startedAtMs }) => startedAtMs !== null)) return null;
    // The services that share its data must follow it, so they need room too.
    const group = this.#data?.group.services ?? [this.#service];
    const total = (key: keyof Resources): number =>
      sum(group.map((each) => each.reservations[key]));
    const reservations = {
      cpuMilli: total("cpuMilli"),
      memoryMib: total("memoryMib"),
      diskMib: total("diskMib"),
    };
    const whole = group.map((each) => Object.assign({}, each, { reservations }));
    const isGood = (draft: NodeDraft): boolean =>
      among?.has(draft.record.id) !== false &&
      this.#rate(draft.record, failed) === BEST &&
      this.#data?.isTakenOn(draft.record.id) !== true &&
      whole.every((each) => fits(draft, each)) &&
      this.#choice.isAmongBest(draft);
    const beside = [...home.nodes].flatMap((id) => this.#pool.draftOf(id) ?? []).find(isGood);
    if (beside !== undefined) return this.#choice.take(beside, "together");
    if (home.nodes.size > 0) return null;
    const others = [...home.services.values()];
    const first = this.#placeOnBest((node) => {
      const draft = present(this.#pool.draftOf(node.id), "a ranked node has a draft");
      return others.every((each) => isEligible(node, each)) && isGood(draft) ? BEST : null;
    });
    const isByScore = typeof first?.decision !== "object" || first.decision.avoided === undefined;
    return isByScore ? first : { ...first, decision: "together" };
  }

  /** While its service has another task, a lost one waits rather than keep data from running. */
  #placeFreely(failed: FailedNodes, earlier: readonly Task[]): Placement | Reason {
    const isLost = earlier.findLast(({ node }) => node !== null)?.state === "lost";
    const canWait = isLost && this.#choice.replicas.live.size > 0;
    const goesFirst = ({ isPlanned, priority }: Arrival): boolean =>
      isPlanned && priority >= priorityOf(this.#service);
    const claimed = new Set<NodeId>();
    const best = this.#placeOnBest((node) => {
      if (!canWait || !this.#crowdsOut(node.id, goesFirst)) return this.#rate(node, failed);
      claimed.add(node.id);
      return null;
    });
    if (best !== null) return best;
    const [reason, nodes] = [this.#choice.explainNoFit(), claimed.size];
    if (nodes === 0) return reason;
    return { ...reason, excluded: [...reason.excluded, { filter: "claimed", nodes }] };
  }

  #crowdsOut(id: NodeId, counts: (arrival: Arrival) => boolean = () => true): boolean {
    const [draft, ask] = [this.#pool.draftOf(id), this.#service.reservations];
    if (draft === undefined || ask.cpuMilli + ask.memoryMib + ask.diskMib === 0) return false;
    return crowdsOut(draft, ask, this.#arrivalsOn(id).filter(counts));
  }

  /**
   * Whether a node on which the service has not failed can take the slot's task now. `from`: the
   * node that the task would leave, or null if it has none.
   */
  hasUntried(slot: number, failed: FailedNodes, from: NodeId | null): boolean {
    if (isGlobal(this.#service)) return false;
    if (this.#isSidecar || this.#data?.group.isOnOneNode === true) return false;
    const data = this.#data;
    if (data?.tieOf(slot)) return false;
    const isTied =
      from === null ? data?.placesOf(slot).length !== 0 : data?.mayLeave(slot) !== true;
    if (data !== null && (isTied || data.foundFor(slot).length > 0)) return false;
    return (this.#nearFiles(slot, failed, from) ?? this.#drafts).some((draft) => {
      const { id } = draft.record;
      if (id === from || failed.has(id) || data?.isTakenOn(id) === true) return false;
      return this.#choice.fits(draft);
    });
  }

  /** Whether another node is at least as near to the slot's files as `from`. */
  hasFilesElsewhere(slot: number, from: NodeId | null): boolean {
    const near = this.#nearFiles(slot, NO_FAILED_NODES, from);
    return near?.some(({ record }) => record.id !== from) ?? true;
  }

  /** Whether no other node is nearer to the slot's files than `from`. */
  isNearFiles(slot: number, failed: FailedNodes, from: NodeId): boolean {
    return this.#nearFiles(slot, failed, from)?.some(({ record }) => record.id === from) ?? true;
  }

  get hasData(): boolean {
    return this.#data !== null;
  }

  get #isSidecar(): boolean {
    return primariesOf(this.#service.options).length > 0;
  }

  /**
   * Falls back to an earlier node of the slot despite disk pressure or a cordon, if there is no
   * better choice. Otherwise an update would stop a task and be unable to replace it.
   */
  #pressedHome(slot: number, failed: FailedNodes, earlier: readonly Task[]): NodeDraft | undefined {
    if (earlier.length === 0) return undefined;
    const home = earlier
      .flatMap(({ node }) => this.#pool.draftOf(node) ?? [])
      .findLast((draft) => !this.#choice.fits(draft) && this.#choice.exclusionOf(draft) === null);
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
    const placement =
      data.holdOn(slot) ??
      data.missingFor(slot, earlier) ??
      this.#placeInGroup(data, slot, failed, before, earlier);
    if ("code" in placement) return placement;
    const outdated = data.outdatedOn(slot, placement.node, placement.nodeName);
    if (outdated !== null) return outdated;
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
    const tie = data.tieOf(slot);
    if (tie !== null) return this.#placeAtTie(tie);
    const shared = data.group.isOnOneNode ? this.#primaries.nodeOfAny(data.group.services) : null;
    if (shared !== null) return this.#placeOnly((node) => node === shared, "network");
    const good = this.#knownGood(earlier);
    if (good !== undefined && !data.isTakenOn(good.record.id))
      return this.#choice.take(good, "earlier");
    const beside = this.#primaries.nodeBeside(this.#service.name, slot, data.group.services);
    const isFree = beside !== null && !data.isTakenOn(beside) && !failed.has(beside);
    const placement = isFree ? this.#placeOnBest(({ id }) => (id === beside ? BEST : null)) : null;
    const last = this.#pool.draftOf(before)?.record;
    const mayStay = last !== undefined && data.isForAll(last) && !data.isTakenOn(last.id);
    const first =
      placement ??
      this.#placeNearFiles(slot, failed, mayStay ? before : null, earlier) ??
      this.#placeAgain(mayStay ? before : null, failed, earlier) ??
      this.#placeTogether(failed, earlier) ??
      this.#placeFirst(data, slot, failed);
    const home = "code" in first ? this.#pressedHome(slot, failed, earlier) : undefined;
    if (home === undefined) return first;
    return data.isTakenOn(home.record.id) && (this.#drafts.length > 1 || data.mayLoseFound())
      ? first
      : this.#choice.take(home, "earlier");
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
    const exclusion = draft === undefined ? null : this.#choice.exclusionOf(draft);
    if (draft !== undefined && exclusion === null) return this.#choice.take(draft, filter);
    const excluded = exclusion === null ? [] : [exclusion];
    const others = this.#drafts.length - possible.length;
    if (others > 0) excluded.push({ filter, nodes: others });
    return { code: "no-node-fits", nodes: this.#drafts.length, excluded };
  }

  /**
   * Places a task on the slot's earlier node, because its anonymous volumes are there. If it is
   * not known to have any, an even spread is more important.
   */
  #placeAgain(
    before: NodeId | null,
    failed: FailedNodes,
    earlier: readonly Task[],
  ): Placement | null {
    if (before === null || this.#service.image === null || failed.has(before)) return null;
    const draft = this.#pool.draftOf(before);
    if (draft === undefined || this.#choice.exclusionOf(draft) !== null) return null;
    const stays =
      this.#hasVolumesOn(before, earlier) ||
      (!isAvoided(draft.record) && this.#choice.isAmongBest(draft));
    return stays ? this.#choice.take(draft, "earlier") : null;
  }

  #hasVolumesOn(id: NodeId | null, earlier: readonly Task[]): boolean {
    if (this.#service.volumes.some(({ kind }) => kind === "anonymous")) return true;
    return earlier.some((task) => task.node === id && task.hasVolumes);
  }

  /** Returns the possible nodes that are nearest to the slot's files. Null if all are alike. */
  #nearFiles(slot: number, failed: FailedNodes, from: NodeId | null): readonly NodeDraft[] | null {
    if (this.#home === null) return null;
    const isPossible = (draft: NodeDraft): boolean =>
      (draft.record.id === from && isEligible(draft.record, this.#service)) ||
      (this.#choice.exclusionOf(draft) === null && this.#data?.isTakenOn(draft.record.id) !== true);
    return this.#home.best(slot, this.#drafts.filter(isPossible), failed);
  }

  /** Places a task that has no recorded data near its files. Null if no node is nearer. */
  #placeNearFiles(
    slot: number,
    failed: FailedNodes,
    before: NodeId | null,
    earlier: readonly Task[],
  ): Placement | null {
    const near = this.#nearFiles(slot, failed, null) ?? [];
    const [first] = near;
    if (first === undefined) return null;
    const ids = new Set<NodeId | null>(near.map(({ record }) => record.id));
    const mayStay = ids.has(before) || this.#hasVolumesOn(before, earlier);
    const placement =
      this.#placeAgain(mayStay ? before : null, failed, earlier) ??
      (near.length > 1 ? this.#placeTogether(failed, earlier, ids) : null) ??
      this.#placeOnBest((node) => (ids.has(node.id) ? this.#rate(node, failed) : null)) ??
      this.#choice.take(first, "data");
    const isByScore = typeof placement.decision !== "string" && near.length > 1;
    return isByScore || placement.decision === "earlier" || placement.decision === "together"
      ? placement
      : { ...placement, decision: "data" };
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

  #placeAtTie({ node, ties }: TiedNode): Placement | Reason {
    const draft = present(this.#pool.draftOf(node.id), "each node has a draft");
    const exclusion = this.#choice.exclusionOf(draft);
    return exclusion === null
      ? this.#choice.take(draft, "earlier")
      : { code: "tied", ties, nodeName: node.name, exclusion };
  }

  #placeAtData(place: DataPlace, other: DataPlace | undefined): Placement | Reason {
    const { volume, nodeName } = place;
    if (other !== undefined) {
      const otherPlace = { otherVolume: other.volume, otherNodeName: other.nodeName };
      return { code: "data-apart", volume, nodeName, ...otherPlace };
    }
    const draft = this.#pool.draftOf(place.node);
    const exclusion = draft === undefined ? null : this.#choice.exclusionOf(draft);
    if (draft === undefined || exclusion !== null)
      return { code: "data-elsewhere", volume, nodeName, exclusion };
    return this.#choice.take(draft, "data");
  }

  /**
   * Places the first task of a slot. The chosen node keeps the data from then on. Replicas share a
   * node and its data, as under Compose, only if no other node can run the service.
   */
  #placeFirst(data: ServiceData, slot: number, failed: FailedNodes): Placement | Reason {
    const possible = this.#drafts.values().filter(({ record }) => data.isForAll(record));
    const isOnlyNode = possible.take(2).toArray().length === 1;
    const mayShare = isOnlyNode && !data.isSpread() && !data.mayLoseFound();
    const isTaken = ({ id }: NodeRecord): boolean => !mayShare && data.isTakenOn(id);
    const best = this.#placeOnBest((node) => {
      if (isTaken(node)) return null;
      return Math.max(this.#rate(node, failed), data.isForAll(node) ? BEST : SPARE);
    });
    if (best !== null) return best;
    const reason = this.#choice.explainNoFit();
    const taken = this.#drafts.filter((draft) => this.#choice.fits(draft) && isTaken(draft.record));
    const [outdated] = taken.flatMap(
      ({ record }) => data.outdatedOn(slot, record.id, record.name) ?? [],
    );
    const nodes = taken.length;
    if (nodes === 0 || outdated !== undefined) return outdated ?? reason;
    return { ...reason, excluded: [...reason.excluded, { filter: "other-replica", nodes }] };
  }

  #rate(node: NodeRecord, failed: FailedNodes): number {
    const { id } = node;
    const task = failed.get(id);
    if (task !== undefined) return task.finishedAtMs ?? 0;
    if (isAvoided(node)) return DEGRADED;
    return this.#pool.draftOf(id)?.load.lacks === "memory" || this.#crowdsOut(id) ? SPARE : BEST;
  }

  /**
   * Places a task on the best node that fits and has the lowest rating. Returns null if there is
   * none.
   */
  #placeOnBest(rate: (node: NodeRecord) => Rating): Placement | null {
    return this.#choice.takeBest(({ record }) => rate(record));
  }
}
