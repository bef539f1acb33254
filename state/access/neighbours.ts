import type { IndexOf, Rows } from "../collections/indexed-map.ts";
import { nameOfVolume, networksOfJob } from "../indexes.ts";
import { type Route, routeKey, routesOfJob } from "../ingress/routes.ts";
import type { JobVersion } from "../jobs/job-history.ts";
import type { Job } from "../jobs/job.ts";
import {
  aliasesIn,
  internalKeys,
  networkKey,
  type NetworkRecord,
  networksOf,
} from "../overlay/networks.ts";
import { referencesOf } from "../schemas/services/sidecar.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import { swarmServiceName } from "../swarm/names.ts";
import { engineVolumeName, withTemplate } from "../tasks/volume.ts";
import { coversJob, type TokenRights } from "../tokens.ts";
import { byService, type JobIndex } from "../jobs/service-index.ts";
import type { DataState } from "../data/records.ts";
import { type Need, orSite, pathNeed } from "./grants.ts";
import { asHomePath } from "../jobs/home.ts";
import { predates } from "../replay-rules.ts";

const TIME_ZONE_FILES: readonly string[] = ["/etc/localtime", "/etc/timezone"];

/** The part of the replicated state that the rights of a token depend on. */
export interface AccessState extends DataState {
  readonly networks: Rows<string, NetworkRecord>;
  versionsOf(job: string): readonly JobVersion[];
}

/**
 * Tells which names are a job's own, and which belong to other jobs. What the job has already stays
 * its own when another job begins to use it too.
 */
export class Neighbours {
  readonly job: string;
  readonly #state: AccessState;
  readonly #rights: Pick<TokenRights, "jobs">;
  readonly #exposed: ReadonlySet<string>;
  /** By the key of a network. */
  readonly #takenNames = new Map<string, ReadonlySet<string>>();

  /** `exposed` are the paths in the job's home that a link could lead out of it. */
  constructor(
    state: AccessState,
    rights: Pick<TokenRights, "jobs">,
    job: string,
    exposed: Iterable<string> = [],
  ) {
    this.#exposed = new Set(exposed);
    this.#state = state;
    this.#rights = rights;
    this.job = job;
  }

  /** `name` is that on the engine. */
  ownsVolume(name: string): boolean {
    const records = this.#state.volumes.where(nameOfVolume, name);
    if (!this.#isInNamespace(name)) return false;
    if (this.#has(volumesOfJob, name)) return true;
    if (records.length === 0) return this.#others(volumesOfJob, name).length === 0;
    return records.every(({ job }) => job === this.job);
  }

  /** The need of a mount or a seed. The grant `site` covers the job's home, and the time zone. */
  pathNeed(source: string, isReadOnly: boolean): Need {
    const [need, path] = [pathNeed(source, isReadOnly), asHomePath(this.job, source)];
    const isOfSite =
      path === null ? isReadOnly && TIME_ZONE_FILES.includes(source) : !this.#exposed.has(path);
    return isOfSite && !predates(this.#state.featureLevel, "site-grants") ? orSite(need) : need;
  }

  ownsNetwork(key: string): boolean {
    if (!this.#isInNamespace(key)) return false;
    return (
      this.#has(networksOfJob, key) || !(this.sharesNetwork(key) || this.#state.networks.has(key))
    );
  }

  sharesNetwork(key: string): boolean {
    return this.#others(networksOfJob, key).length > 0;
  }

  /** Whether somebody else has already cut this network off from the outside. */
  isInternal(key: string): boolean {
    return (
      this.#state.networks.get(key)?.isInternal === true ||
      this.#others(networksOfJob, key).some(({ spec }) => internalKeys(spec).includes(key))
    );
  }

  /** Whether a new name in a network would also get the connections to another job's service. */
  isNameTaken(key: string, name: string): boolean {
    const taken = this.#takenNames.get(key) ?? this.#namesOfOthers(key);
    this.#takenNames.set(key, taken);
    // The names of replicas end with their number.
    return taken.has(name) || taken.has(name.replace(/(?<=[-_])\d+$/, ""));
  }

  /** `container:NAME` finds a container by this name, whichever job it has. */
  isContainerNameTaken(name: string): boolean {
    return !this.#has(containersOfJob, name) && this.#others(containersOfJob, name).length > 0;
  }

  /** Whether a new route would take requests from a job that is not the token's. */
  sharesDomain(route: Route): boolean {
    const { jobs } = this.#state;
    const wildcard = route.domain.replace(/^[^.]+/, "*");
    return (
      !this.#has(routesOfJob, routeKey(route)) &&
      jobs
        .where(domainsOfJob, route.domain, wildcard)
        .some(({ name }) => !coversJob(this.#rights, name, jobs))
    );
  }

  /** `a_b_c` is a name of the job `a`, unless there is a job `a_b`. */
  #isInNamespace(name: string): boolean {
    if (!name.startsWith(`${this.job}_`) || name.includes("*")) return false;
    return [...name.matchAll(/[_.]/g)].every(
      ({ index }) => index <= this.job.length || !this.#state.jobs.has(name.slice(0, index)),
    );
  }

  #has(index: IndexOf<Job>, term: string): boolean {
    return this.#state.jobs.where(index, term).some(({ name }) => name === this.job);
  }

  #others(index: IndexOf<Job>, term: string): readonly Job[] {
    const { jobs } = this.#state;
    return jobs
      .where(index, term)
      .filter(({ name }) => !coversJob({ jobs: [this.job] }, name, jobs));
  }

  #namesOfOthers(key: string): ReadonlySet<string> {
    const own = this.#state.jobs.get(this.job);
    const kept = new Set(own === undefined ? [] : namesOfJob(own, key));
    const others = this.#others(networksOfJob, key).flatMap((job) => namesOfJob(job, key));
    return new Set(others.filter((name) => !kept.has(name)));
  }
}

/** The name of a volume on the engine. A `*` stands for each template that is not known yet. */
export function volumeNameOf(
  job: string,
  service: ServiceSpec,
  volume: Extract<VolumeSpec, { kind: "named" }>,
): string {
  const name = engineVolumeName(job, volume);
  const filled = withTemplate(name, "Service.Name", swarmServiceName(job, service));
  return filled.replaceAll(/\{\{[^{}]*\}\}/g, "*");
}

export const volumesOfJob: JobIndex = byService((service, job) =>
  service.volumes.flatMap((each) =>
    each.kind === "named" ? volumeNameOf(job, service, each) : [],
  ),
);

function containersOfJob({ spec }: Job): readonly string[] {
  return spec.services.flatMap(({ options }) => [
    ...(options.containerName === undefined ? [] : [options.containerName]),
    ...referencesOf(options).flatMap(({ kind, name }) => (kind === "container" ? name : [])),
  ]);
}

export function domainsOfJob({ spec }: Job): readonly string[] {
  return spec.services.flatMap(({ routes = [] }) => routes.map(({ domain }) => domain));
}

/** The names of a job's services in one network. Those of replicas lack their number. */
function namesOfJob({ name: job, spec }: Job, key: string): readonly string[] {
  return spec.services.flatMap((service) => {
    const network = networksOf(service).find((each) => networkKey(job, each) === key);
    if (network === undefined) return [];
    const { name } = service;
    const usual = [name, `${job}_${name}`, `${job}-${name}-`, `${job}_${name}_`];
    return [...usual, ...aliasesIn(network, service)].map((each) => each.toLowerCase());
  });
}
