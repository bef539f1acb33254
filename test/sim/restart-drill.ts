import { Prng } from "../../lib/prng.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { counts } from "../../state/jobs/rollout.ts";
import type { SimHost } from "./host.ts";
import { liveOf, managerBut, REPLICAS, waitFor, withTasks } from "./partition-drills.ts";
import { Violation } from "./violation.ts";
import { ONCE } from "./workload.ts";
import type { SimWorld } from "./world.ts";

const FATES = ["is slow", "stays down", "is cut off"] as const;
/** As long as a real node waits for its restart lease. */
const ANNOUNCE_MS = 8_000;
const SETTLE_MS = 60_000;
/** The wait for the node, its restart lease, and that lease again under a new manager. */
const REPLACED_MS = 400_000;

/**
 * Announces the restart of a node with `at-most-one` tasks, and takes the node away once it has the
 * answer. `once.ts` checks that no slot runs twice. Returns false if there was no such node.
 */
export function restartLeased(world: SimWorld): boolean {
  const node = managerBut(world, null)?.node;
  if (!node) return false;
  const prng = new Prng(world.options.seed ^ 0x1ea5);
  const voters = node.replica.membership.voters.length;
  const fate = voters < 3 ? "is slow" : prng.pick(FATES);
  if (withTasks(world, prng, ONCE, "at-most-one") === null) return false;
  // The request may not have been applied yet.
  world.until(world.queue.nowMs + ANNOUNCE_MS);
  if (!waitFor(world, null, SETTLE_MS, isSettled)) return false;
  const victim = prng.pick(world.running().filter((host) => runsOf(host).length > 0));
  victim.deliver({ kind: "restarting" });
  if (!waitFor(world, null, ANNOUNCE_MS, () => victim.node?.awaitsRestartLease === false))
    throw new Violation("liveness", `${victim.id} announces a restart, and gets no answer`);
  const why = `a node with a restart lease ${fate}`;
  if (fate === "is slow") {
    const runs = (): string => [...world.hosts.values()].flatMap(runsOf).join();
    const before = runs();
    world.crash(victim, why, prng.between(15_000, 40_000));
    world.until(world.queue.nowMs + SETTLE_MS);
    if (runs() === before) return true;
    throw new Violation("announced restart", `${before} became ${runs()}`);
  }
  if (fate === "stays down") world.crash(victim, why, REPLACED_MS);
  else {
    world.count(why);
    world.isolate(victim);
  }
  // The next manager knows of the lease only from the log.
  world.until(world.queue.nowMs + prng.below(90_000));
  const manager = managerBut(world, victim.id);
  if (manager !== undefined && prng.chance(500)) world.crash(manager, "crash", 500);
  const isReplaced = (state: ClusterState): boolean =>
    isSettled(state) && liveOf(state, ONCE).every((task) => task.node !== victim.id);
  if (waitFor(world, victim.id, REPLACED_MS, isReplaced)) return true;
  throw new Violation("liveness", `${why}, and its tasks are not replaced`);
}

function isSettled(state: ClusterState): boolean {
  const isRolling = state.jobs.get(ONCE)?.rollouts?.some((each) => each.state !== "done");
  const tasks = liveOf(state, ONCE).filter((task) => counts(task) && task.moving === undefined);
  return isRolling !== true && tasks.length === REPLICAS;
}

function runsOf({ machine }: SimHost): readonly string[] {
  return [...machine.containers.values()]
    .filter(({ spec, status }) => spec.job === ONCE && status.state === "running")
    .map(({ spec, run }) => `${spec.task} in run ${run}`);
}
