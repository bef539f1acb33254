import type { ClusterState } from "../../../../state/cluster.ts";
import { networkKey } from "../../../../state/overlay/networks.ts";
import { ingressPorts } from "../../../../state/overlay/membership.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { shownNetworks } from "../../../../compose/swarm/networks.ts";
import {
  type NetworkEntry,
  networkNamed,
  type ServiceEntry,
  serviceEntries,
  servicesIn,
} from "../catalog.ts";
import { INGRESS } from "../objects/network-shape.ts";
import { referenceSearch } from "../search.ts";
import { pick, type References } from "../../../../compose/swarm/references.ts";
import { showSpec } from "../../../../compose/swarm/show.ts";
import type { DockerSpec } from "../../../../compose/swarm/shape.ts";
import { referencesOf } from "../references.ts";

const scenes = new WeakMap<ClusterState, Scene>();

export function sceneOf(state: ClusterState): Scene {
  const known = scenes.get(state);
  if (known?.index === state.lastIndex) return known;
  const scene = new Scene(state);
  scenes.set(state, scene);
  return scene;
}

/**
 * The look-ups for a state until its next change. Requests share them, because a proxy asks for the
 * tasks of each service separately.
 */
export class Scene {
  readonly state: ClusterState;
  readonly index: number;
  readonly references: References;
  readonly #networks = new Map<string, NetworkEntry>();

  constructor(state: ClusterState) {
    this.state = state;
    this.index = state.lastIndex;
    this.references = referencesOf(state);
  }

  /** Finds a service by a client's reference. Throws if there is none. */
  pick(reference: string): ServiceEntry {
    return pick("service", serviceEntries(this.state, referenceSearch(reference)), reference);
  }

  service(job: string, name: string): ServiceEntry | undefined {
    const jobs = this.state.jobs.inOrder(new Set([job]));
    const entries = servicesIn(this.state, jobs, (rows) => rows.inOrder(new Set([name])));
    return entries.find(({ spec }) => spec.name === name);
  }

  #network(name: string): NetworkEntry | undefined {
    const entry = this.#networks.get(name) ?? networkNamed(this.state, name);
    if (entry !== undefined) this.#networks.set(name, entry);
    return entry;
  }

  show(job: string, spec: ServiceSpec): DockerSpec {
    return showSpec(this.references, job, spec);
  }

  /** `isOverlay` is false for a network such as macvlan, in which the engine chooses addresses. */
  networks(
    job: string,
    spec: ServiceSpec,
  ): readonly { readonly entry: NetworkEntry; readonly isOverlay: boolean }[] {
    const joined = shownNetworks(spec).flatMap((network) => {
      const entry = this.#network(networkKey(job, network));
      return entry === undefined ? [] : { entry, isOverlay: network.driver === undefined };
    });
    return ingressPorts(spec).length === 0
      ? joined
      : [{ entry: INGRESS, isOverlay: true }, ...joined];
  }
}

export function isStopped({ job, spec }: ServiceEntry): boolean {
  return job.stopped.includes(spec.name);
}

/** The spec that clients see. Swarm has no stopped services, so they have no replicas. */
export function apparentSpec(service: ServiceEntry): ServiceSpec {
  const { spec } = service;
  return isStopped(service) && spec.type === "service" ? { ...spec, replicas: 0 } : spec;
}
