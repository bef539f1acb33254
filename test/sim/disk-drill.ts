import type { Prng } from "../../lib/prng.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { jobPut, liveOf, managerBut, REPLICAS, waitFor } from "./partition-drills.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";
import type { DiskPressure } from "../../state/nodes/node-record.ts";

const JOB = "roomy";
const WAIT_MS = 60_000;

/**
 * Updates a job while one node or all nodes have disk pressure. The update must complete, and may
 * use a node with disk pressure only if there is no alternative.
 */
export function fillDisks(world: SimWorld, prng: Prng): void {
  if (!runs(world, 1)) return;
  const isAll = prng.chance(500);
  const hosts = isAll ? world.running() : [prng.pick(world.running())];
  const tell = (diskPressure: DiskPressure | null): void => {
    for (const host of hosts) {
      host.facts = { ...host.facts, diskPressure };
      host.deliver({ kind: "new-facts", facts: { diskPressure } });
    }
  };
  world.count("disk pressure");
  tell({ disk: "engine", lacks: "bytes" });
  const isKnown = ({ nodes }: ClusterState): boolean =>
    hosts.every(({ id }) => nodes.get(id)?.diskPressure !== null);
  if (!waitFor(world, null, WAIT_MS, isKnown))
    throw new Violation("disk pressure", "the manager does not learn of it");
  const isUpdated = runs(world, 2);
  const state = managerBut(world, null)?.node?.replica.state;
  if (!isUpdated && state?.jobs.get(JOB)?.version === 2)
    throw new Violation("disk pressure", "an update does not complete");
  const stray = liveOf(state, JOB).find(({ node }) => node === hosts[0]?.id);
  if (isUpdated && !isAll && stray !== undefined)
    throw new Violation("disk pressure", `${stray.id} was placed on ${stray.node}`);
  tell(null);
}

/** Submits a version of the job. Returns whether all its tasks run in time. */
function runs(world: SimWorld, version: 1 | 2): boolean {
  const command = jobPut(JOB, "at-least-one", version === 2);
  const request = { kind: "write", key: `put-${JOB}-${version}`, command } as const;
  managerBut(world, null)?.request(request, WAIT_MS, () => {});
  return waitFor(world, null, WAIT_MS, (state) => {
    const tasks = liveOf(state, JOB).filter((task) => task.version === version);
    return tasks.filter((task) => task.state === "running").length === REPLICAS;
  });
}
