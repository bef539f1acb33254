import { togetherCondition } from "../../../../conditions/degraded.ts";
import type { Condition } from "../../../../contract/conditions.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { planRebalance } from "../../../../scheduler/maintenance/rebalance.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import type { Job } from "../../../../state/jobs/job.ts";

/** The services of a job that have several replicas, all on one node. */
export function servicesOnOneNode(state: ClusterState, job: Job): readonly string[] {
  return job.spec.services.flatMap(({ name, replicas }) => {
    const slots = replicas < 2 ? undefined : state.slotsOfJob(job.name).get(name);
    const nodes = new Set(slots?.values().flatMap((tasks) => [tasks.at(-1)?.node ?? []].flat()));
    return nodes.size === 1 ? name : [];
  });
}

/** Names those services of these jobs that are on one node, and that a rebalance would spread. */
export function togetherConditions(
  state: ClusterState,
  names: ReadonlySet<string>,
  timeMs: Millis,
): readonly Condition[] {
  if (names.size === 0 || state.nodes.size < 2) return [];
  const jobs = [...names].toSorted().flatMap((name) => state.jobs.get(name) ?? []);
  const moves = planRebalance(state, jobs, timeMs);
  return jobs.flatMap((job) =>
    servicesOnOneNode(state, job).flatMap((service) => {
      const move = moves.find(({ task }) => task.job === job.name && task.service === service);
      return move === undefined ? [] : togetherCondition(job.name, service, move.from.name);
    }),
  );
}
