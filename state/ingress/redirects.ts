import type { Job } from "../jobs/job.ts";
import { domainsOf, type Route, routeName } from "./routes.ts";

/**
 * Finds the loops in which a visitor would be redirected for ever. Each ends with its first route.
 * A redirect keeps the path, so if any path loops, then so does the path of one of the redirects.
 */
export function redirectLoops(
  jobs: readonly Job[],
  added: readonly Route[] = [],
): readonly (readonly Route[])[] {
  const running = jobs.flatMap(({ spec, stopped }) =>
    spec.services.flatMap(({ name, routes = [] }) => (stopped.includes(name) ? [] : routes)),
  );
  const routes = [...added, ...running];
  const starts = routes.filter(({ redirect }) => redirect !== undefined);
  if (starts.length === 0) return [];
  const byDomain = Map.groupBy(routes, ({ domain }) => domain);
  // The domain of a stopped service does not go to a wildcard.
  for (const domain of domainsOf(jobs)) if (!byDomain.has(domain)) byDomain.set(domain, []);
  const routeOf = (domain: string, path: string): Route | undefined =>
    (byDomain.get(domain) ?? byDomain.get(domain.replace(/^[^.]+/, "*")))
      ?.filter((route) => route.path === "/" || `${path}/`.startsWith(`${route.path}/`))
      .toSorted((a, b) => b.path.length - a.path.length)[0];
  return starts
    .toSorted((a, b) => (routeName(a) < routeName(b) ? -1 : 1))
    .flatMap((start) => {
      const seen = new Set<Route>();
      let route: Route | undefined = start;
      while (route?.redirect !== undefined && !seen.has(route)) {
        seen.add(route);
        route = routeOf(route.redirect, start.path);
      }
      return route === start ? [[...seen, start]] : [];
    });
}
