import { same } from "../equal.ts";
import type { Job } from "../jobs/job.ts";
import type { JobVersion } from "../jobs/job-history.ts";
import { openRollout } from "../jobs/rollout.ts";
import type { PortSpec, ServiceSpec } from "../spec.ts";
import { isGuarded, type Route, routeKey, routeName } from "./routes.ts";

/* The tasks of an earlier version may rely on its guards, so these last until a rollout is done. */

/** The guarded routes of the version that a rollout replaces. `versions` is the job's history. */
export function outgoingGuards(
  job: Job,
  service: string,
  versions: readonly JobVersion[],
): readonly Route[] {
  const rollout = openRollout(job, service);
  if (rollout === null) return [];
  const spec = rollout.from?.spec ?? versions.at(-2)?.services.find(({ name }) => name === service);
  return spec?.routes?.filter(isGuarded) ?? [];
}

/** The routes of a service as the proxies are to serve them now. */
export function servedRoutes(
  job: Job,
  { name, routes = [] }: ServiceSpec,
  versions: readonly JobVersion[],
): readonly Route[] {
  const outgoing = routes.length === 0 ? [] : outgoingGuards(job, name, versions);
  if (outgoing.length === 0) return routes;
  return routes.map((route) => {
    const { password, allow } = outgoing.find((old) => routeKey(old) === routeKey(route)) ?? {};
    return { ...(password && { password }), ...(allow && { allow }), ...route };
  });
}

/**
 * Returns a service to which a failed update goes back, with the guards that the update has
 * brought, and without the ports that it has closed for them. `failed` are all its services.
 */
export function withGuardsOf(failed: readonly ServiceSpec[], earlier: ServiceSpec): ServiceSpec {
  const own = earlier.routes ?? [];
  const guarded = failed.flatMap(({ routes = [] }) => routes.filter(isGuarded));
  const kept = own.map((route) => {
    const { password, allow } = guarded.find((each) => routeKey(each) === routeKey(route)) ?? {};
    return { ...route, ...(password && { password }), ...(allow && { allow }) };
  });
  const next = failed.find(({ name }) => name === earlier.name);
  // Without a new route such as /admin, the route above it would serve that path to everybody.
  const added = (next?.routes ?? []).filter(isGuarded).flatMap((route) => {
    const sibling = own.find(({ domain, redirect }) => domain === route.domain && !redirect);
    if (sibling === undefined || own.some((each) => routeKey(each) === routeKey(route))) return [];
    return own.some(({ port }) => port === route.port) ? route : { ...route, port: sibling.port };
  });
  const routes = [...kept, ...added];
  if (same(routes, own)) return earlier;
  const stays = earlier.ports.map(
    (port) =>
      !routes.some((route) => bypasses(port, route)) ||
      next?.ports.some((each) => same(each, port)),
  );
  const overlay = earlier.overlay && {
    overlay: { ...earlier.overlay, ports: earlier.overlay.ports.filter((_, i) => stays[i]) },
  };
  return { ...earlier, ...overlay, routes, ports: earlier.ports.filter((_, i) => stays[i]) };
}

/** Whether other machines reach through this published port what the route's guard covers. */
export function bypasses({ container, protocol, address = "" }: PortSpec, route: Route): boolean {
  const isPublic = protocol === "tcp" && !/^(?:127\.|::1$)/.test(address);
  return isPublic && container === route.port && isGuarded(route) && route.redirect === undefined;
}

/** Finds a route whose stripped prefix leads to what a guard of the same service covers. */
export function strippedAlias(routes: readonly Route[]): readonly [Route, Route] | null {
  for (const open of routes.filter(({ stripsPrefix }) => stripsPrefix)) {
    const guarded = routes.find(
      ({ domain, port, redirect, password = open.password, allow = open.allow }) =>
        domain === open.domain &&
        port === open.port &&
        redirect === undefined &&
        !same([password, allow], [open.password, open.allow]),
    );
    if (guarded !== undefined) return [open, guarded];
  }
  return null;
}

/** The routes whose new `password` or `allow` the last automatic rollbacks have undone. */
export function undoneGuards(versions: readonly JobVersion[]): readonly string[] {
  if (versions.at(-1)?.undone === undefined) return [];
  const kept = guardsIn(versions.at(-1));
  return guardsIn(versions.findLast(({ undone }) => undone === undefined))
    .filter((guard) => !kept.some((each) => same(each, guard)))
    .map(({ name }) => name);
}

function guardsIn(version: JobVersion | undefined): readonly { name: string; keys: unknown }[] {
  const routes = version?.services.flatMap((service) => service.routes ?? []) ?? [];
  return routes.filter(isGuarded).map((route) => ({
    name: routeName(route),
    keys: [route.password ?? null, route.allow ?? null],
  }));
}
