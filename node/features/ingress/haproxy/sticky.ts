import { type Route, routeName } from "../../../../state/ingress/routes.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import { hasOption } from "./route-options.ts";
import { cookieOf, SERVER_COOKIE } from "./servers.ts";

/* A cookie keeps a visitor with one task. No proxy remembers anything. See decision 0115. */

const COOKIE = "orch-task";

/** The entries of `targets` that lead from a cookie to a server of the pool. */
export function stickyEntries(
  route: Route,
  siblings: readonly Route[],
  pool: string,
  servers: readonly (readonly [name: string, task: EndpointRow])[],
): readonly (readonly [string, string])[] {
  if (route.isSticky !== true) return [];
  const named = servers.map(([name, row]) => [`${cookieOf(row)}@${pool}`, name] as const);
  return [[`${routeName(route)}|cookie-path`, cookiePath(route, siblings)], ...named];
}

/** A visitor who begins at /admin must keep that task at /, if the service has both. */
function cookiePath({ domain, path, port }: Route, siblings: readonly Route[]): string {
  const above = siblings
    .filter((each) => each.isSticky && each.domain === domain && each.port === port)
    .map((each) => each.path)
    .filter((each) => each === "/" || path.startsWith(`${each}/`));
  return above.toSorted()[0] ?? path;
}

/** Sets `txn.server` to the one that a cookie names. If another one answers, it gets the cookie. */
export function stickyRules(): string {
  const isSticky = hasOption("sticky");
  // A browser also sends the cookies of the routes above this one. The test tries each of them.
  const isKnown = `{ req.cook(${COOKIE}),concat(@,txn.key),map(targets.map,none),set-var(txn.named) -m sub : }`;
  const cookie = `${COOKIE}=%[var(txn.cookie)]; Path=%[var(txn.route),concat(|cookie-path),map(targets.map,/)]; HttpOnly; SameSite=Lax%[var(txn.secure)]`;
  return `http-request set-var(txn.server) var(txn.named) if ${isSticky} ${isKnown}
      http-request set-var-fmt(txn.secure) "; Secure" if ${isSticky} { var(txn.scheme) -m str https }
      http-response set-var(txn.cookie) ${SERVER_COOKIE} if ${isSticky} !{ srv_name,strcmp(txn.named) eq 0 }
      # The route's headers come first, because they may replace all cookies.
      http-after-response add-header set-cookie "${cookie}" if { var(txn.cookie) -m found }`;
}
