import type { ClusterState } from "../../state/cluster.ts";
import type { ConfigKind } from "../../state/services/config.ts";
import type { NetworkSpec } from "../../state/spec.ts";
import { swarmNetworkId } from "../../state/swarm/ids.ts";
import { swarmConfigName } from "../../state/swarm/names.ts";
import {
  configEntries,
  jobTerm,
  networkEntries,
  type NetworkEntry,
  serviceEntries,
  stackOf,
} from "../../node/docker-api/catalog.ts";
import { INGRESS, PREDEFINED } from "../../node/docker-api/objects/network-shape.ts";
import { nameTerm, referenceSearch, stackTerm } from "../../node/docker-api/search.ts";

interface Reference {
  readonly id: string;
  readonly name: string;
}

export interface NetworkReference extends Reference {
  /** What each service that joins the network must know about it. */
  readonly settings?: Omit<NetworkSpec, "name">;
  readonly ignoredSubnets?: readonly string[] | undefined;
  /** The job whose Compose file declares the network. Absent if a user has created it. */
  readonly job?: string | undefined;
}

export interface FileReference extends Reference {
  /** The job with which the content came. Absent if a user has created it. */
  readonly job?: string | undefined;
}

export interface ServiceReference {
  /** The name for Docker's tools. */
  readonly name: string;
  readonly job: string;
  readonly service: string;
  readonly stack: string | undefined;
}

/**
 * The things that a spec can refer to, and the names that a new service cannot have. Each function
 * returns at least those things that the name or id may mean.
 */
export interface References {
  readonly networks: (reference: string) => readonly NetworkReference[];
  /** The id of the network with exactly this name. */
  readonly networkId: (name: string) => string;
  readonly files: (kind: ConfigKind, reference: string) => readonly FileReference[];
  /** `name` may be that of a service, a job or a stack. */
  readonly services: (name: string) => readonly ServiceReference[];
}

export const NO_REFERENCES: References = {
  networks: () => [],
  networkId: (name) => swarmNetworkId(name, undefined),
  files: () => [],
  services: () => [],
};

export function referencesOf(state: ClusterState): References {
  const builtIn = [...PREDEFINED, INGRESS];
  return {
    networks: (reference) => {
      const all = [...networkEntries(state, referenceSearch(reference)), ...builtIn];
      return [...new Map(all.map((each) => [each.name, networkReference(each)])).values()];
    },
    networkId: (name) =>
      builtIn.find((each) => each.name === name)?.id ??
      swarmNetworkId(name, state.networks.get(name)),
    files: (kind, reference) =>
      configEntries(state, kind, referenceSearch(reference)).map(({ id, config }) => ({
        id,
        name: swarmConfigName(config),
        job: config.job ?? undefined,
      })),
    services: (wanted) =>
      serviceEntries(state, [nameTerm(wanted), jobTerm(wanted), stackTerm(wanted)]).map(
        ({ name, job, spec }) => ({
          name,
          job: job.name,
          service: spec.name,
          stack: stackOf(job.name, spec),
        }),
      ),
  };
}

function networkReference(entry: NetworkEntry): NetworkReference {
  const { id, name, record } = entry;
  if (record !== undefined)
    return {
      id,
      name,
      settings: {
        isInternal: record.isInternal,
        isAttachable: record.isAttachable,
        ...(Object.keys(record.driverOptions ?? {}).length > 0 && {
          driverOptions: record.driverOptions,
        }),
      },
      ignoredSubnets: record.ignoredSubnets,
    };
  const owner = entry.members.find(({ network }) => network.isExternal !== true);
  if (owner === undefined) return { id, name, settings: { isExternal: true } };
  const { isInternal, isAttachable, driver, driverOptions, labels, hasIpv4, hasIpv6, ipam } =
    owner.network;
  const settings = {
    isInternal,
    isAttachable,
    driver,
    driverOptions,
    labels,
    hasIpv4,
    hasIpv6,
    ipam,
  };
  return { id, name, settings, job: owner.service.job.name };
}

/** Finds a config or secret by Docker's name. The job's own content wins over any other. */
export function findFile(
  references: References,
  kind: ConfigKind,
  job: string,
  name: string,
): FileReference | undefined {
  const found = references.files(kind, name).filter((each) => each.name === name);
  return (
    found.find((each) => each.job === job) ??
    found.find((each) => each.job === undefined) ??
    found[0]
  );
}
