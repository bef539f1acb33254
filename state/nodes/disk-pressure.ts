import type { NodeFacts } from "./node-record.ts";

export type DiskPressure = NonNullable<NodeFacts["diskPressure"]>;

const DISKS = { engine: "Docker engine", data: "data folder" } as const;
const LACKS = { bytes: "little free space", inodes: "few free inodes" } as const;

/**
 * Says that the disk pressure of a node has begun or ended. `node`: how the message refers to the
 * node.
 */
export function describePressure(node: string, pressure: DiskPressure | null): string {
  if (pressure === null) return `${node} has no disk pressure any more`;
  return `${node} has disk pressure, because the disk of its ${DISKS[pressure.disk]} has ${LACKS[pressure.lacks]}`;
}
