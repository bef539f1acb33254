import type { ClusterState } from "../../state/cluster.ts";
import { type FoundPath, foundPathsOf } from "../../state/jobs/host-paths.ts";
import { type NodeId, slotName } from "../../state/ids.ts";
import type { Job } from "../../state/jobs/job.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { dataMounts } from "../../state/tasks/volume.ts";
import type { FailedNodes } from "../failed-nodes.ts";
import type { DataPlaces } from "./data-places.ts";
import { isEligible } from "./filter.ts";
import type { NodeDraft } from "./node-draft.ts";
import { pathGroups } from "./path-groups.ts";
import { isLive } from "../../state/tasks/task.ts";

/** Knows near which files the tasks of one service should run. See decision 0031. */
export interface PathHome {
  /**
   * Returns the nodes among `possible` that have most of what the slot's task needs. Null if none
   * of them is better than the others.
   */
  readonly best: (
    slot: number,
    possible: readonly NodeDraft[],
    failed: FailedNodes,
  ) => readonly NodeDraft[] | null;
  /** Remembers that this pass places the slot's task on the node. */
  readonly plan: (slot: number, node: NodeId) => void;
}

type Wish = (node: NodeRecord) => boolean;

/** Gives out the homes of services during one pass. */
export class PathHomes {
  readonly #state: ClusterState;
  readonly #places: DataPlaces;
  readonly #groups = new Map<Job, ReadonlyMap<string, readonly ServiceSpec[]>>();
  /** By the name of the slot. */
  readonly #planned = new Map<string, NodeId>();

  constructor(state: ClusterState, places: DataPlaces) {
    this.#state = state;
    this.#places = places;
  }

  /** Null if no path of a machine matters to the service. */
  of(job: Job, service: ServiceSpec): PathHome | null {
    const group = this.#groupsOf(job).get(service.name);
    if (group === undefined) return null;
    return {
      best: (slot, possible, failed) => {
        let left = possible;
        for (const wish of this.#wishes(job, service, group, slot, failed)) {
          if (left.length <= 1) break;
          const granted = left.filter(({ record }) => wish(record));
          if (granted.length > 0) left = granted;
        }
        return left.length < possible.length ? left : null;
      },
      plan: (slot, node) => void this.#planned.set(slotName(job.name, service.name, slot), node),
    };
  }

  #groupsOf(job: Job): ReadonlyMap<string, readonly ServiceSpec[]> {
    let groups = this.#groups.get(job);
    if (groups === undefined) {
      const hasMounts = job.spec.services.some(({ volumes }) => volumes.length > 0);
      groups = hasMounts ? pathGroups(job) : new Map();
      this.#groups.set(job, groups);
    }
    return groups;
  }

  /**
   * Yields the most important wish first. A failure on a node does not outweigh the files there,
   * because the task would start without them.
   */
  *#wishes(
    job: Job,
    service: ServiceSpec,
    group: readonly ServiceSpec[],
    slot: number,
    failed: FailedNodes,
  ): Generator<Wish> {
    yield* holders(foundPathsOf(job, [service]), "content");
    const writers = group.filter((each) => dataMounts(job.name, each).length > 0);
    // A reader with more replicas than the writers reads the first replica's files.
    const shared = writers.some(({ replicas }) => replicas >= slot) ? slot : 1;
    for (const other of new Set([...writers, ...group])) {
      const isOwnSlot = other.name === service.name && shared === slot;
      const node = isOwnSlot || writers.length === 0 ? null : this.#nodeOf(job, other, shared);
      if (node !== null) yield ({ id }) => id === node;
    }
    const found = foundPathsOf(job, group);
    yield* holders(found, "content");
    // The other wishes protect no files, so they give way to any reason against a node.
    const isSound: Wish = ({ id, availability, diskPressure }) =>
      !failed.has(id) && availability === undefined && diskPressure === null;
    const isForAll: Wish = (node) => group.every((each) => isEligible(node, each));
    for (const wish of [...(group.length > 1 ? [isForAll] : []), ...holders(found, "empty")])
      yield (node) => isSound(node) && wish(node);
  }

  #nodeOf(job: Job, service: ServiceSpec, slot: number): NodeId | null {
    const [place] = dataMounts(job.name, service).flatMap(
      (mount) => this.#places.find(mount, slot) ?? [],
    );
    return (
      place?.node ??
      this.#planned.get(slotName(job.name, service.name, slot)) ??
      this.#state.tasksOfSlot(job.name, service.name, slot).findLast(isLive)?.node ??
      null
    );
  }
}

function holders(found: readonly FoundPath[], wanted: FoundPath["kind"]): readonly Wish[] {
  return found.flatMap(({ kind, nodes }): readonly Wish[] =>
    kind === wanted ? [({ id }) => nodes.includes(id)] : [],
  );
}
