import type { DomainView } from "../../../../contract/ingress.ts";
import type { LoggedRequest } from "../../../../contract/requests.ts";
import { covers } from "../../../../state/names.ts";
import { fitsPattern } from "../../../../state/tokens.ts";
import type { RequestScope } from "./requests.ts";

/* Decides which lines of the access log belong to the jobs of a token. */

export function scopeOf(
  jobs: readonly string[],
  routes: readonly Pick<DomainView, "domain" | "path" | "job">[],
  page?: string,
): RequestScope {
  const own = routes.filter(({ job }) => hasJob(jobs, job));
  const near = routes.filter((route) => own.some(({ domain }) => covers(domain, route.domain)));
  const plain = near.map(({ domain, path, job }) => ({ domain, path, job }));
  return { jobs: [...jobs], routes: plain, page };
}

/** A line belongs to the task that got the request. Without a task, the route decides. */
export function isInScope(
  { jobs, routes, page }: RequestScope,
  { slot, domain, path }: Pick<LoggedRequest, "slot" | "domain" | "path">,
): boolean {
  if (slot !== null) return hasJob(jobs, slot.split(".", 1)[0] ?? "");
  if (domain === page) return false;
  // As in the proxy, a domain with routes of its own gets none of a wildcard.
  const exact = routes.filter((route) => route.domain === domain);
  const fitting = (exact.length > 0 ? exact : routes).filter(
    (route) =>
      covers(route.domain, domain) && `${path}/`.startsWith(route.path.replace(/\/?$/, "/")),
  );
  const longest = Math.max(...fitting.map((route) => route.path.length));
  // A stopped service may have the same route as another job's running one.
  const chosen = fitting.filter((route) => route.path.length === longest);
  return chosen.length > 0 && chosen.every(({ job }) => hasJob(jobs, job));
}

function hasJob(patterns: readonly string[], job: string): boolean {
  return patterns.some((pattern) => fitsPattern(pattern, job));
}
