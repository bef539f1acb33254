import type { DomainView } from "../contract/ingress.ts";
import type { RecentErrors } from "../contract/requests.ts";
import { sum } from "../lib/collections.ts";
import type { Millis } from "../lib/millis.ts";
import { answerText } from "../state/ingress/answers.ts";
import { routeName } from "../state/ingress/routes.ts";
import { advice, type Draft, logsOf } from "./condition.ts";

/*
 * Decides when too many requests for a route get a 5xx or no answer. The problem then lasts until
 * requests succeed, even if the proxy that saw it is lost. See decision 0109.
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
  readonly unanswered?: number;
}

/**
 * Abandoned requests are errors if they are two thirds of all, and a third of them `timedOut`. A
 * page that abandons its long poll reaches half. Otherwise they are no sign for or against a route.
 */
export function stepOf(counted: Step, abandoned: number, timedOut: number): Step {
  const { atMs, requests, errors } = counted;
  return 3 * abandoned >= 2 * requests && 3 * timedOut >= abandoned
    ? { atMs, requests, errors: errors + abandoned, unanswered: abandoned }
    : { atMs, requests: requests - abandoned, errors };
}

/** Sums up the steps of a route on one proxy, oldest first. Null if it has no recent error. */
export function recentErrors(
  route: string,
  steps: readonly Step[],
  nowMs: Millis,
): RecentErrors | null {
  const slots = new Set<number>();
  let [requests, errors, unanswered, quietMs, clean] = [0, 0, 0, Infinity, 0];
  for (const step of steps.toReversed()) {
    const ageMs = nowMs - step.atMs;
    if (ageMs > (requests < ENOUGH_REQUESTS ? RECENT_MS.most : RECENT_MS.least)) break;
    requests += step.requests;
    errors += step.errors;
    unanswered += step.unanswered ?? 0;
    if (errors === 0) clean = requests;
    if (step.errors === 0) continue;
    if (isBad(step)) slots.add(Math.floor(step.atMs / SLOT_MS));
    quietMs = Math.min(quietMs, Math.round(ageMs));
  }
  const isBadNow = steps.slice(-1).some((step) => isBad(step));
  if (errors === 0) return null;
  return { route, requests, errors, unanswered, slots: slots.size, quietMs, clean, isBadNow };
}

function isBad({ requests, errors }: Step): boolean {
  return errors > 0 && errors >= BEGIN.share * requests;
}

type Counts = Required<Pick<Step, "requests" | "errors" | "unanswered">>;

/** The routes that have the condition, and when others were last seen not to be served. */
export interface ErrorWatch {
  readonly failing: ReadonlyMap<string, Counts & { readonly lastErrorMs: Millis }>;
  readonly unservedAtMs: ReadonlyMap<string, Millis>;
}

/** From all proxies. `working`: routes without a recent error, with the time since an answer. */
export interface Traffic {
  readonly errors?: readonly RecentErrors[] | undefined;
  readonly working?: readonly (readonly [string, number])[] | undefined;
}

/** Sets `serverErrors` in the routes that have too many. */
export function judgeErrors(
  before: ErrorWatch,
  views: readonly DomainView[],
  { errors: reported = [], working = [] }: Traffic,
  nowMs: Millis,
): { readonly watch: ErrorWatch; readonly routes: readonly DomainView[] } {
  const byRoute = Map.groupBy(reported, ({ route }) => route);
  const failing = new Map<string, Counts & { lastErrorMs: Millis }>();
  const unservedAtMs = new Map<string, Millis>();
  const live = new Set(views.filter(({ state }) => state !== "stopped").map(routeName));
  const routes = views.map((view) => {
    const name = routeName(view);
    // A renamed job keeps its stopped routes. Counting them as outages would hide the errors of the
    // successor, because errors just after an outage are ignored.
    if (view.state === "off" || (view.state === "stopped" && live.has(name))) return view;
    const outageMs = view.state === "serving" ? before.unservedAtMs.get(name) : nowMs;
    if (outageMs !== undefined) unservedAtMs.set(name, outageMs);
    if (view.state === "stopped") return view;
    const [own, known] = [byRoute.get(name), before.failing.get(name)];
    if (own === undefined) {
      if (known === undefined) return view;
      const { lastErrorMs, ...counts } = known;
      const quietMs = Math.round(nowMs - lastErrorMs);
      if (working.some(([route, agoMs]) => route === name && quietMs - agoMs >= MENDED_MS))
        return view;
      failing.set(name, known);
      return { ...view, serverErrors: { ...counts, quietMs, isStale: true as const } };
    }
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
    if (!(known ? errors >= END_SHARE * requests : begins)) return view;
    const counts = { errors, requests, unanswered: sum(own.map((each) => each.unanswered ?? 0)) };
    const quietMs = Math.min(...own.map((each) => each.quietMs));
    failing.set(name, {
      ...counts,
      lastErrorMs: Math.max(nowMs - quietMs, known?.lastErrorMs ?? 0),
    });
    return { ...view, serverErrors: { ...counts, quietMs } };
  });
  return { watch: { failing, unservedAtMs }, routes };
}

/** `routes` are those of one service, which share the condition. */
export function* serverErrorDrafts(name: string, routes: readonly DomainView[]): Iterable<Draft> {
  const failing = routes.flatMap((view) =>
    view.serverErrors ? { ...view.serverErrors, route: routeName(view), domain: view.domain } : [],
  );
  const [worst] = failing.toSorted((a, b) => b.errors - a.errors);
  if (worst === undefined) return yield* probeDrafts(name, routes);
  const { errors, unanswered = 0, requests, route, domain, isStale } = worst;
  const [what, got, status] =
    2 * unanswered > errors
      ? ["no answer", "no answer before their clients left", "499"]
      : ["server errors", "a 5xx status", "5xx"];
  const others = failing.length === 1 ? "" : `. ${failing.length} of its routes have such errors`;
  // After a repair, the condition stays until enough requests have proved it.
  const quietMs = Math.min(...failing.map((each) => each.quietMs));
  const pause =
    quietMs < SLOT_MS ? "" : `. The last error was ${Math.floor(quietMs / 1_000)} s ago`;
  const end = isStale ? ". The problem ends when a visitor's request succeeds" : pause;
  yield {
    code: "server-errors",
    severity: "warning",
    summary: `Visitors of ${name} get ${what}`,
    cause: `${errors} of the last ${requests} requests for ${route} got ${got}${others}${end}`,
    diagnosis: advice("See the requests", "domain", "logs", domain, "--status", status),
  };
}

function* probeDrafts(name: string, routes: readonly DomainView[]): Iterable<Draft> {
  const view = routes.find(({ failedProbe }) => failedProbe !== undefined);
  if (view?.failedProbe === undefined) return;
  yield {
    code: "server-errors",
    severity: "warning",
    summary: `${name} fails the probes of ${routeName(view)}`,
    cause: `The last one got ${answerText(view.failedProbe)}. If that is intended, give the route \`check: false\``,
    diagnosis: logsOf(name),
  };
}
