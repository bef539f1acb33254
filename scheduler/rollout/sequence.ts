import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";
import { isOutdated, openCanary, openRollout, rulesOf } from "../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, type Task } from "../../state/tasks/task.ts";
import { wantedSlots } from "../slots.ts";
import { mayRollOut } from "../start-order.ts";
import { writesData } from "../../state/jobs/update-order.ts";
import { overlaps } from "../../state/jobs/overlap.ts";

/*
 * An update that takes a whole service down does not overlap with other updates of its job. Their
 * new tasks may need that service without `depends_on`, and would be blamed for its absence.
 */

interface Entry {
  readonly name: string;
  readonly goesDown: boolean;
  /** The lowest goes first. All services see the same order, so no two wait for each other. */
  readonly rank: number;
}

/** Returns the service whose rollout goes before the update of this one, or null. */
export function serviceAhead(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  now: Millis,
): string | null {
  if (openRollout(job, service.name)?.kind !== "update") return null;
  const queue = job.spec.services
    .flatMap((each) => entryOf(state, job, each, now) ?? [])
    .toSorted((a, b) => a.rank - b.rank);
  const own = queue.find(({ name }) => name === service.name);
  if (own === undefined) return null;
  const before = queue.slice(0, queue.indexOf(own));
  return before.find(({ goesDown }) => goesDown || own.goesDown)?.name ?? null;
}

function entryOf(state: ClusterState, job: Job, service: ServiceSpec, now: Millis): Entry | null {
  const { name } = service;
  const rollout = openRollout(job, name);
  if (rollout?.state !== "running" || job.stopped.includes(name)) return null;
  // A canary may serve for days, and is not blamed for an outage.
  if (openCanary(rollout)?.servesAtMs !== undefined) return null;
  // A service that did not work may need the other updates to become healthy.
  if (rollout.kind === "update" && rollout.from === null) return null;
  if (!mayRollOut(state, job, service, now)) return null;
  const { parallelism, order } = rulesOf(service, rollout);
  const slots = Array.from(wantedSlots(state, job, service), (slot) =>
    state.tasksOfSlot(job.name, name, slot),
  );
  // A pending task may need the room that another update makes.
  const placed = slots.flatMap((tasks) => tasks.slice(-1)).filter(({ node }) => node !== null);
  const stopsFirst = (task: Task): boolean =>
    isOutdated(job, task) ? !overlaps(job, task, service, order) : task.trial === "alone";
  const goesDown = placed.length > 0 && placed.length <= parallelism && placed.every(stopsFirst);
  if (rollout.kind === "rollback") return goesDown ? { name, goesDown, rank: 0 } : null;
  const isNew = (task: Task): boolean =>
    isLive(task) && task.node !== null && task.previous !== null && !isOutdated(job, task);
  const hasBegun = slots.some((tasks) => tasks.at(-1)?.hasTurn === true || tasks.some(isNew));
  if (hasBegun) return { name, goesDown, rank: 1 };
  if (!goesDown) return { name, goesDown, rank: 4 };
  // A service with data is more often needed by the others than it needs them.
  return { name, goesDown, rank: writesData(service) ? 2 : 3 };
}
