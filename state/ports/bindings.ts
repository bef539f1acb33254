import { isLoopbackHost } from "../../lib/net/loopback.ts";
import type { Rows } from "../collections/indexed-map.ts";
import type { NodeId } from "../ids.ts";
import { networksOfJob } from "../indexes.ts";
import type { Job } from "../jobs/job.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { isWorker } from "../nodes/role.ts";
import { ipv4Schema } from "../schemas/overlay/overlay.ts";
import type { PortSpec, ServiceSpec } from "../spec.ts";
import { isLoopbackPort } from "./kept-ports.ts";
import { BINDING_OPTION } from "../overlay/network-options.ts";
import { networkKey, type NetworkRecord, networksOf } from "../overlay/networks.ts";

/* Finds where Docker would publish the ports of a service. */

export interface Surroundings {
  readonly jobs: Rows<string, Job>;
  readonly networks: ReadonlyMap<string, NetworkRecord>;
  readonly nodes: ReadonlyMap<NodeId, NodeRecord>;
  /** The nodes on which the job runs, or ran under Compose. Empty if it is new. */
  readonly homes: ReadonlySet<NodeId | null>;
  /** Whether the service has a port on all addresses of these nodes already. */
  readonly isOpen: boolean;
}

/** `node` is set if the address exists only there. */
export type Binding = "none" | "all" | { readonly address: string; readonly node?: NodeId };

/** `none`: Docker publishes no port of a container that is only in internal networks. */
export function bindingOf(job: string, service: ServiceSpec, around: Surroundings): Binding {
  const mode = service.options.networkMode;
  if (mode === "bridge" || mode === "default") return ofEngines("defaultBridge", around);
  const bridges = networksOf(service).flatMap((own) => {
    if (own.driver !== undefined) return [];
    const key = networkKey(job, own);
    const ofOthers = around.jobs
      .where(networksOfJob, key)
      .filter(({ name }) => name !== job)
      .flatMap(({ name, spec }) =>
        spec.services.flatMap(networksOf).filter((each) => networkKey(name, each) === key),
      );
    const declared = [own, around.networks.get(key) ?? own, ...ofOthers];
    return { key, priority: own.gatewayPriority ?? 0, declared };
  });
  if (bridges.length === 0) return "all";
  // Docker publishes through the network that is the container's gateway.
  const [gateway] = bridges
    .filter(({ declared }) => !declared.some(({ isInternal }) => isInternal))
    .toSorted((a, b) => b.priority - a.priority || (a.key < b.key ? -1 : 1));
  if (gateway === undefined) return "none";
  const address = gateway.declared
    .map(({ driverOptions }) => ipv4Schema.safeParse(driverOptions?.[BINDING_OPTION]).data)
    .find((each) => each !== undefined);
  if (address === undefined) return ofEngines("networks", around);
  return address === "0.0.0.0" ? "all" : { address };
}

/**
 * A task may move to any full member, so the setting of each counts. But a machine that joins
 * must not close a port that is open elsewhere.
 */
function ofEngines(kind: "networks" | "defaultBridge", around: Surroundings): Binding {
  const all = [...around.nodes.values()].toSorted((a, b) => a.raftId - b.raftId);
  const others = around.isOpen ? [] : all.filter((node) => node.mayWork && !isWorker(node));
  for (const { id, engineBindings } of [
    ...all.filter((node) => around.homes.has(node.id)),
    ...others,
  ]) {
    const address = engineBindings?.[kind];
    if (address !== undefined) return isLoopbackHost(address) ? { address } : { address, node: id };
  }
  return "all";
}

/** Whether the binding keeps a port from machines that would reach it otherwise. */
export function isNarrowed(port: PortSpec, binding: Binding): boolean {
  if (binding === "none") return !isLoopbackPort(port);
  return binding !== "all" && port.address === undefined && port.isWildcard !== true;
}
