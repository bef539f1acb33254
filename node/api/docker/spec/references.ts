import type { ClusterState } from "../../../../state/cluster.ts";
import type { ConfigKind } from "../../../../state/config.ts";
import type { NetworkSpec } from "../../../../state/spec.ts";
import { STACK_LABEL, swarmConfigName } from "../../../../state/swarm/names.ts";
import { configEntries, networkEntries, type NetworkEntry, serviceEntries } from "../catalog.ts";
import { INGRESS, PREDEFINED } from "../objects/network-shape.ts";

interface Reference {
  readonly id: string;
  readonly name: string;
}

export interface NetworkReference extends Reference {
  /** What each service that joins the network must know about it. */
  readonly settings?: Omit<NetworkSpec, "name">;
  /** The job whose Compose file declares the network. Absent if a user has created it. */
  readonly job?: string | undefined;
}

export interface FileReference extends Reference {
  /** The job with which the content came. Absent if a user has created it. */
  readonly job?: string | undefined;
}

/** The things that a spec can refer to, and the names that a new service cannot have. */
export interface References {
  readonly networks: readonly NetworkReference[];
  readonly configs: readonly FileReference[];
  readonly secrets: readonly FileReference[];
  readonly services: readonly {
    /** The name for Docker's tools. */
    readonly name: string;
    readonly job: string;
    readonly service: string;
    readonly stack: string | undefined;
  }[];
}

export const NO_REFERENCES: References = { networks: [], configs: [], secrets: [], services: [] };

export function referencesOf(state: ClusterState): References {
  const files = (kind: ConfigKind): readonly FileReference[] =>
    configEntries(state, kind).map(({ id, config }) => ({
      id,
      name: swarmConfigName(config),
      job: config.job ?? undefined,
    }));
  const networks = [...networkEntries(state), ...PREDEFINED, INGRESS];
  return {
    networks: [...new Map(networks.map((each) => [each.name, networkReference(each)])).values()],
    configs: files("config"),
    secrets: files("secret"),
    services: serviceEntries(state).map(({ name, job, spec }) => ({
      name,
      job: job.name,
      service: spec.name,
      stack: spec.swarmName === undefined ? job.name : spec.labels?.[STACK_LABEL],
    })),
  };
}

function networkReference({ id, name, record, members }: NetworkEntry): NetworkReference {
  if (record !== undefined)
    return {
      id,
      name,
      settings: { isInternal: record.isInternal, isAttachable: record.isAttachable },
    };
  const owner = members.find(({ network }) => network.isExternal !== true);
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
  files: readonly FileReference[],
  job: string,
  name: string,
): FileReference | undefined {
  const found = files.filter((each) => each.name === name);
  return (
    found.find((each) => each.job === job) ??
    found.find((each) => each.job === undefined) ??
    found[0]
  );
}
