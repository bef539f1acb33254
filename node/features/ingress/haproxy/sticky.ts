import { createHash } from "node:crypto";
import { type Route, routeName } from "../../../../state/ingress/routes.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import { targetOf } from "../../../../state/ingress/route-at.ts";
import { hasOption } from "./route-options.ts";

/* A cookie keeps a visitor with one task. No proxy remembers anything. See decision 0115. */

const COOKIE = "orch-task";

/** The entries of `targets` that lead from a cookie to a task of the pool, and back. */
export function stickyEntries(
  route: Route,
  siblings: readonly Route[],
  pool: string,
  tasks: readonly EndpointRow[],
): readonly (readonly [string, string])[] {
  if (route.isSticky !== true) return [];
  const tokens = tasks.flatMap((row) => {
    const token = createHash("sha256").update(row.task).digest("hex").slice(0, 16);
    const target = targetOf(row, route);
    return [
      [`${token}@${pool}`, target],
      [`${target}/cookie`, token],
    ] as const;
  });
  return [[`${routeName(route)}|cookie-path`, cookiePath(route, siblings)], ...tokens];
}

/** A visitor who begins at /admin must keep that task at /, if the service has both. */
function cookiePath({ domain, path, port }: Route, siblings: readonly Route[]): string {
  const above = siblings
    .filter((each) => each.isSticky && each.domain === domain && each.port === port)
    .map((each) => each.path)
    .filter((each) => each === "/" || path.startsWith(`${each}/`));
  return above.toSorted()[0] ?? path;
}

/** Replaces `txn.target` by the task that a cookie names, or names that target in a new cookie. */
export function stickyRules(): string {
  const isSticky = hasOption("sticky", "txn.entry");
  // A browser also sends the cookies of the routes above this one. The test tries each of them.
  const isKnown = `{ req.cook(${COOKIE}),concat(@,txn.pool),map(targets.map,none),set-var(txn.named) -m sub : }`;
  const cookie = `${COOKIE}=%[var(txn.cookie)]; Path=%[var(txn.route),concat(|cookie-path),map(targets.map,/)]; HttpOnly; SameSite=Lax%[var(txn.secure)]`;
  return `http-request set-var(txn.cookie) var(txn.target),concat(/cookie),map(targets.map) if ${isSticky} !${isKnown}
      http-request set-var(txn.target) var(txn.named) if { var(txn.named) -m sub : }
      http-request set-var-fmt(txn.secure) "; Secure" if { var(txn.cookie) -m found } { req.fhdr(x-forwarded-proto) -m str https }
      # After a second attempt, another task has answered.
      http-response set-var(txn.sticks) bool(1) if { var(txn.cookie) -m found } !{ srv_name -m str again }
      # The route's headers come first, because they may replace all cookies.
      http-after-response add-header set-cookie "${cookie}" if { var(txn.sticks) -m found }`;
}
