import { isHeld, mayBegin } from "../../state/data/verdict.ts";
import { isTied, machineTies, type TiedNode, tiedNode } from "../../state/data/ties.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import { nameOfVolume } from "../../state/indexes.ts";
import type { Job } from "../../state/jobs/job.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import type { Reason } from "../../state/tasks/reason.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";
import {
  anonymousName,
  type DataMount,
  dataMounts,
  dataSlot,
  holdsVolume,
  lacksVolume,
  recordOf,
  volumeKey,
} from "../../state/tasks/volume.ts";
import { type DataGroup, dataGroups, type GroupMount } from "../../state/data/groups.ts";
import { isEligible } from "./filter.ts";
import type { FoundVolume } from "./found-data.ts";
import { reportCode } from "../../state/tasks/report-code.ts";
import { serviceNamed } from "../../state/jobs/service-index.ts";

/** The node that has some data. */
export interface DataPlace {
  /** The name of the data, as `orch volume ls` shows it. */
  readonly volume: string;
  readonly node: NodeId;
  readonly nodeName: string;
  /** Whether the node may have data, because a task has started or the data was there before. */
  readonly isUsed: boolean;
  readonly isHeld?: boolean;
}

/** Knows on which node the data of each slot is, including the steps that this pass has planned. */
export class DataPlaces {
  readonly #state: ClusterState;
  readonly #planned = new Map<string, DataPlace>();
  readonly #groups = new Map<Job, ReadonlyMap<string, DataGroup>>();
  readonly #holders = new Map<string, readonly NodeRecord[]>();
  /** The nodes that have data of each name. A name is looked up when a slot first needs it. */
  readonly #nodesWith = new Map<string, Set<NodeId>>();

  constructor(state: ClusterState) {
    this.#state = state;
  }

