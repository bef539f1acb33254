/**
 * The node that created a container. Drivers store this with every container, because a node that
 * loses its data folder also loses its id, while its containers go on.
 */
export interface Owner {
  readonly clusterId: string;
  readonly nodeId: string;
  readonly raftId: number;
  /** The host name of the node's machine. */
  readonly host: string;
  /** The node's data folder. */
  readonly folder: string;
}

export type OwnerId = Pick<Owner, "clusterId" | "nodeId" | "raftId">;

/** Whether an owner used this node's current data folder, or at least ran on the same host. */
export type Origin = "folder" | "host" | "elsewhere";

export function originOf({ host, folder }: Pick<Owner, "host" | "folder">, self: Owner): Origin {
  if (host !== self.host) return "elsewhere";
  return folder === self.folder ? "folder" : "host";
}
