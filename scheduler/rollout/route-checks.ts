import type { ClusterState } from "../../state/cluster.ts";
import { replacesData } from "../../state/data/records.ts";
import { probedRoutes, probeId } from "../../state/ingress/answers.ts";
import { type Route, routeName } from "../../state/ingress/routes.ts";
import type { Job } from "../../state/jobs/job.ts";
import { stepsIn } from "../../state/jobs/steps.ts";
import { isBatch } from "../../state/services/slots.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isPassive } from "../../state/tasks/active.ts";
import { isLive, isUp, type Task } from "../../state/tasks/task.ts";
import { hasIngress } from "./answers.ts";

/*
 * The last check of every command that starts services: each route of the job must answer a probe
 * that was sent after the job's last change. See decision 0134.
 */

/** Longer than a command waits for the services of a move, a recovery or a restore. */
const AFTER_DATA_MS = 1_800_000;
const MAX_CHECKED_TASKS = 3;

export interface RouteCheck {
  readonly service: ServiceSpec;
  readonly route: Route;
  /** The log index of the job's last change. */
  readonly index: number;
  readonly probes: readonly { readonly id: string; readonly task: Task }[];
}

/** Whether a command may still wait for services whose data it has put in place. */
export function hasRecentData(state: ClusterState): boolean {
  const sinceMs = state.timeMs - AFTER_DATA_MS;
  return state.dataOperations
    .values()
    .some((each) => replacesData(each) && each.phase === "done" && each.phaseAtMs > sinceMs);
}

/** Empty while no command can wait for the job's routes. `isAfterData`: `hasRecentData`. */
export function routeChecks(
  state: ClusterState,
  job: Job,
  isAfterData: boolean,
): readonly RouteCheck[] {
  const deployment = state.deploymentOf(job.name);
  if (state.featureLevel < 5 || (deployment?.end !== null && !isAfterData)) return [];
  if (!job.spec.services.some(({ routes }) => routes) || !hasIngress(state)) return [];
  const stepNames = stepsIn(job.spec);
  const {
    tasks = [],
    steps = [],
    work = [],
  } = Object.groupBy(
    state
      .tasksOfJob(job.name)
      .filter(({ desired, spec }) => desired === "running" && !spec.schedule),
    ({ service, spec }) => (stepNames.has(service) ? "steps" : isBatch(spec) ? "work" : "tasks"),
  );
  const hasNewData = ({ spec, startedAtMs }: Task): boolean =>
    spec.volumes.length > 0 && (startedAtMs ?? 0) > state.timeMs - AFTER_DATA_MS;
  // Each start voids the probes, so a deployment gets none while its tasks come and go.
  const isQuiet =
    job.rollouts?.some((rollout) => rollout.state === "running") !== true &&
    tasks.every((task) => !isLive(task) || isUp(task));
  if (!(deployment?.end === null && isQuiet) && !(isAfterData && tasks.some(hasNewData))) return [];
  // A step that keeps failing never ends, and batch work may have thousands of tasks.
  const ended = [...steps.filter((task) => !isLive(task)), ...(work.some(isLive) ? [] : work)];
  const index = [...tasks, ...ended].reduce(
    (last, task) => Math.max(last, task.modifiedIndex),
    deployment?.index ?? 0,
  );
  return job.spec.services.flatMap((service) => {
    const serving = tasks
      .filter((task) => task.service === service.name && isUp(task) && !isPassive(task))
      .toSorted((a, b) => rank(a) - rank(b) || a.slot - b.slot)
      .slice(0, MAX_CHECKED_TASKS);
    return probedRoutes(service).map((route) => ({
      service,
      route,
      index,
      probes: serving.map((task) => ({ id: probeId(task, routeName(route), index), task })),
    }));
  });
}

/** The tasks that get the visitors come first. */
function rank({ trial }: Task): number {
  return Number(trial !== undefined);
}
