import type { RunningContainer } from "../../compose/swarm/shape.ts";
import type { NodeView } from "../../contract/nodes.ts";

/* The fields of Docker's objects that the import reads. All other fields are passed on as is. */

export type Labels = Readonly<Record<string, string>>;

export interface Port {
  readonly Protocol?: string;
  readonly TargetPort: number;
  readonly PublishedPort?: number;
  readonly PublishMode?: string;
}

type Attachments = readonly { readonly Target: string }[] | undefined;

export interface Spec {
  readonly Name: string;
  readonly Labels?: Labels;
  readonly Mode: {
    readonly Replicated?: { readonly Replicas?: number };
    readonly Global?: object;
  };
  readonly TaskTemplate: {
    readonly ContainerSpec?: {
      readonly Image?: string;
      readonly Mounts?: readonly { readonly Source?: string; readonly ReadOnly?: boolean }[];
      readonly Secrets?: readonly { readonly SecretName: string }[] | undefined;
      readonly Configs?: readonly { readonly ConfigName: string }[] | undefined;
    };
    readonly Placement?: { readonly Constraints?: readonly string[] };
    readonly Networks?: Attachments;
  };
  /** Where old clients put the networks. */
  readonly Networks?: Attachments;
  readonly UpdateConfig?: object;
  readonly EndpointSpec?: { readonly Ports?: readonly Port[] };
}

export interface Service {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: Spec;
  readonly UpdateStatus?: { readonly State?: string };
  readonly Endpoint?: { readonly Ports?: readonly Port[] };
}

export interface Task {
  readonly ServiceID?: string;
  readonly NodeID?: string;
  readonly Slot?: number;
  readonly DesiredState: string;
  readonly Status: { readonly State: string };
}

export interface SwarmNode {
  readonly ID: string;
  readonly Spec: { readonly Labels?: Labels; readonly Availability: string };
  readonly Description: {
    readonly Hostname?: string;
    readonly Engine?: { readonly Labels?: Labels };
  };
  readonly Status: { readonly State: string; readonly Addr?: string };
  readonly ManagerStatus?: { readonly Addr: string };
}

export interface Network {
  readonly Id: string;
  readonly Name: string;
  readonly Driver: string;
  readonly Scope: string;
  readonly Internal?: boolean;
  readonly Attachable?: boolean;
  readonly Ingress?: boolean;
  readonly EnableIPv6?: boolean;
  readonly IPAM?: { readonly Config?: readonly { readonly Subnet?: string }[] | null };
  readonly Options?: Labels | null;
  readonly Labels?: Labels | null;
}

/** A config or a secret. */
export interface Content {
  readonly ID: string;
  readonly Spec: {
    readonly Name: string;
    readonly Labels?: Labels;
    readonly Data?: string;
    readonly Templating?: { readonly Name?: string };
  };
}

/** What both Swarm and orch show through the Docker API. */
export interface Inventory {
  readonly services: readonly Service[];
  readonly networks: readonly Network[];
  readonly configs: readonly Content[];
  readonly secrets: readonly Content[];
}

export interface Swarm extends Inventory {
  readonly nodes: readonly SwarmNode[];
  readonly tasks: readonly Task[];
}

export type OrchNode = Pick<
  NodeView,
  "id" | "name" | "status" | "addresses" | "labels" | "overlay" | "tasks" | "worker"
>;

export interface Orch extends Inventory {
  readonly nodes: readonly OrchNode[];
  /** What runs in the engine of each node that has answered, by the id of the node. */
  readonly containers: ReadonlyMap<string, readonly RunningContainer[]>;
}
