import type { NodeRecord } from "../nodes/node-record.ts";
import type { ServiceSpec } from "../spec.ts";
import { TASKS_PER_SUBNET } from "./addresses.ts";
import type { IngressPort } from "./rows.ts";

/** Whether a node carries the overlay. */
export function carries({ overlay, subnet }: NodeRecord): boolean {
  return overlay?.kind === "on" && subnet !== undefined;
}

/** Completes the sentence "The node has no overlay, because". Null if it has one. */
export function whyNoOverlay(node: NodeRecord): string | null {
  if (carries(node)) return null;
  if (node.overlay?.kind === "on") return "the cluster's range has no subnet left for it";
  return node.overlay?.reason ?? "it has not reported yet";
}

/** Whether each task of the service gets an address. */
export function needsAddress({ overlay }: ServiceSpec): boolean {
  return overlay !== undefined && overlay.address !== null;
}

/** Whether the overlay allows one more task on a node, which has `addresses` in use. */
export function overlayHasRoom(node: NodeRecord, addresses: number, service: ServiceSpec): boolean {
  if (service.overlay === undefined) return true;
  return carries(node) && (!needsAddress(service) || addresses < TASKS_PER_SUBNET);
}

/** The number at which all nodes answer a service's port. Null if only its task's node does. */
export function ingressHost({ overlay }: ServiceSpec, index: number): number | null {
  return overlay?.ports[index] ?? null;
}

export function ingressPorts(service: ServiceSpec): readonly IngressPort[] {
  const own = service.ports.flatMap(({ container, protocol }, i) => {
    const host = ingressHost(service, i);
    return host === null ? [] : { host, container, protocol };
  });
  return [...own, ...morePorts(service)];
}

/** Under Compose, each replica takes one port of a range. Here they all lead to the service. */
export function morePorts({ overlay }: Pick<ServiceSpec, "overlay">): readonly IngressPort[] {
  return overlay?.morePorts ?? [];
}

/** The port that a client probably wants: the first published one, or else the first exposed. */
export function mainPort({ ports, options }: ServiceSpec): number | null {
  const exposed = options.expose?.[0];
  return ports[0]?.container ?? (exposed === undefined ? null : Number.parseInt(exposed, 10));
}
