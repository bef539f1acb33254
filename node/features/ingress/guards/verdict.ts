import type { IngressProblem, ProxyView } from "../../../../contract/ingress.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { same } from "../../../../state/equal.ts";
import { nodeId } from "../../../../state/ids.ts";
import {
  domainsOf,
  isGuarded,
  type Route,
  routeKey,
  routeName,
} from "../../../../state/ingress/routes.ts";
import { covers } from "../../../../state/names.ts";
import { carries } from "../../../../state/overlay/membership.ts";
import type { Verdict } from "../task-verdict.ts";
import { optionsDigest } from "./applied.ts";
import { type GuardOffer, secretId } from "./offer.ts";

/* Judges whether all proxies apply the options of a route. It does no I/O. */

export interface OptionFacts {
  readonly proxies: readonly ProxyView[];
  readonly offer: { readonly guarding?: GuardOffer | undefined };
  /** By node, the digests of the routes that its HAProxy had at its last report, if one ran. */
  readonly applied?: ReadonlyMap<string, ReadonlyMap<string, string>>;
}

/** Null if they do. `route` is one of the job's `servedRoutes`. */
export function optionsVerdict(
  state: ClusterState,
  { proxies, offer: { guarding }, applied }: OptionFacts,
  job: string,
  route: Route,
): Verdict | null {
  const id = route.password && secretId(job, route.password);
  const [, bad] = guarding?.unusable.find(([each]) => each === id) ?? [];
  if (bad !== undefined) {
    const message = `The route is closed, because the secret ${route.password?.name} ${bad.message}`;
    return { state: "failing", problem: { code: "route-closed", message, hint: bad.hint } };
  }
  const wanted = optionsDigest(job, route, guarding?.guards);
  const verdicts = proxies.flatMap((proxy) => {
    const has = applied?.get(proxy.node);
    const isDoubted =
      has === undefined
        ? isGuarded(route) && ["unknown", "starting"].includes(proxy.state)
        : has.get(routeName(route)) !== wanted;
    return (isDoubted && behindVerdict(state, proxy, job, route)) || [];
  });
  return verdicts.find((each) => each.state === "failing") ?? verdicts[0] ?? null;
}

function behindVerdict(
  state: ClusterState,
  { node, name, problem }: ProxyView,
  job: string,
  route: Route,
): Verdict | null {
  const record = state.nodes.get(nodeId(node));
  // Such a proxy reaches no task.
  if (record === undefined || !carries(record)) return null;
  if (record.liveness === "down") {
    if (!isGuarded(route) || !isNewGuard(state, job, route, record.livenessAtMs)) return null;
    return failing({
      message: `The node ${name} is down, and its HAProxy may still serve the route without this guard`,
      hint: `Bring the node back. If its machine is off for good, run \`orch node rm ${name}\`.`,
    });
  }
  if (problem?.code === "proxy-failing")
    return failing({
      message: `The proxy on ${name} cannot apply the route's options: ${problem.message}`,
      hint: problem.hint,
    });
  const message = `The proxy on ${name} does not have the route's options yet`;
  return {
    state: "waiting",
    problem: { code: "proxy-starting", message, hint: "orch continues by itself." },
  };
}

function failing(problem: IngressProblem): Verdict {
  return { state: "failing", problem: { code: "route-unconfirmed", ...problem } };
}

/** A node is declared down some seconds after it has last heard from the manager. */
const UNHEARD_MS = 10_000;

/** Whether a proxy that is down since `downAtMs` may know the route's domain, but not its guard. */
function isNewGuard(state: ClusterState, job: string, route: Route, downAtMs: number): boolean {
  const versions = state.versionsOf(job);
  const heard = versions.findLast(({ createdAtMs }) => createdAtMs < downAtMs - UNHEARD_MS);
  const isNewJob = heard === undefined && (state.jobs.get(job)?.createdAtMs ?? 0) >= downAtMs;
  const own = isNewJob ? [] : ((heard ?? versions[0])?.services ?? []);
  const old = own
    .flatMap(({ routes = [] }) => routes)
    .find((it) => routeKey(it) === routeKey(route));
  if (old !== undefined)
    return !same(old.password, route.password) || !same(old.allow, route.allow);
  const others = [...state.jobs.values()].flatMap(({ name, spec }) =>
    name === job ? [] : spec.services,
  );
  const present = new Set(domainsOf(state.jobs.values()));
  const overlaps = ({ domain }: Route): boolean =>
    covers(domain, route.domain) || (covers(route.domain, domain) && !present.has(domain));
  return [...own, ...others].some(({ routes }) => routes?.some(overlaps));
}
