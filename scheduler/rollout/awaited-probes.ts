import type { ClusterState } from "../../state/cluster.ts";
import { probedRoutes, releaseId } from "../../state/ingress/answers.ts";
import { type Route, routeName } from "../../state/ingress/routes.ts";
import type { Job } from "../../state/jobs/job.ts";
import { isOutdated } from "../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isSickMove } from "../../state/tasks/maintenance.ts";
import { isLive, isUp, type Task } from "../../state/tasks/task.ts";
import { databasesOf, lacksDatabase } from "../databases.ts";
import { judgedParts, oldTasksOf, PROBED_TASKS, releaseProbeId } from "./answers.ts";
import { backendUpdate } from "./backends.ts";
import { hasRecentData, routeChecks } from "./route-checks.ts";

/* Decides which tasks the manager probes, for updates and for the last check of a command. */

/** What makes the manager probe a task that has answered already, or a further one. */
export interface Doubts {
  readonly failsProbe: (id: string) => boolean;
  /** Whether the new tasks of this release have just failed a visitor. */
  readonly failsVisitors: (release: string) => boolean;
}

interface AwaitedProbe {
  readonly id: string;
  readonly task: Task;
  readonly route: Route;
  readonly isRepeated: boolean;
  /** Whether an outage explains a failure now. */
  readonly isExcused?: boolean;
}

export function* awaitedProbes(state: ClusterState, doubts: Doubts): Iterable<AwaitedProbe> {
  const isAfterData = hasRecentData(state);
  for (const job of state.jobs.values()) {
    for (const service of job.spec.services)
      if (service.routes !== undefined) yield* ofRelease(state, job, service, doubts);
    if (job.spec.services.some(({ routes }) => routes)) yield* ofBackends(state, job);
    for (const { route, probes } of routeChecks(state, job, isAfterData))
      for (const { id, task } of probes) {
        yield { id, task, route, isRepeated: false };
        // One task that answers is enough.
        if (!doubts.failsProbe(id)) break;
      }
  }
}

function* ofBackends(state: ClusterState, job: Job): Iterable<AwaitedProbe> {
  for (const service of job.spec.services) {
    const { probes = [], isExcused = false } = backendUpdate(state, job, service) ?? {};
    for (const probe of probes) yield { ...probe, isRepeated: false, isExcused };
  }
}

function* ofRelease(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  doubts: Doubts,
): Iterable<AwaitedProbe> {
  const slots = [...(state.slotsOfJob(job.name).get(service.name)?.values() ?? [])];
  const { update, step, isHeir, isBrokenByRelease } = judgedParts(state, job, service);
  const fresh = slots
    .filter((tasks) => update !== null || isHeir || isSickMove(tasks.at(-1)))
    .flat()
    .filter((task) => isLive(task) && task.state === "running" && !isOutdated(job, task))
    .filter((task) => update !== null || task.trial !== undefined);
  const old = update === null ? [] : oldTasksOf(job, slots);
  const isDoubted = update !== null && doubts.failsVisitors(releaseId(job.name, update));
  const isDown = fresh.length > 0 && lacksDatabase(databasesOf(state, job, service));
  for (const route of probedRoutes(service)) {
    const idOf = (task: Task): string =>
      releaseProbeId({ job, update, step }, task, routeName(route));
    const fails = (task: Task): boolean => isUp(task) && doubts.failsProbe(idOf(task));
    const isExcused = isDown || (old.length > 0 && old.every(fails) && !isBrokenByRelease);
    for (const [at, task] of fresh.entries())
      yield { id: idOf(task), task, route, isRepeated: isDoubted && at < PROBED_TASKS, isExcused };
    for (const task of old) yield { id: idOf(task), task, route, isRepeated: fresh.some(fails) };
  }
}
