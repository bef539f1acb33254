import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";

/** The facts of the n-th simulated machine, before the options of a run change them. */
export function factsOf(n: number): NodeFacts {
  return {
    name: `n${n}`,
    addresses: [`/sim/${n}`],
    datacenter: "dc1",
    labels: {},
    os: "linux",
    arch: "x64",
    resources: { cpuMilli: 4_000, memoryMib: 4_096, diskMib: 10_000 },
    drivers: ["docker", "process"],
    diskPressure: null,
    engineId: `engine-${n}`,
    publishAddress: "127.0.0.1",
    portRange: { first: 20_000, last: 20_099 },
    orchVersion: "sim",
    featureLevel: FEATURE_LEVEL,
    mayVote: true,
    mayWork: true,
  };
}
