import type { EndpointRow, IngressPort } from "../../../state/overlay/rows.ts";

/* What the API says about networks. The rules of types.ts apply. */

/** A node's part in the overlay, as the cluster has recorded it. */
export type NodeOverlayView =
  | {
      readonly status: "on";
      readonly subnet: string;
      /** The UDP port of the tunnel. */
      readonly port: number;
      /** The names of the nodes to which the tunnel has no direct path. */
      readonly unreachable: readonly string[];
    }
  | { readonly status: "off"; readonly reason: string; readonly hint: string };

/** What a node says about its part in the overlay right now. */
export interface LiveOverlayView {
  /** Null if the node has no overlay. */
  readonly wireguard: "kernel" | "userspace" | null;
  readonly tunnels: readonly {
    readonly node: string;
    readonly name: string;
    readonly endpoint: string | null;
    /** The name of the node that passes the packets on. Null if the path is direct. */
    readonly via: string | null;
    readonly handshakeAgeMs: number | null;
    readonly silent: boolean;
    readonly mtu: number;
  }[];
  /** The published ports in the firewall rules of this node, such as `80/tcp`. */
  readonly ports: readonly string[];
  /** The published ports that this node does not answer. */
  readonly refusedPorts: readonly { readonly port: string; readonly reason: string }[];
  /** Why the node's tables are out of date. Null if they are not. */
  readonly error: string | null;
}

export interface TaskPortView {
  readonly host: number;
  readonly container: number;
  readonly protocol: string;
  /** Where the task's own node answers the port. */
  readonly address: string;
  /** `ingress`: all other nodes answer it too. */
  readonly mode: "ingress" | "host";
}

/** The TCP ports on which a running task takes connections from outside. */
export interface ListenerView {
  readonly task: string;
  readonly service: string;
  /** Null if the task's node cannot tell, or does not answer. */
  readonly ports: readonly number[] | null;
}

export interface ServiceAddressView {
  /** `<job>.<service>` */
  readonly name: string;
  /** Null outside the overlay. */
  readonly address: string | null;
  readonly endpointMode: "vip" | "dnsrr";
  readonly healthy: number;
  readonly desired: number;
  /** As in `ServiceView`, but both are absent if they are 0. */
  readonly complete?: number;
  readonly ended?: number;
  /** The ports that every node answers. */
  readonly ports: readonly IngressPort[];
  /** The ports that only the nodes of its tasks answer. */
  readonly nodePorts: readonly IngressPort[];
  readonly networks: readonly string[];
}

export interface EndpointView {
  readonly slot: string;
  readonly address: string;
  readonly nodeName: string;
  readonly state: EndpointRow["state"];
}

export interface NetworkView {
  readonly name: string;
  /** Any driver but `overlay` means a network of each node's engine. */
  readonly driver: string;
  readonly internal: boolean;
  /** Set if a user has created the network, so that it also exists without services. */
  readonly created?: boolean | undefined;
  readonly services: readonly {
    readonly name: string;
    readonly address: string | null;
    readonly aliases: readonly string[];
    readonly tasks: readonly EndpointView[];
  }[];
}

export interface CheckStepView {
  readonly step:
    | "caller"
    | "service"
    | "network"
    | "health"
    | "name"
    | "rules"
    | "tunnel"
    | "connection";
  readonly result: "ok" | "failed" | "skipped";
  readonly message: string;
  readonly hint: string;
}

/** The steps end with the first one that has failed. */
export interface NetworkCheckView {
  readonly ok: boolean;
  readonly steps: readonly CheckStepView[];
}

/** What the caller's node must try for `orch network check`. */
export interface Trial {
  readonly node: string;
  readonly nodeName: string;
  readonly task: string;
  /** Null if the caller uses the network of its machine. */
  readonly caller: string | null;
  readonly name: string;
  /** Null if the name leads directly to tasks. */
  readonly address: string | null;
  readonly port: number | null;
  readonly targets: readonly Readonly<Record<"slot" | "address" | "node" | "nodeName", string>>[];
}

/** The steps that the state decides. `trial` is null if one of them has not passed. */
export interface PathView {
  readonly steps: readonly CheckStepView[];
  readonly trial: Trial | null;
}
