import { isIP } from "node:net";
import { engineArchitecture } from "../../../../lib/architecture.ts";
import { editIndex } from "../../../../state/maintenance.ts";
import { isEmptying, type NodeRecord } from "../../../../state/node-record.ts";
import { dateOf } from "../../../core/views/date.ts";
import type { NodeEntry } from "../catalog.ts";
import type { World } from "../endpoint.ts";

/** Where other machines reach a node. Its published address is preferred if it listens there. */
export function addressOf({ addresses, publishAddress }: NodeRecord): {
  readonly host: string;
  readonly withPort: string;
} {
  const all = addresses.map((address) => {
    const parts = address.split("/");
    const host = parts[2] ?? "";
    return { host, withPort: `${isIP(host) === 6 ? `[${host}]` : host}:${parts[4]}` };
  });
  const outer = all.filter(({ host }) => !/^(?:127\.|::1$)/.test(host));
  const best = outer.find(({ host }) => host === publishAddress) ?? outer[0] ?? all[0];
  return best ?? { host: publishAddress, withPort: publishAddress };
}

export function availabilityOf(node: NodeRecord): "active" | "pause" | "drain" {
  if (!node.mayWork || isEmptying(node)) return "drain";
  return node.availability === "cordoned" ? "pause" : "active";
}

export function showNode({ state, manager }: World, { id, node }: NodeEntry): object {
  const { edit, resources, liveness } = node;
  const address = addressOf(node);
  return {
    ID: id,
    Version: { Index: editIndex(node) },
    CreatedAt: dateOf(node.joinedAtMs, state),
    UpdatedAt: dateOf(Math.max(node.livenessAtMs, edit?.atMs ?? 0), state),
    Spec: {
      Name: edit?.title === "" ? undefined : edit?.title,
      Labels: node.labels,
      Role: "manager",
      Availability: availabilityOf(node),
    },
    Description: {
      Hostname: node.name,
      Platform: { Architecture: engineArchitecture(node.arch), OS: node.os },
      Resources: {
        NanoCPUs: resources.cpuMilli * 1_000_000,
        MemoryBytes: resources.memoryMib * 1024 * 1024,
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
    ManagerStatus: {
      Leader: node.id === manager ? true : undefined,
      Reachability: liveness === "ready" ? "reachable" : "unreachable",
      Addr: address.withPort,
    },
  };
}
