import { type Route, routeName } from "./routes.ts";

/**
 * Finds routes, one of them in `own`, through which a visitor would be redirected for ever. A
 * redirect keeps the path, so if any path loops, then so does the path of one of the redirects.
 */
export function redirectLoop(
  own: readonly Route[],
  others: readonly Route[],
): readonly string[] | null {
  const routes = [...own, ...others.toSorted((a, b) => (routeName(a) < routeName(b) ? -1 : 1))];
  const byDomain = Map.groupBy(routes, ({ domain }) => domain);
  const routeOf = (domain: string, path: string): Route | undefined =>
    (byDomain.get(domain) ?? byDomain.get(domain.replace(/^[^.]+/, "*")))
      ?.filter((route) => route.path === "/" || `${path}/`.startsWith(`${route.path}/`))
      .toSorted((a, b) => b.path.length - a.path.length)[0];
  for (const start of routes) {
    const seen = new Set<Route>();
    let route: Route | undefined = start;
    while (route?.redirect !== undefined && !seen.has(route)) {
      seen.add(route);
      route = routeOf(route.redirect, start.path);
    }
    if (route === start && own.some((each) => seen.has(each)))
      return [...seen, start].map(routeName);
  }
  return null;
}
