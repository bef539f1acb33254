import { Prng } from "../../lib/prng.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import { jobPut, serviceSpec } from "../fixtures/cluster.ts";
import { bind } from "../fixtures/host-paths.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

/* A user runs services that write below a folder, and one that reads it. One node has the files. */

const ASK_MS = 2_000;
const PLACED_MS = 60_000;

/** Submits such a job during the faults, again and again, with the files on any node. */
export function submitPaths(world: SimWorld): void {
  if (!world.options.hasPaths) return;
  const prng = new Prng(world.options.seed ^ 0x9a75);
  for (let atMs = 3_000; atMs < world.options.safetyMs; atMs += 3 * ASK_MS)
    world.queue.after(atMs, () =>
      submit(world, prng, "folders", prng.pick([...world.hosts.keys()])),
    );
}

/**
 * Checks in a calm cluster that all services of a new job start on the node with the files. Returns
 * whether it has submitted the job.
 */
export function checkPaths(world: SimWorld): boolean {
  const state = managerState(world);
  if (state === undefined) return false;
  const prng = new Prng(world.options.seed ^ 0x9a76);
  const [home] = prng
    .shuffle([...state.nodes.values()])
    .filter((node) => node.liveness === "ready" && node.mayWork && !node.leaving)
    .filter(({ availability, drivers }) => availability === undefined && drivers.length > 0);
  if (home === undefined) return false;
  for (const endMs = world.queue.nowMs + PLACED_MS; world.queue.nowMs < endMs;) {
    if (managerState(world)?.jobs.has("found") === false) submit(world, prng, "found", home.id);
    world.until(world.queue.nowMs + ASK_MS);
    const now = managerState(world);
    // A node that was declared down meanwhile may have lost the tasks to another one.
    if (now !== undefined && now.nodes.get(home.id)?.livenessIndex !== home.livenessIndex)
      return true;
    const placed = now?.tasksOfJob("found").filter(({ node }) => node !== null) ?? [];
    const away = placed.find(({ node }) => node !== home.id);
    if (away !== undefined) {
      const text = `${away.service} is on ${away.node}, but its files are on ${home.id}`;
      throw new Violation("tasks go to their files", text);
    }
    if (placed.length >= 3) return true;
  }
  throw new Violation("liveness", "the job with paths was not placed");
}

function submit(world: SimWorld, prng: Prng, job: string, home: NodeId): void {
  const mounts = { one: "/srv/shop/one", two: "/srv/shop/two", copier: "/srv/shop:ro" };
  const reservations = { cpuMilli: 0, memoryMib: 0, diskMib: 0 };
  const services = Object.entries(mounts).map(([name, mount]) =>
    serviceSpec(name, { image: "sim", command: ["run"], volumes: [bind(mount)], reservations }),
  );
  const paths = [{ path: mounts.two, kind: "content", nodes: [home] }] as const;
  const command = { ...jobPut(job, ...prng.shuffle(services)), paths };
  const [host] = prng.shuffle(world.running());
  host?.request({ kind: "write", key: `${job}-${world.queue.nowMs}`, command }, ASK_MS, () => {});
}

function managerState(world: SimWorld): ClusterState | undefined {
  return world.running().find(({ node }) => node?.isManager === true)?.node?.replica.state;
}
