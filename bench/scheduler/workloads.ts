import type { NodeFacts } from "../../state/nodes/node-record.ts";
import type { Constraint, ServiceSpec } from "../../state/spec.ts";
import { nodeFacts, serviceSpec } from "../../test/fixtures/cluster.ts";

/** Nodes of four sizes, in 5 zones and 100 racks. Two of three have an SSD. */
export function benchNode(n: number): NodeFacts {
  const cpus = 16 << (n % 4);
  return nodeFacts(`n${n}`, {
    addresses: [],
    mayVote: false,
    resources: { cpuMilli: cpus * 1000, memoryMib: cpus * 4096, diskMib: 1_000_000 },
    labels: {
      zone: `z${n % 5}`,
      rack: `r${n % 100}`,
      disk: n % 3 === 0 ? "hdd" : "ssd",
      generation: String(n % 7),
    },
  });
}

const SSD: Constraint = { attribute: "node.labels.disk", operator: "==", value: "ssd" };
const CONSTRAINTS: readonly (readonly Constraint[])[] = [
  [SSD],
  [{ attribute: "node.labels.zone", operator: "in", value: "z0,z1" }],
  [{ attribute: "node.labels.generation", operator: ">=", value: "4" }],
  [SSD, { attribute: "node.labels.zone", operator: "!=", value: "z0" }],
];

/** One of 16 sizes. */
function sized(n: number, changes: Partial<ServiceSpec>): ServiceSpec {
  const reservations = { cpuMilli: 125 << (n % 4), memoryMib: 256 << ((n >> 2) % 4), diskMib: 0 };
  return serviceSpec("s", { reservations, ...changes });
}

export function large(n: number): ServiceSpec {
  return sized(n, { replicas: 1000 });
}

export function spread(n: number): ServiceSpec {
  const affinity = [{ ...SSD, weight: 50 }];
  return { ...large(n), spread: ["node.labels.zone", "node.labels.rack"], affinity, maxPerNode: 2 };
}

/** Services with one replica. 64 classes take turns, so no two in a row are alike. */
export function mixed(n: number): ServiceSpec {
  return sized(n >> 2, { constraints: CONSTRAINTS[n % CONSTRAINTS.length] ?? [] });
}

/** Each service is of a new class, so no ranking of the nodes can serve two of them. */
export function unique(n: number): ServiceSpec {
  return { ...mixed(n), reservations: { cpuMilli: 100, memoryMib: 100 + n, diskMib: 0 } };
}
