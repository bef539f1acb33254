import type { DomainView } from "../contract/ingress.ts";
import type { RecentErrors } from "../contract/requests.ts";
import { sum } from "../lib/collections.ts";
import type { Millis } from "../lib/millis.ts";
import { routeName } from "../state/ingress/routes.ts";
import { advice, type Draft } from "./condition.ts";

/*
 * Decides when a route answers with too many 5xx. Each proxy remembers its last minutes, so a new
 * manager comes to the same verdict. See decision 0109.
 */

/** A verdict rests on the last minute. On a quiet route it looks back until it has enough. */
export const RECENT_MS = { least: 60_000, most: 300_000 } as const;
const ENOUGH_REQUESTS = 20;
const SLOT_MS = 5_000;
/** Errors in four slots have gone on for more than 10 seconds, so one burst is no condition. */
const BEGIN = { errors: 10, share: 0.1, slots: 4 } as const;
const END_SHARE = 0.05;
/** Enough requests without an error for this long end the condition too. */
const MENDED_MS = 15_000;
/** Errors this soon after an outage belong to it, and it had its own condition. */
const AFTERMATH_MS = 15_000;

/** What a proxy has answered for a route since its previous look. */
export interface Step {
  readonly atMs: Millis;
  readonly requests: number;
  readonly errors: number;
}

/** Sums up the steps of a route on one proxy, oldest first. Null if it has no recent error. */
export function recentErrors(
  route: string,
  steps: readonly Step[],
  nowMs: Millis,
): RecentErrors | null {
  const slots = new Set<number>();
  let [requests, errors, quietMs, clean] = [0, 0, Infinity, 0];
  for (const step of steps.toReversed()) {
    const ageMs = nowMs - step.atMs;
    if (ageMs > (requests < ENOUGH_REQUESTS ? RECENT_MS.most : RECENT_MS.least)) break;
    requests += step.requests;
    errors += step.errors;
    if (errors === 0) clean = requests;
    if (step.errors === 0) continue;
    if (isBad(step)) slots.add(Math.floor(step.atMs / SLOT_MS));
    quietMs = Math.min(quietMs, Math.round(ageMs));
  }
  const isBadNow = steps.slice(-1).some((step) => isBad(step));
  if (errors === 0) return null;
  return { route, requests, errors, slots: slots.size, quietMs, clean, isBadNow };
}

function isBad({ requests, errors }: Step): boolean {
  return errors > 0 && errors >= BEGIN.share * requests;
}

/** The routes that have the condition, and when others were last seen not to be served. */
export interface ErrorWatch {
  readonly failing: ReadonlySet<string>;
  readonly unservedAtMs: ReadonlyMap<string, Millis>;
}

export const NO_ERRORS: ErrorWatch = { failing: new Set(), unservedAtMs: new Map() };

/** Sets `serverErrors` in the routes that have too many. `reported` comes from all proxies. */
export function judgeErrors(
  before: ErrorWatch,
  views: readonly DomainView[],
  reported: readonly RecentErrors[],
  nowMs: Millis,
): { readonly watch: ErrorWatch; readonly routes: readonly DomainView[] } {
  const byRoute = Map.groupBy(reported, ({ route }) => route);
  const [failing, unservedAtMs] = [new Set<string>(), new Map<string, Millis>()];
  const routes = views.map((view) => {
    if (view.state === "off") return view;
    const name = routeName(view);
    const outageMs = view.state === "serving" ? before.unservedAtMs.get(name) : nowMs;
    if (outageMs !== undefined) unservedAtMs.set(name, outageMs);
    const own = byRoute.get(name);
    if (own === undefined || view.state === "stopped") return view;
    const errors = sum(own.map((each) => each.errors));
    const requests = sum(own.map((each) => each.requests));
    const isMended =
      own.every(({ quietMs }) => quietMs >= MENDED_MS) &&
      sum(own.map(({ clean }) => clean)) >= ENOUGH_REQUESTS;
    if (isMended) return view;
    const begins =
      errors >= Math.max(BEGIN.errors, BEGIN.share * requests) &&
      own.some(({ slots, isBadNow }) => isBadNow && slots >= BEGIN.slots) &&
      own.some(({ quietMs }) => nowMs - quietMs > (outageMs ?? -Infinity) + AFTERMATH_MS);
    if (!(before.failing.has(name) ? errors >= END_SHARE * requests : begins)) return view;
    failing.add(name);
    const quietMs = Math.min(...own.map((each) => each.quietMs));
    return { ...view, serverErrors: { errors, requests, quietMs } };
  });
  return { watch: { failing, unservedAtMs }, routes };
}

/** `routes` are those of one service, which share the condition. */
export function* serverErrorDrafts(name: string, routes: readonly DomainView[]): Iterable<Draft> {
  const failing = routes.flatMap((view) =>
    view.serverErrors ? { ...view.serverErrors, route: routeName(view), domain: view.domain } : [],
  );
  const [worst] = failing.toSorted((a, b) => b.errors - a.errors);
  if (worst === undefined) return;
  const { errors, requests, route, domain } = worst;
  const others = failing.length === 1 ? "" : `. ${failing.length} of its routes have such errors`;
  // After a repair, the condition stays until enough requests have proved it.
  const quietMs = Math.min(...failing.map((each) => each.quietMs));
  const pause =
    quietMs < SLOT_MS ? "" : `. The last error was ${Math.floor(quietMs / 1_000)} s ago`;
  yield {
    code: "server-errors",
    severity: "warning",
    summary: `Visitors of ${name} get server errors`,
    cause: `${errors} of the last ${requests} requests for ${route} got a 5xx status${others}${pause}`,
    diagnosis: advice("See the requests", "domain", "logs", domain, "--status", "5xx"),
  };
}
