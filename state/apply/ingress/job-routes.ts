import { type Fault, fault } from "../../../lib/errors.ts";
import { strippedAlias } from "../../ingress/guards.ts";
import { redirectLoops } from "../../ingress/redirects.ts";
import { type Route, routeKey, routeName, routesOfJob } from "../../ingress/routes.ts";
import type { Job } from "../../jobs/job.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";
import { pageTaken } from "./page.ts";

/**
 * Finds a route that two running services would have, a way around a guard, or a loop of redirects.
 * Within one job, stopped services count too, because no Compose file could describe such a job.
 */
export function routeConflict(
  tables: Tables,
  spec: JobSpec,
  stopped: readonly string[],
): Fault | null {
  const { name: job, services } = spec;
  const owners = new Map<string, string>();
  for (const { name, routes = [] } of services) {
    for (const route of routes) {
      const sibling = owners.get(routeKey(route));
      if (sibling !== undefined) return routeTaken(job, name, route, `${job}.${sibling}`, false);
      owners.set(routeKey(route), name);
    }
  }
  if (owners.size === 0) return null;
  for (const other of tables.jobs.rows.where(routesOfJob, ...owners.keys())) {
    for (const { name, routes = [] } of other.name === job ? [] : other.spec.services) {
      for (const route of other.stopped.includes(name) ? [] : routes) {
        const own = owners.get(routeKey(route));
        if (own !== undefined && !stopped.includes(own))
          return routeTaken(job, own, route, `${other.name}.${name}`, true);
      }
    }
  }
  return (
    pageTaken(tables, spec, stopped) ??
    aliasFault(job, services) ??
    loopFault(tables, job, services)
  );
}

function aliasFault(job: string, services: readonly ServiceSpec[]): Fault | null {
  const [open, guarded] = services
    .flatMap(({ routes = [] }) => strippedAlias(routes) ?? [])
    .map(routeName);
  if (open === undefined) return null;
  const message = `${open} strips its prefix, so it would lead around the guard of ${guarded}`;
  const hint = `Give ${open} the same \`password\` and \`allow\`, or remove \`strip_prefix\`.`;
  return fault("conflict", message, hint, { job });
}

function loopFault(tables: Tables, job: string, services: readonly ServiceSpec[]): Fault | null {
  const own = services.flatMap(({ routes = [] }) => routes);
  if (own.every(({ redirect }) => redirect === undefined)) return null;
  const others = [...tables.jobs.rows.values()].filter(({ name }) => name !== job);
  const loop = redirectLoops(others, own).find((routes) => routes.some((it) => own.includes(it)));
  if (loop === undefined) return null;
  const message = `The redirects would form a loop: ${loop.map(routeName).join(" > ")}`;
  return fault("conflict", message, "Remove `redirect` from one of these routes.", { job });
}

/**
 * Returns the services for an automatic rollback. If one of their old routes has gone to another
 * service, they keep the routes that they have now, so that the failed version still goes away.
 */
export function withFreeRoutes(
  tables: Tables,
  { spec, stopped }: Job,
  services: readonly ServiceSpec[],
): readonly ServiceSpec[] {
  if (routeConflict(tables, { ...spec, services }, stopped) === null) return services;
  return services.map(({ routes: _old, ...service }) => {
    const routes = spec.services.find(({ name }) => name === service.name)?.routes;
    return routes === undefined ? service : { ...service, routes };
  });
}

function routeTaken(
  job: string,
  service: string,
  route: Route,
  holder: string,
  isFreedByStop: boolean,
): Fault {
  const stop = isFreedByStop ? `, or run \`orch stop ${holder}\`` : "";
  const [other, twin] = holder.split(".");
  // A stop would put an empty site on the live domain.
  const rename =
    twin === service && other !== job
      ? ` If ${job} is a new name for ${other}, run \`orch job rename ${other} ${job}\` instead, which takes the data along.`
      : "";
  return fault(
    "conflict",
    `${job}.${service} cannot have ${routeName(route)}, because it already goes to ${holder}`,
    `Choose another domain or path, or remove it from the \`x-orch.domain\` of ${holder}${stop}.${rename}`,
    { job, route: routeName(route), holder },
  );
}
