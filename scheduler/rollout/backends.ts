import type { ClusterState } from "../../state/cluster.ts";
import { probedRoutes, probeId } from "../../state/ingress/answers.ts";
import { type Route, routeName } from "../../state/ingress/routes.ts";
import type { Job } from "../../state/jobs/job.ts";
import {
  counts,
  isOutdated,
  openCanary,
  openRollout,
  type Rollout,
} from "../../state/jobs/rollout.ts";
import { isStep, neededBy } from "../../state/jobs/steps.ts";
import { writesData } from "../../state/jobs/update-order.ts";
import { haveSameImage } from "../../state/services/image.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isPassive } from "../../state/tasks/active.ts";
import { isLive, type Task } from "../../state/tasks/task.ts";
import { databasesOf, lacksDatabase } from "../databases.ts";
import { wantedSlots } from "../slots.ts";
import { tasksOf } from "../start-order.ts";
import { comparedUpdate, hasIngress, lastStepOf } from "./answers.ts";

/*
 * A backend has no route, and gets its requests from a frontend of its job that has one, such as
 * nginx. This file decides which probes of the frontend judge its update. See decision 0134.
 */

interface Probe {
  readonly id: string;
  readonly task: Task;
  readonly route: Route;
}

export interface BackendUpdate {
  readonly update: Rollout;
  /** Sent before the update, after a step, and when no old task runs any longer. */
  readonly probes: readonly Probe[];
  /**
   * The routes that should be served. Those whose frontend is down have no probe. Each names the
   * services on its way whose updates are still to come, and may make it answer.
   */
  readonly routes: readonly { readonly name: string; readonly updatedLater: readonly string[] }[];
  /** The step after which the old version serves, and has yet to answer. */
  readonly step: Task | undefined;
  /** Whether another service is down or is being updated, which explains a failed probe. */
  readonly isExcused: boolean;
}

/** Null unless the service is a backend whose running update is judged. */
export function backendUpdate(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
): BackendUpdate | null {
  const update = service.routes === undefined ? comparedUpdate(job, service) : null;
  if (update === null || update.failedSlots.length > 0 || state.featureLevel < 5) return null;
  const frontends = job.spec.services
    .filter((each) => probedRoutes(each).length > 0 && mayReach(state, job, each, service))
    .filter((each) => wantedSlots(state, job, each).size > 0 && !job.stopped.includes(each.name));
  if (frontends.length === 0 || mayBeDatabase(job, service) || !hasIngress(state)) return null;
  const isExcused = isDisturbed(state, job, service);
  const probing = (of: readonly ServiceSpec[], afterIndex: number, step?: Task): BackendUpdate => {
    const probes = of.flatMap((each) => probesOf(tasksOf(state, job, each), each, afterIndex));
    const routes = of.flatMap((each) => {
      const updatedLater = laterUpdates(state, job, each, service);
      return probedRoutes(each).map((route) => ({ name: routeName(route), updatedLater }));
    });
    return { update, probes, routes, step, isExcused };
  };
  if (update.answers === undefined) return probing(frontends, update.startedAtMs);
  const tasks = tasksOf(state, job, service);
  if (!hasOldTasks(state, job, service))
    return probing(
      frontends,
      tasks.reduce((last, task) => Math.max(last, task.modifiedIndex), 0),
    );
  const [step, { afterStep }] = [lastStepOf(state, job, update), update.answers];
  const isSettled = afterStep?.step === step?.service && afterStep?.hasAnswered === true;
  const isOld = tasks.some(counts) && tasks.filter(counts).every((task) => isOutdated(job, task));
  return step && !isSettled && isOld
    ? probing(frontends, step.modifiedIndex, step)
    : probing([], 0);
}

/**
 * A frontend is probed in its oldest and its newest task, whatever their health, because their
 * check may ask the backend too.
 */
function probesOf(
  tasks: readonly Task[],
  frontend: ServiceSpec,
  afterIndex: number,
): readonly Probe[] {
  return tasks
    .filter((task) => isLive(task) && task.state === "running")
    .filter((task) => task.trial === undefined && !isPassive(task))
    .toSorted((a, b) => a.version - b.version)
    .filter((_, at, all) => at === 0 || at === all.length - 1)
    .flatMap((task) =>
      probedRoutes(frontend).map((route) => {
        return { id: probeId(task, routeName(route), afterIndex), task, route };
      }),
    );
}

/** While a database starts, its clients answer 500, and its old image would not start sooner. */
function mayBeDatabase({ spec }: Job, service: ServiceSpec): boolean {
  if (!writesData(service)) return false;
  const isClient = (other: ServiceSpec): boolean =>
    other.routes === undefined &&
    !haveSameImage(other, service) &&
    other.dependsOn.some((on) => on.service === service.name);
  return service.dependsOn.every((on) => isStep(spec, on.service)) || spec.services.some(isClient);
}

function isDisturbed(state: ClusterState, job: Job, backend: ServiceSpec): boolean {
  const isTried = (task: Task): boolean =>
    task.service !== backend.name &&
    task.trial !== undefined &&
    isLive(task) &&
    openCanary(openRollout(job, task.service)) === null;
  const databases = databasesOf(state, job, backend).filter(([task]) => !task?.spec.routes);
  return lacksDatabase(databases) || state.tasksOfJob(job.name).some(isTried);
}

function mayReach(state: ClusterState, job: Job, from: ServiceSpec, to: ServiceSpec): boolean {
  const listens = tasksOf(state, job, to).some((task) => task.listens?.[0] !== undefined);
  return listens || dependsOn(job, from, to);
}

function dependsOn({ spec }: Job, from: ServiceSpec, to: ServiceSpec): boolean {
  return neededBy(spec, from).has(to.name);
}

function hasOldTasks(state: ClusterState, job: Job, service: ServiceSpec): boolean {
  return tasksOf(state, job, service).some((it) => it.state === "running" && isOutdated(job, it));
}

/**
 * Names the frontend and the services between it and the backend, if they still have their old
 * versions or are down. Those may not fit the new backend, and their updates may wait for its own.
 */
function laterUpdates(
  state: ClusterState,
  job: Job,
  frontend: ServiceSpec,
  backend: ServiceSpec,
): readonly string[] {
  return job.spec.services
    .filter((each) => openRollout(job, each.name)?.kind === "update")
    .filter((each) => {
      const tasks = tasksOf(state, job, each).filter(isLive);
      return !tasks.some(counts) || tasks.some((task) => isOutdated(job, task));
    })
    .filter(
      (each) =>
        each === frontend ||
        (dependsOn(job, each, backend) && mayReach(state, job, frontend, each)),
    )
    .map(({ name }) => name);
}
