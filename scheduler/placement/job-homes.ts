import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import { foundPathsOf } from "../../state/jobs/host-paths.ts";
import type { Job } from "../../state/jobs/job.ts";
import { isGlobal } from "../../state/services/slots.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import {
  anonymousName,
  anonymousTargets,
  dataMounts,
  volumeKey,
} from "../../state/tasks/volume.ts";
import { isLive } from "../../state/tasks/task.ts";
import type { DataPlaces } from "./data-places.ts";
import { machineTies } from "../../state/data/ties.ts";

/**
 * The single services of a job that have data. They prefer one node, so that only one machine can
 * take the job down, and their data is lost or saved together. Services that need things of their
 * machine belong to them, and begin where the job was submitted.
 */
export interface JobHome {
  readonly services: ReadonlyMap<string, ServiceSpec>;
  /** Where they have their data, including the steps that this pass has planned. */
  readonly nodes: Set<NodeId>;
}

/** Gives out the homes of jobs during one pass. */
export class JobHomes {
  readonly #state: ClusterState;
  readonly #places: DataPlaces;
  readonly #homes = new Map<Job, JobHome>();

  constructor(state: ClusterState, places: DataPlaces) {
    this.#state = state;
    this.#places = places;
  }

  /** Null if the service has no such company. */
  of(job: Job, service: ServiceSpec): JobHome | null {
    if (!isSingle(service)) return null;
    if (service.volumes.length === 0 && !this.#isTied(job, service)) return null;
    const home = this.#homes.get(job) ?? this.#find(job);
    this.#homes.set(job, home);
    const hasCompany = home.services.size > 1 || job.caller !== undefined;
    return hasCompany && home.services.has(service.name) ? home : null;
  }

  #isTied(job: Job, service: ServiceSpec): boolean {
    return this.#state.featureLevel >= 5 && machineTies(job, service).length > 0;
  }

  #find(job: Job): JobHome {
    const singles = job.spec.services.filter(
      (each) => isSingle(each) && (this.#dataOf(job, each) !== "" || this.#isTied(job, each)),
    );
    // Services that are alike but for their data, as db1 and db2, are replicas of each other.
    const services = [...Map.groupBy(singles, likenessOf).values()]
      .filter((alike) => new Set(alike.map((each) => this.#dataOf(job, each))).size === 1)
      .flat();
    return {
      services: new Map(services.map((each) => [each.name, each])),
      nodes: new Set(
        [job.caller ?? [], ...services.map((each) => this.#nodesOf(job, each))].flat(),
      ),
    };
  }

  /** Names the data in one text. The volumes of an image are known only after a start. */
  #dataOf(job: Job, service: ServiceSpec): string {
    const mounted = dataMounts(job.name, service).map(({ name }) => name);
    if (mounted.length > 0) return mounted.toSorted().join();
    const name = anonymousName(job.name, service.name);
    const isDeclared = anonymousTargets(service.volumes).length > 0;
    return isDeclared || this.#state.volumes.has(volumeKey(name, 1)) ? name : "";
  }

  #nodesOf(job: Job, service: ServiceSpec): readonly NodeId[] {
    const mounts = dataMounts(job.name, service);
    const node =
      mounts.flatMap((mount) => this.#places.find(mount, 1) ?? [])[0]?.node ??
      this.#state.tasksOfSlot(job.name, service.name, 1).findLast(isLive)?.node;
    if (typeof node === "string") return [node];
    // A service that is placed later will go where its data was found.
    return [
      ...mounts.map(({ name, isPath }) =>
        isPath ? [] : this.#places.holdersOf(name).map(({ id }) => id),
      ),
      ...foundPathsOf(job, [service]).map(({ kind, nodes }) => (kind === "content" ? nodes : [])),
    ].flatMap((nodes) => (nodes.length === 1 ? nodes : []));
  }
}

function isSingle(service: ServiceSpec): boolean {
  return service.replicas === 1 && !isGlobal(service);
}

function likenessOf({ name, image, volumes }: ServiceSpec): string {
  return [image ?? name, ...volumes.map(({ target }) => target).toSorted()].join(" ");
}
