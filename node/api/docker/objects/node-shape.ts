import { engineArchitecture } from "../../../../lib/architecture.ts";
import { editIndex } from "../../../../state/tasks/maintenance.ts";
import { isEmptying, type NodeRecord } from "../../../../state/nodes/node-record.ts";
import { isWorker } from "../../../../state/nodes/role.ts";
import { swarmRoleOf } from "../../../../state/services/constraint.ts";
import { dateOf } from "../../../core/views/date.ts";
import type { NodeEntry } from "../catalog.ts";
import type { World } from "../endpoint.ts";

/** Where other machines reach a node. An advertised address comes before the others. */
export function addressOf({ addresses: [first = ""] }: Pick<NodeRecord, "addresses">): {
  readonly host: string;
  readonly withPort: string;
} {
  const [, kind, host = "", , port] = first.split("/");
  if (port === undefined) return { host, withPort: "" };
  return { host, withPort: kind === "ip6" ? `[${host}]:${port}` : `${host}:${port}` };
}

/** A node's first IP address, for fields in which clients accept no name. Empty if it has none. */
export function ipAddressOf({ addresses }: Pick<NodeRecord, "addresses">): string {
  return addressOf({ addresses: addresses.filter((each) => each.startsWith("/ip")) }).host;
}

export function availabilityOf(node: NodeRecord): "active" | "pause" | "drain" {
  if (!node.mayWork || isEmptying(node)) return "drain";
  return node.availability === "cordoned" ? "pause" : "active";
}

export function showNode({ state, manager }: World, { id, node }: NodeEntry): object {
  const { edit, hardware = node.resources, liveness } = node;
  const address = addressOf(node);
  return {
    ID: id,
    Version: { Index: editIndex(node) },
    CreatedAt: dateOf(node.joinedAtMs, state),
    UpdatedAt: dateOf(Math.max(node.livenessAtMs, edit?.atMs ?? 0), state),
    Spec: {
      Name: edit?.title === "" ? undefined : edit?.title,
      Labels: node.labels,
      Role: swarmRoleOf(node),
      Availability: availabilityOf(node),
    },
    Description: {
      Hostname: node.name,
      Platform: { Architecture: engineArchitecture(node.arch), OS: node.os },
      Resources: {
        NanoCPUs: hardware.cpuMilli * 1_000_000,
        MemoryBytes: hardware.memoryMib * 1024 * 1024,
        GenericResources: node.devices?.map((device) =>
          device.id === null
            ? { DiscreteResourceSpec: { Kind: device.kind, Value: device.units } }
            : { NamedResourceSpec: { Kind: device.kind, Value: device.id } },
        ),
      },
      Engine: { EngineVersion: node.engineVersion },
      TLSInfo: {},
    },
    Status: {
      State: liveness,
      Message: liveness === "down" ? "heartbeat failure" : undefined,
      Addr: address.host,
    },
    ManagerStatus: isWorker(node)
      ? undefined
      : {
          Leader: node.id === manager ? true : undefined,
          Reachability: liveness === "ready" ? "reachable" : "unreachable",
          Addr: address.withPort,
        },
  };
}
