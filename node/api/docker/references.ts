import type { ClusterState } from "../../../state/cluster.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import { demandableRoles } from "../../../state/services/constraint.ts";
import { swarmNetworkId } from "../../../state/swarm/ids.ts";
import { swarmConfigName } from "../../../state/swarm/names.ts";
import type { NetworkReference, References } from "../../../compose/swarm/references.ts";
import {
  configEntries,
  jobTerm,
  networkEntries,
  type NetworkEntry,
  serviceEntries,
  servicesIn,
  stackOf,
} from "./catalog.ts";
import { INGRESS, PREDEFINED } from "./objects/network-shape.ts";
import { nameTerm, referenceSearch, stackTerm } from "./search.ts";
import { type JobService } from "../../../state/jobs/service-index.ts";

export function referencesOf(state: ClusterState): References {
  const builtIn = [...PREDEFINED, INGRESS];
  return {
    roles: () => demandableRoles([...state.nodes.values()].some(isWorker)),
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
    namesInJob: (job, name) =>
      servicesIn(state, state.jobs.inOrder(new Set([job])), (rows) =>
        rows.where(shortNameOf, name.toLowerCase()),
      ).map(({ spec }) => spec.name),
  };
}

function shortNameOf({ spec }: JobService): readonly string[] {
  return [spec.name.toLowerCase()];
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
