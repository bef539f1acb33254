import { portKey } from "../jobs/allocation.ts";
import { isRemoved, type Job } from "../jobs/job.ts";
import type { JobVersion } from "../jobs/job-history.ts";
import { serviceNamed } from "../jobs/service-index.ts";
import { hasSameTasks } from "../services/service-change.ts";
import { same } from "../equal.ts";
import { isGuarded, type Route, routeKey } from "./routes.ts";
import { isBatch } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";
import { usualOrder } from "../jobs/update-order.ts";
import { ingressPorts } from "../overlay/membership.ts";

export interface JobHistories {
  readonly featureLevel: number;
  readonly versionsOf: (job: string) => readonly JobVersion[];
}

/**
 * Returns the service that takes over a published port or a route from the task's service, which a
 * new version of the job no longer has. This is what a rename looks like. The task then answers in
 * its place until a task of its heir has passed its trial. Undefined if there is no heir, or the
 * two could get in each other's way.
 */
export function heirOf(state: JobHistories, job: Job, task: Task): ServiceSpec | undefined {
  const { services } = job.spec;
  if (task.address === null || services.some(({ name }) => name === task.service)) return undefined;
  if (job.removing || isRemoved(job, task) || !mayOverlap(task.spec)) return undefined;
  const ports = new Set(ingressPorts(task.spec).map(portKey));
  const routes = state.featureLevel < 5 ? [] : lastRoutes(state, task);
  return services.find(
    (service) =>
      (ingressPorts(service).some((port) => ports.has(portKey(port))) ||
        inheritsRoute(routes, service)) &&
      !exposesMore(routes, service) &&
      service.replicas > 0 &&
      !job.stopped.includes(service.name) &&
      mayOverlap(service),
  );
}

/**
 * A change of routes replaces no task, so the task's own spec may lack them. Those of a failed
 * update were meant for another program.
 */
function lastRoutes(state: JobHistories, { job, service, spec }: Task): readonly Route[] {
  const versions = state.versionsOf(job);
  const isOwn = (each: ServiceSpec): boolean => each.name === service && hasSameTasks(each, spec);
  return (
    (versions.findLast(({ services }) => services.some(isOwn))?.services.find(isOwn) ?? spec)
      .routes ?? []
  );
}

function inheritsRoute(old: readonly Route[], { routes = [] }: ServiceSpec): boolean {
  return old.some(
    (each) => !each.redirect && routes.some((own) => routeKey(own) === routeKey(each)),
  );
}

/** The old program may rely on a login or an allow list, or on having no route to some paths. */
function exposesMore(old: readonly Route[], { routes = [] }: ServiceSpec): boolean {
  if (old.some(isGuarded)) return !same(old, routes);
  const open = old.filter(({ redirect }) => !redirect);
  const wasOpen = (route: Route): boolean =>
    open.some(
      (each) =>
        routeKey(each) === routeKey(route) ||
        (each.port === route.port && (each.path === "/" || each.path === route.path)),
    );
  return open.length > 0 && routes.some((it) => !it.redirect && !isGuarded(it) && !wasOpen(it));
}

function mayOverlap(spec: ServiceSpec): boolean {
  const order = usualOrder(spec) === "start-first" ? spec.update?.order : "stop-first";
  return !isBatch(spec) && order !== "stop-first";
}

/** Whether a task of a removed service still answers in the place of this service. */
export function hasForerunner(
  state: JobHistories,
  job: Job,
  service: ServiceSpec,
  services: ReadonlyMap<string, ReadonlyMap<number, readonly Task[]>>,
): boolean {
  if (ingressPorts(service).length === 0 && service.routes === undefined) return false;
  const isForerunner = (task: Task): boolean =>
    task.desired === "running" && task.state === "running" && heirOf(state, job, task) === service;
  // The version that ends a paused update has an entry for its service, even if it drops that.
  const isGone = (name: string): boolean =>
    state.featureLevel < 5
      ? !Object.hasOwn(job.serviceVersions, name)
      : !serviceNamed(job.spec, name);
  return [...services].some(
    ([name, slots]) => isGone(name) && [...slots.values()].flat().some(isForerunner),
  );
}