  /** Returns the data of one service, or null if its tasks can run on any node. */
  of(job: Job, service: ServiceSpec): ServiceData | null {
    const { volumes, networks } = service;
    const anonymous = this.#state.volumes.where(
      nameOfVolume,
      anonymousName(job.name, service.name),
    );
    // A task may be of an earlier version, but the present one says what the service needs.
    const wanted = serviceNamed(job.spec, service.name) ?? service;
    const hasTie =
      anonymous.some((record) => isTied(this.#state, record)) ||
      (this.#state.featureLevel >= 5 && machineTies(job, wanted).length > 0);
    if (job.spec.services.length === 1 && volumes.length === 0 && networks === undefined && !hasTie)
      return null;
    let groups = this.#groups.get(job);
    if (groups === undefined) {
      groups = dataGroups(job.spec);
      this.#groups.set(job, groups);
    }
    // An old version of the service may have data that the present one no longer mounts.
    const group =
      groups.get(service.name) ??
      (volumes.length === 0
        ? undefined
        : dataGroups({ ...job.spec, services: [service] }).get(service.name)) ??
      (hasTie ? { services: [wanted], mounts: [], slots: 1, isOnOneNode: false } : undefined);
    if (group === undefined) return null;
    const tie = (): TiedNode | null => tiedNode(this.#state, job, group.services);
    return new ServiceData(this, job.name, service, group, tie);
  }

  find(mount: DataMount, slot: number): DataPlace | undefined {
    return recordOf((key) => this.#planned.get(key) ?? this.#recorded(key), mount, slot);
  }

  /** Returns where a slot's anonymous volumes are, if the slot must stay with them. */
  anonymousPlace(job: string, service: string, slot: number): readonly DataPlace[] {
    return [this.#recorded(volumeKey(anonymousName(job, service), slot)) ?? []].flat();
  }

  mayBegin(name: string, slot: number, node: NodeId): boolean {
    return mayBegin(this.#state, { name, slot }, node);
  }

  #recorded(key: string): DataPlace | undefined {
    const record = this.#state.volumes.get(key);
    if (record === undefined || !isTied(this.#state, record)) return undefined;
    const { name, node } = record;
    const isUsed = record.isUsed || record.cause !== undefined;
    const nodeName = this.#state.nodes.get(node)?.name ?? record.nodeName;
    return { volume: name, node, nodeName, isUsed, isHeld: isHeld(this.#state, record) };
  }

  /**
   * Returns where a task of the job reads the first replica's data, which has no record. The record
   * was removed because no task of the first slot has started.
   */
  readPlace(job: string, name: string): DataPlace | undefined {
    for (const { state, desired, node, spec, slot } of this.#state.tasksOfJob(job)) {
      if (slot === 1 || node === null || isTerminal(state) || desired === "stopped") continue;
      const isReader = dataMounts(job, spec).some((mount) => mount.name === name && mount.readOnly);
      if (!isReader || this.#state.volumes.has(volumeKey(name, slot))) continue;
      const nodeName = this.#state.nodes.get(node)?.name ?? node;
      return { volume: name, node, nodeName, isUsed: true };
    }
    return undefined;
  }

  /** Whether the first replica's data was found on its node, and no task has started with it. */
  isOnlyFound(name: string): boolean {
    const key = volumeKey(name, 1);
    const record = this.#state.volumes.get(key);
    if (record !== undefined) return record.cause === "found" && !record.isUsed;
    const place = this.#planned.get(key);
    const node = place === undefined ? undefined : this.#state.nodes.get(place.node);
    return node !== undefined && holdsVolume(node, name);
  }

  /**
   * Returns why the slot with these tasks must wait, if its last one was rejected for a volume that
   * its node still lacks. The node's list alone is no proof, because a plugin may fail to answer.
   */
  missingFor(slot: number, mounts: readonly DataMount[], tasks: readonly Task[]): Reason | null {
    const last = tasks.findLast(({ node }) => node !== null);
    if (last?.state !== "rejected" || reportCode(last) !== "volume-missing") return null;
    for (const { volume, node, nodeName } of mounts.flatMap(
      (each) => this.find(each, slot) ?? [],
    )) {
      const record = node === last.node ? this.#state.nodes.get(node) : undefined;
      if (last.usedVolumes.includes(volume) && record && lacksVolume(record, volume))
        return { code: "data-missing", volume, nodeName };
    }
    return null;
  }

  /** Whether the node has data with this name, which then belongs to some slot. */
  hasData(node: NodeId, name: string): boolean {
    return this.#nodesOf(name).has(node);
  }

  /** Whether more than one node has data with this name. Nodes that were removed count too. */
  isSpread(name: string): boolean {
    return this.#nodesOf(name).size > 1;
  }

  #nodesOf(name: string): Set<NodeId> {
    const nodes =
      this.#nodesWith.get(name) ??
      new Set(this.#state.volumes.where(nameOfVolume, name).map(({ node }) => node));
    this.#nodesWith.set(name, nodes);
    return nodes;
  }

  /** Returns the nodes whose engines have a volume of this name that belongs to no slot yet. */
  holdersOf(name: string): readonly NodeRecord[] {
    const all =
      this.#holders.get(name) ??
      [...this.#state.nodes.values()].filter((node) => holdsVolume(node, name));
    this.#holders.set(name, all);
    return all.filter(({ id }) => !this.hasData(id, name) && this.mayBegin(name, 1, id));
  }

  /** Remembers that this pass places the slot's data on a node, unless it is somewhere already. */
  plan(mount: DataMount, slot: number, node: NodeId, nodeName: string): void {
    if (this.find(mount, slot) !== undefined) return;
    this.#planned.set(volumeKey(mount.name, dataSlot(mount, slot)), {
      volume: mount.name,
      node,
      nodeName,
      isUsed: false,
    });
    this.#nodesOf(mount.name).add(node);
  }
}

/** The data that the tasks of one service use. */
export class ServiceData {
  readonly #places: DataPlaces;
  readonly #job: string;
  readonly #service: string;
  readonly #mounts: readonly DataMount[];
  readonly #tie: () => TiedNode | null;
  readonly group: DataGroup;

  constructor(
    places: DataPlaces,
    job: string,
    service: ServiceSpec,
    group: DataGroup,
    tie: () => TiedNode | null,
  ) {
    this.#tie = tie;
    this.#places = places;
    this.#job = job;
    this.#service = service.name;
    this.#mounts = dataMounts(job, service);
    this.group = group;
  }

  /** Returns the places of the data that the service itself mounts in this slot. */
  ownPlacesOf(slot: number): readonly DataPlace[] {
    return [
      ...this.#mounts.flatMap((mount) => this.#places.find(mount, slot) ?? []),
      ...this.#places.anonymousPlace(this.#job, this.#service, slot),
    ];
  }

  /** Returns the machine that a slot without data needs. Data goes first, so that it can move. */
  tieOf(slot: number): TiedNode | null {
    const tie = slot === 1 || this.group.isOnOneNode ? this.#tie() : null;
    return tie && this.placesOf(slot).length + this.foundFor(slot).length === 0 ? tie : null;
  }

  /** Returns why the slot must wait, if an operation holds its data. */
  holdOn(slot: number): Reason | null {
    const held = [...this.ownPlacesOf(slot), ...this.placesOf(slot)].find((place) => place.isHeld);
    return held ? { code: "data-held", volume: held.volume, nodeName: held.nodeName } : null;
  }

  /** Returns why the slot must not begin on the node, if it would find outdated data there. */
  outdatedOn(slot: number, node: NodeId, nodeName: string): Reason | null {
    const mount = this.#mounts.find(
      (each) => !this.#places.mayBegin(each.name, slot, node) && !this.#places.find(each, slot),
    );
    return mount ? { code: "data-outdated", volume: mount.name, nodeName } : null;
  }

  /**
   * Returns the places of a slot's data. The slot's task must run on the node of the first place. A
   * second place is returned only if it is on another node, which means that no node has all the
   * data. Returns an empty list if the slot has no data yet.
   */
  placesOf(slot: number): readonly DataPlace[] {
    const own = this.ownPlacesOf(slot);
    const [first] = own;
    if (first !== undefined) {
      const other = own.find(({ node }) => node !== first.node);
      return other === undefined ? [first] : [first, other];
    }
    // This slot has no data of its own yet. Use the place of the services that share the data.
    for (const mount of this.group.mounts) {
      const ownOnly = { ...mount, readOnly: false, isRelative: false, isCommon: false };
      const place = this.#places.find(this.#usesFirst(mount, slot) ? mount : ownOnly, slot);
      if (place !== undefined) return [place];
    }
    const [tie] = this.group.services.flatMap(({ name }) =>
      this.#places.anonymousPlace(this.#job, name, slot),
    );
    if (tie !== undefined) return [tie];
    const read = this.group.mounts.filter(({ readOnly }) => readOnly && slot === 1);
    return read.flatMap(({ name }) => this.#places.readPlace(this.#job, name) ?? []).slice(0, 1);
  }

  /** Whether the mount's service has this slot, and will use the first replica's data in it. */
  #usesFirst({ name, isCommon, replicas }: GroupMount, slot: number): boolean {
    return slot <= replicas && (isCommon || !this.#isWritten(name, slot));
  }

  /** Whether a service with at least this many replicas writes the data. */
  #isWritten(name: string, replicas: number): boolean {
    return this.group.mounts.some(
      (mount) => mount.name === name && !mount.readOnly && mount.replicas >= replicas,
    );
  }

  /**
   * Returns the slot's volumes that exist on some nodes but have no record. If the slot has no
   * place yet, includes the volumes of services that share its data.
   */
  foundFor(slot: number): readonly FoundVolume[] {
    const mounts = this.placesOf(slot).length > 0 ? this.#mounts : this.group.mounts;
    return mounts.flatMap((mount) => {
      if (mount.isPath || this.#places.find(mount, slot) !== undefined) return [];
      // If another replica has the volume already, the user has excluded the remaining copies.
      const isChosen = this.#places.find(mount, 1) !== undefined;
      if (isChosen && this.placesOf(slot).length > 0) return [];
      const nodes = this.#places
        .holdersOf(mount.name)
        .filter((node) => !isChosen || this.isForAll(node));
      return nodes.length === 0 ? [] : [{ volume: mount.name, nodes }];
    });
  }

  /** See `DataPlaces.missingFor`. */
  missingFor(slot: number, tasks: readonly Task[]): Reason | null {
    return this.#places.missingFor(slot, this.#mounts, tasks);
  }

  /** Whether all services that share the data may run on the node. */
  isForAll(node: NodeRecord): boolean {
    return this.group.services.every((service) => isEligible(node, service));
  }

  /**
   * Whether the slot's task may leave its node. It may if it has never started there and no other
   * service shares the data.
   */
  mayLeave(slot: number): boolean {
    return this.group.services.length === 1 && this.placesOf(slot).every(({ isUsed }) => !isUsed);
  }

  /**
   * Whether another slot has its data on this node. Two replicas must not write to the same data,
   * and a writer follows the readers of its slot. Ask only for a slot that has no data yet.
   */
  isTakenOn(node: NodeId): boolean {
    if (this.group.mounts.some(({ name }) => !this.#places.mayBegin(name, 1, node))) return true;
    return this.#mounts.some(
      ({ name, readOnly }) =>
        (!readOnly || this.#isWritten(name, 0)) && this.#places.hasData(node, name),
    );
  }

  /**
   * Whether the first replica could still lose its found data. Its record goes if its task ends
   * without a start, and data that another slot has by then is not found again.
   */
  mayLoseFound(): boolean {
    return this.group.mounts.some(({ name }) => this.#places.isOnlyFound(name));
  }

  /** Whether the replicas already have separate data, on several nodes. */
  isSpread(): boolean {
    return this.#mounts.some(({ name }) => this.#places.isSpread(name));
  }

  plan(slot: number, node: NodeId, nodeName: string): void {
    for (const mount of this.#mounts) this.#places.plan(mount, slot, node, nodeName);
  }
}
