import { z } from "zod";
import type { RolloutView, ScheduleView } from "../../../contract/jobs/jobs.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { TaskId } from "../../../state/ids.ts";
import type { Job } from "../../../state/jobs/job.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { isBatch } from "../../../state/services/slots.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import type { Task } from "../../../state/tasks/task.ts";
import { jobView } from "../../core/views/jobs/job.ts";

export const ROLLOUT_STATES = ["updating", "rolling-back", "paused", "failed"] as const;

/** The figures of one service. The help texts in text.ts say what they mean. */
export const serviceFiguresSchema = z.object({
  job: z.string(),
  service: z.string(),
  kind: z.enum(["service", "batch", "cron"]),
  wanted: z.int(),
  running: z.int(),
  healthy: z.int(),
  pending: z.int(),
  failed: z.int(),
  restarts: z.int(),
  /** Null if the last rollout has succeeded, or if there was none. */
  rollout: z.enum(ROLLOUT_STATES).nullable(),
  /** Null unless the service has a schedule, is not stopped, and one of its runs has ended. */
  cron: z.object({ lastSuccessMs: z.number(), hasFailed: z.boolean() }).nullable(),
});
export interface ServiceFigures extends DataOf<typeof serviceFiguresSchema> {}

/**
 * Computes the figures of all services from the manager's state. One-off commands are left out.
 *
 * The state forgets old tasks, so the sum of their restarts would fall, and Prometheus would take
 * the rest for new restarts. This class therefore adds up what is new since its last call. It
 * starts at 0, which Prometheus understands as the reset of a counter.
 */
export class ServiceCensus {
  /** The restarts of each task at the last call; null before the first call. */
  #seen: ReadonlyMap<TaskId, number> | null = null;
  #totals: ReadonlyMap<string, number> = new Map();

  take(state: ClusterState): readonly ServiceFigures[] {
    const seen = new Map<TaskId, number>();
    const totals = new Map<string, number>();
    const countRestarts = (key: string, tasks: readonly Task[]): number => {
      let total = this.#totals.get(key) ?? 0;
      for (const { id, attempts } of tasks) {
        if (attempts <= 1) continue;
        seen.set(id, attempts - 1);
        if (this.#seen !== null) total += Math.max(0, attempts - 1 - (this.#seen.get(id) ?? 0));
      }
      totals.set(key, total);
      return total;
    };
    const figures = [...state.jobs.values()].flatMap((job) => figuresOf(state, job, countRestarts));
    this.#seen = seen;
    this.#totals = totals;
    return figures;
  }
}

function figuresOf(
  state: ClusterState,
  job: Job,
  countRestarts: (key: string, tasks: readonly Task[]) => number,
): readonly ServiceFigures[] {
  const { services, oneOff } = jobView(state, job);
  if (oneOff !== undefined) return [];
  const tasksByService = Map.groupBy(state.tasksOfJob(job.name), ({ service }) => service);
  return services.flatMap((view, at) => {
    const spec = job.spec.services[at];
    if (spec === undefined) return [];
    const tasks = tasksByService.get(spec.name) ?? [];
    return {
      job: job.name,
      service: spec.name,
      kind: kindOf(spec),
      wanted: view.desired - view.complete + (view.runsOnce ? 0 : (view.ended ?? 0)),
      running: view.running,
      healthy: view.healthy,
      pending: tasks.filter((task) => task.state === "pending").length,
      failed: view.failed ?? 0,
      restarts: countRestarts(`${job.name}.${spec.name}`, tasks),
      rollout: rolloutState(view.rollout),
      cron: job.stopped.includes(spec.name) ? null : cronFigures(view.schedule),
    };
  });
}

function kindOf(service: ServiceSpec): ServiceFigures["kind"] {
  if (service.schedule !== undefined) return "cron";
  return isBatch(service) ? "batch" : "service";
}

function rolloutState(rollout: RolloutView | undefined): ServiceFigures["rollout"] {
  if (rollout === undefined) return null;
  const { state, kind, failure } = rollout;
  if (state === "paused") return "paused";
  if (state === "running") return kind === "update" ? "updating" : "rolling-back";
  return kind === "rollback" && failure !== null ? "failed" : null;
}

function cronFigures(schedule: ScheduleView | undefined): ServiceFigures["cron"] {
  // A run that a user has stopped says nothing about the service.
  const ended = (schedule?.runs ?? []).filter(({ state }) => !/running|stopped/.test(state));
  if (ended.length === 0) return null;
  const successes = ended.flatMap(({ state, finishedAt }) =>
    state === "complete" && finishedAt !== null ? Date.parse(finishedAt) : [],
  );
  return { lastSuccessMs: Math.max(0, ...successes), hasFailed: ended[0]?.state !== "complete" };
}
