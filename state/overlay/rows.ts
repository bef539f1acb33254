import type { DataOf } from "../schemas/data-of.ts";
import type {
  endpointRowSchema,
  engineBindingsSchema,
  firewallFactsSchema,
  ingressPortSchema,
  keptPortSchema,
  overlayChangeSchema,
  overlayFactsSchema,
  overlayUpdateSchema,
  peerRowSchema,
  serviceRowSchema,
  takenPortSchema,
} from "../schemas/overlay/overlay.ts";

export type OverlayFacts = DataOf<typeof overlayFactsSchema>;
export interface PeerRow extends DataOf<typeof peerRowSchema> {}
export interface ServiceRow extends DataOf<typeof serviceRowSchema> {}
export interface EndpointRow extends DataOf<typeof endpointRowSchema> {}
export interface IngressPort extends DataOf<typeof ingressPortSchema> {}
export interface TakenPort extends DataOf<typeof takenPortSchema> {}
export interface KeptPort extends DataOf<typeof keptPortSchema> {}
export type HostPort = Pick<IngressPort, "host" | "protocol">;
export interface FirewallFacts extends DataOf<typeof firewallFactsSchema> {}
export type PortBarrier = FirewallFacts["barriers"][number];
export interface EngineBindings extends DataOf<typeof engineBindingsSchema> {}
export interface OverlayChange extends DataOf<typeof overlayChangeSchema> {}
export interface OverlayUpdate extends DataOf<typeof overlayUpdateSchema> {}

/** Identifies a published port, such as `80/tcp`. */
export function portName({ host, protocol }: HostPort): string {
  return `${host}/${protocol}`;
}

const INNER_PORTS: WeakMap<readonly IngressPort[], ReadonlyMap<string, number>> = new WeakMap();

/** Returns the container's port for a published one such as `80/tcp`. A row can have thousands. */
export function innerPort({ ports }: Pick<ServiceRow, "ports">, name: string): number | undefined {
  const known =
    INNER_PORTS.get(ports) ?? new Map(ports.map((port) => [portName(port), port.container]));
  INNER_PORTS.set(ports, known);
  return known.get(name);
}
