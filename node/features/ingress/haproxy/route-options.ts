import { isGuarded, type Route } from "../../../../state/ingress/routes.ts";

/*
 * A route's options are in its entry of the map `routes`, so a request never sees the pool without
 * them. The entry of a route without options is only its pool. That of any other route has fields,
 * such as `,sticky,plain_http,|10.192.0.7:80`. An older HAProxy takes all of it for a pool that has
 * no task, and so it closes a route whose options it does not know.
 */

type Option = "plain_http" | "sticky" | `protocol=${NonNullable<Route["protocol"]>}` | "closed";

/** In a frontend, `txn.pool` has the whole entry. After `splitEntry`, `txn.entry` has it. */
type Variable = "txn.pool" | "txn.entry";

/** The only test for which a route without options pays. */
export const HAS_OPTIONS = "{ var(txn.pool) -m beg , }";

export function hasOption(option: Option, variable: Variable = "txn.pool"): string {
  return `{ var(${variable}) -m sub ,${option}, }`;
}

/** Leaves only the pool in `txn.pool`. */
export function splitEntry(): string {
  return `http-request set-var(txn.entry) var(txn.pool)
      http-request set-var(txn.pool) var(txn.entry),field(2,|) if ${HAS_OPTIONS}`;
}

export function entryOf(route: Route, pool: string): string {
  const options: readonly (Option | undefined)[] = [
    route.hasPlainHttp && "plain_http",
    route.isSticky && "sticky",
    route.protocol && `protocol=${route.protocol}`,
    isGuarded(route) ? "closed" : undefined,
  ];
  const words = options.filter((option) => option !== undefined);
  return words.length === 0 ? pool : `,${words.join(",")},|${pool}`;
}
