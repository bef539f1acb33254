import { type Route, routeName } from "../../../../state/ingress/routes.ts";
import { secretId } from "../guards/offer.ts";
import { plainPath } from "./spellings.ts";

/*
 * A route's options are in its entry of the map `routes`, so a request never sees the pool without
 * them. The entry of a route without options is only its pool. That of any other route has fields,
 * such as `,sticky,plain_http,|10.192.0.7:80|…`.
 */

/**
 * `strict`: the route's domain has a guarded route. `mixed`: a task has another protocol. `once`:
 * each request gets a new connection.
 */
type Option =
  | `protocol=${NonNullable<Route["protocol"]>}`
  | "plain_http"
  | "sticky"
  | "redirect"
  | "headers"
  | "password"
  | "allow"
  | "strip"
  | "canary"
  | "mixed"
  | "once"
  | "limit"
  | "page"
  | "strict";

/** `depth` is the length of the route's `plainPath`. */
const FIELDS = ["options", "pool", "name", "path", "depth", "secret", "redirect", "limit"] as const;
type FieldName = (typeof FIELDS)[number];

/** The only test for which a route without options pays. */
export const HAS_OPTIONS = "{ var(txn.pool) -m beg , }";

export function hasOption(option: Option): string {
  return `{ var(txn.pool) -m sub ,${option}, }`;
}

/** The fetch for a field. `txn.pool` has the whole entry. */
export function entryField(name: FieldName): string {
  return `var(txn.pool),field(${FIELDS.indexOf(name) + 1},|)`;
}

/** `more` are the options that do not follow from the route alone. */
export function entryOf(
  job: string,
  route: Route,
  pool: string,
  more: Partial<Record<Option, boolean>>,
): string {
  const options: readonly (Option | undefined)[] = [
    route.hasPlainHttp && "plain_http",
    route.isSticky && "sticky",
    route.protocol && `protocol=${route.protocol}`,
    route.redirect === undefined ? undefined : "redirect",
    route.headers && "headers",
    route.password && "password",
    route.allow && "allow",
    route.stripsPrefix && "strip",
    route.requestsPerMinute === undefined ? undefined : "limit",
    route.outagePage === undefined ? undefined : "page",
    runsOnce(route) ? "once" : undefined,
  ];
  const words = [
    ...options.filter((option) => option !== undefined),
    ...Object.entries(more).flatMap(([option, isSet]) => (isSet ? option : [])),
  ];
  if (words.length === 0) return pool;
  const fields: Readonly<Record<FieldName, string | number | undefined>> = {
    options: `,${words.join(",")},`,
    pool,
    name: routeName(route),
    path: route.path,
    depth: plainPath(route.path).length,
    secret: route.password && secretId(job, route.password),
    redirect: route.redirect,
    limit: route.requestsPerMinute,
  };
  return FIELDS.map((name) => fields[name] ?? "-").join("|");
}

/** HAProxy 2.6 can count a request in only three tables, so a limit leaves none for reuse.ts. */
function runsOnce({ reusesConnections, requestsPerMinute, protocol = "https" }: Route): boolean {
  return reusesConnections === false || requestsPerMinute !== undefined || protocol !== "https";
}
