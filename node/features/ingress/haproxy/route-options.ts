import { type Route, routeName } from "../../../../state/ingress/routes.ts";
import { secretId } from "../guards/offer.ts";
import { plainPath } from "./spellings.ts";

/*
 * A route's options are in its entry of the map `routes`, so a request never sees the pool without
 * them. The entry of a route without options is only its pool. That of any other route has fields,
 * such as `,sticky,plain_http,|10.192.0.7:80|…`. An older HAProxy takes all of it for a pool that
 * has no task, and so it closes a route whose options it does not know.
 */

/** `strict`: the route's domain has a guarded route. `mixed`: a task has another protocol. */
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
  | "strict";

/** `depth` is the length of the route's `plainPath`. */
const FIELDS = ["options", "pool", "name", "path", "depth", "secret", "redirect"] as const;
type FieldName = (typeof FIELDS)[number];

/** In a frontend, `txn.pool` has the whole entry. After `splitEntry`, `txn.entry` has it. */
type Variable = "txn.pool" | "txn.entry";

/** The only test for which a route without options pays. */
export const HAS_OPTIONS = "{ var(txn.pool) -m beg , }";

export function hasOption(option: Option, variable: Variable = "txn.pool"): string {
  return `{ var(${variable}) -m sub ,${option}, }`;
}

/** The fetch for a field, after `splitEntry`. */
export function entryField(name: FieldName): string {
  return `var(txn.entry),field(${FIELDS.indexOf(name) + 1},|)`;
}

/** Leaves only the pool in `txn.pool`. */
export function splitEntry(): string {
  return `http-request set-var(txn.entry) var(txn.pool)
      http-request set-var(txn.pool) ${entryField("pool")} if ${HAS_OPTIONS}`;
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
  };
  return FIELDS.map((name) => fields[name] ?? "-").join("|");
}
