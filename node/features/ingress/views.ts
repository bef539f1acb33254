import type { RecentErrors } from "../../../contract/requests.ts";
import type {
  CertificateView,
  DomainView,
  IngressCode,
  IngressProblem,
  PageView,
  ProxyView,
} from "../../../contract/ingress.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { worstReports } from "../../../conditions/sick-tasks.ts";
import { isChecked, type SickTask } from "../../../state/ingress/answers.ts";
import { servedRoutes } from "../../../state/ingress/guards.ts";
import { redirectLoops } from "../../../state/ingress/redirects.ts";
import {
  type IngressSettings,
  type Route,
  routeKey,
  routeName,
  routeUrl,
} from "../../../state/ingress/routes.ts";
import type { Job } from "../../../state/jobs/job.ts";
import type { Tally } from "../../../state/jobs/canary.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { needsAddress, whyNoOverlay } from "../../../state/overlay/membership.ts";
import { hasChangingSlots } from "../../../state/services/slots.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { type OptionFacts, optionsVerdict } from "./guards/verdict.ts";
import { type Offer, whyUnhealthy } from "./plan.ts";
import type { Probe, ProbeResult } from "./probes/prober.ts";
import { probesOf } from "./probes/route-probes.ts";
import type { ProxyReport } from "./proxy.ts";
import { emptyVerdict, probedVerdict, type Verdict } from "./task-verdict.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import type { PageReport } from "./page-process.ts";

/* Explains the proxies and the routes. It does no I/O. */

/** How long before its end a certificate that orch does not renew is a problem. */
const EXPIRY_WARNING_MS = 14 * 86_400_000;

const NO_PROXY: IngressProblem = {
  code: "proxy-missing",
  message: "No node has the labels that the ingress asks for",
  hint: "Label a node as `orch ingress status` shows, or run `orch ingress enable --all-nodes`.",
  remedy: ["ingress", "enable", "--all-nodes"],
};

export interface FleetFacts extends OptionFacts {
  readonly proxies: readonly ProxyView[];
  /** What the proxies are to have, and what those that run have confirmed. */
  readonly offer: Offer;
  readonly offers: readonly Offer[];
  /** Why a node's HAProxy refuses a certificate, by its digest. */
  readonly refused: ReadonlyMap<string, string>;
  readonly errors?: readonly RecentErrors[];
  readonly working?: ProxyReport["working"];
  readonly tallies?: readonly (readonly [string, Tally])[];
  readonly sick?: readonly SickTask[];
  /** By the id of the node. */
  readonly pages?: ReadonlyMap<string, PageReport>;
}

interface ProxyFacts {
  readonly isWanted: boolean;
  /** Whether the node has carried out the present settings. */
  readonly isSettled: boolean;
  /** Null if the node did not answer, and undefined if it has yet to. */
  readonly report: ProxyReport | null | undefined;
}

export function proxyView(state: ClusterState, node: NodeRecord, facts: ProxyFacts): ProxyView {
  const { isWanted, isSettled, report } = facts;
  const view = (kind: ProxyView["state"], problem: IngressProblem | null = null): ProxyView => ({
    node: node.id,
    name: node.name,
    state: kind,
    version: report?.version ?? null,
    problem,
    ...(isWorker(node) && { isWorker: true }),
    ...(isSettled && node.liveness !== "down" && report?.floating && { floating: report.floating }),
  });
  const isSilent = node.liveness === "down" || report === null;
  if (!isWanted) return view(isSettled || isSilent ? "off" : "starting");
  if (isSilent) {
    const hint = "Its HAProxy may still serve, but learns of no change. See `orch node ls`.";
    return view("unknown", { code: "proxy-unknown", message: "The node does not answer", hint });
  }
  if (!isSettled || report === undefined) return view("starting");
  if (report.problem !== null)
    return view("failing", { ...report.problem, code: report.problem.code ?? "proxy-failing" });
  if (report.version === null) return view("starting");
  const unhealthy = whyUnhealthy(state, node);
  if (unhealthy === "overlay") {
    const message = `The node reaches no task. It has no overlay, because ${whyNoOverlay(node)}`;
    return view("failing", {
      code: "proxy-failing",
      message,
      hint: `See \`orch node inspect ${node.name}\`.`,
    });
  }
  if (unhealthy === null)
    return view(
      "serving",
      report.shortage && { ...report.shortage, code: report.shortage.code ?? "proxy-limited" },
    );
  if (unhealthy === "degraded") {
    const message = "The node is degraded, so its health address sends load balancers away";
    return view("serving", { code: "proxy-drained", message, hint: "See `orch status`." });
  }
  const message = `The node ${node.shutdown ? "shuts down" : "is drained"}, so its health address sends load balancers away`;
  return view("serving", {
    code: "proxy-drained",
    message,
    hint: "A node that is only cordoned stays healthy.",
  });
}

export interface DomainFacts {
  readonly state: ClusterState;
  readonly settings: IngressSettings | null;
  readonly fleet: FleetFacts;
  readonly nowMs: number;
  readonly certificateOf: (domain: string) => CertificateView | null;
  readonly resultOf: (probes: readonly Probe[]) => ProbeResult;
  readonly standing: (domain: string) => {
    readonly problem: IngressProblem | null;
    readonly nextAttemptAtMs: number | null;
  };
}

/** Sorted by domain and path. */
export function domainViews(facts: DomainFacts): readonly DomainView[] {
  const views: DomainView[] = [];
  const loops = loopVerdicts(facts.state);
  const sick = new Map(worstReports(facts.fleet.sick ?? []).map((each) => [each.task, each]));
  for (const job of facts.state.jobs.values()) {
    for (const service of job.spec.services) {
      for (const route of servedRoutes(job, service, facts.state.versionsOf(job.name))) {
        const probes = probesOf(facts.state, job, service, route);
        const { nextAttemptAtMs } = facts.standing(route.domain);
        const certificate = facts.certificateOf(route.domain);
        const outer =
          serviceVerdict(facts, job, service, route) ??
          loops.get(routeKey(route)) ??
          worse(
            route.hasPlainHttp
              ? plainVerdict(facts.fleet, route.domain)
              : domainVerdict(facts, route.domain, certificate),
            optionsVerdict(facts.state, facts.fleet, job.name, route),
          );
        const inner =
          probes.length === 0
            ? emptyVerdict(facts.state, job, service, facts.nowMs)
            : probedVerdict(
                route,
                facts.resultOf(probes),
                facts.state.tasksOfJob(job.name),
                facts.nowMs,
              );
        const sickTasks = isChecked(route)
          ? probes.flatMap(({ task }) => sick.get(task) ?? [])
          : [];
        const status = isChecked(route) ? facts.resultOf(probes).status : undefined;
        views.push({
          ...route,
          url: routeUrl(route, facts.settings),
          job: job.name,
          service: service.name,
          healthyTasks: probes.length,
          ...(route.redirect && needsAddress(service) ? outer : combined(outer, inner)),
          ...(sickTasks.length > 0 && { sickTasks }),
          ...(status !== undefined && { probeStatus: status }),
          certificate,
          nextAttemptAt: nextAttemptAtMs === null ? null : new Date(nextAttemptAtMs).toISOString(),
        });
      }
    }
  }
  return views.toSorted((a, b) => Number(routeKey(a) > routeKey(b)) * 2 - 1);
}

/** Undefined if the page is not published, and no proxy has it. */
export function pageView(facts: DomainFacts): PageView | undefined {
  const { offer, pages } = facts.fleet;
  const domain = offer.page?.domain ?? pages?.values().next().value?.domain;
  if (domain === undefined) return undefined;
  const [certificate, { nextAttemptAtMs }] = [facts.certificateOf(domain), facts.standing(domain)];
  const verdict: Verdict = offer.page
    ? (fleetVerdict(facts) ??
      worse(domainVerdict(facts, domain, certificate), serversVerdict(facts.fleet, domain)))
    : { state: "stopped", problem: null };
  return {
    domain,
    url: routeUrl({ domain, path: "/" }, facts.settings),
    ...verdict,
    certificate,
    nextAttemptAt: nextAttemptAtMs === null ? null : new Date(nextAttemptAtMs).toISOString(),
  };
}

/** Null if the page's server runs beside each proxy that serves. */
function serversVerdict({ proxies, pages }: FleetFacts, domain: string): Verdict | null {
  const late = proxies
    .filter(({ state }) => state === "serving" || state === "starting")
    .map(({ node, name }) => ({ name, page: pages?.get(node) }))
    .filter(({ page }) => page?.domain !== domain || !page.isServing);
  const broken = late.find(({ page }) => page?.problem);
  if (broken === undefined)
    return late.length === 0 ? null : waiting("proxy-starting", "The page's servers are starting");
  const message = `The page's server has ended on ${broken.name}: ${broken.page?.problem}`;
  return failing("page-failing", message, "The node starts it again.");
}

/** By `routeKey`. A loop can form when a job drops a domain, which orch does not refuse. */
function loopVerdicts({ jobs }: ClusterState): ReadonlyMap<string, Verdict> {
  const hint = "Give the redirect's target a route of its own, or remove `redirect`.";
  return new Map(
    redirectLoops([...jobs.values()]).flatMap((loop) => {
      const message = `The redirects form a loop: ${loop.map(routeName).join(" > ")}`;
      return loop.map((route) => [routeKey(route), failing("route-loop", message, hint)] as const);
    }),
  );
}

function failing(code: IngressCode, message: string, hint: string): Verdict {
  return { state: "failing", problem: { code, message, hint } };
}

function waiting(code: IngressCode, message: string): Verdict {
  return { state: "waiting", problem: { code, message, hint: "orch continues by itself." } };
}

/** Null if nothing keeps requests from the service. */
function serviceVerdict(
  facts: DomainFacts,
  job: Job,
  service: ServiceSpec,
  { domain, redirect }: Route,
): Verdict | null {
  if (job.stopped.includes(service.name)) return { state: "stopped", problem: null };
  // Its certificate is still ordered and renewed.
  if (service.replicas === 0 && redirect === undefined && !hasChangingSlots(service))
    return { state: "stopped", problem: facts.standing(domain).problem };
  return fleetVerdict(facts);
}

/** Null if a proxy serves. */
function fleetVerdict({ settings, fleet }: DomainFacts): Verdict | null {
  if (settings?.isEnabled !== true) {
    const problem = { message: "The ingress is not enabled", hint: "Run `orch ingress enable`." };
    // The first time, the user must choose an authority.
    const remedy = settings && { remedy: ["ingress", "enable"] };
    return { state: "off", problem: { code: "ingress-off", ...problem, ...remedy } };
  }
  if (fleet.proxies.some(({ state }) => state === "serving")) return null;
  if (fleet.proxies.some(({ state }) => state === "starting"))
    return waiting("proxy-starting", "The proxies are starting");
  const [first] = fleet.proxies.flatMap(({ name, problem }) =>
    problem ? { name, ...problem } : [],
  );
  if (first === undefined) return { state: "failing", problem: NO_PROXY };
  const { code = "proxy-failing", name, message, hint } = first;
  return failing(code, `No proxy serves. On ${name}: ${message}`, hint);
}

/** A route with plain HTTP needs no certificate, but it needs the port for HTTP. */
function plainVerdict({ proxies, offers }: FleetFacts, domain: string): Verdict {
  const serving = proxies.filter(({ state }) => state === "serving");
  const [first] = serving;
  if (first?.problem && serving.every(({ problem }) => problem?.code === "port-blocked"))
    return failing(
      "port-blocked",
      `On ${first.name}: ${first.problem.message}`,
      first.problem.hint,
    );
  return offers.every(({ domains }) => domains.has(domain))
    ? { state: "serving", problem: null }
    : waiting("proxy-starting", "Not all proxies know the domain yet");
}

function domainVerdict(
  { settings, fleet, nowMs, standing }: DomainFacts,
  domain: string,
  certificate: CertificateView | null,
): Verdict {
  const { problem } = standing(domain);
  const add = "Add one with `orch cert add`.";
  if (certificate === null && settings?.authority.kind === "none")
    return failing("certificate-missing", "No certificate covers this domain", add);
  const leftMs = certificate === null ? 0 : Date.parse(certificate.expiresAt) - nowMs;
  if (leftMs <= 0 && settings?.authority.kind !== "none") {
    if (problem === null) return waiting("certificate-pending", "Its certificate is being ordered");
    if (problem.code === "certificate-pending") return { state: "waiting", problem };
  }
  if (certificate === null) return { state: "failing", problem };
  const day = certificate.expiresAt.slice(0, 10);
  if (leftMs <= 0) {
    const cause = problem === null ? "" : `. ${problem.message}`;
    return failing(
      "certificate-expired",
      `The certificate expired on ${day}${cause}`,
      problem?.hint ?? add,
    );
  }
  const refusal = fleet.refused.get(fleet.offer.domains.get(domain) ?? "");
  if (refusal !== undefined)
    return failing("certificate-failed", `HAProxy refuses the certificate on ${refusal}`, add);
  if (fleet.offers.some(({ domains }) => (domains.get(domain) ?? null) === null))
    return waiting("proxy-starting", "Not all proxies have its certificate yet");
  if (problem !== null || certificate.renewsAt !== null || leftMs > EXPIRY_WARNING_MS)
    return { state: "serving", problem };
  const message = `The certificate expires on ${day}, and orch does not renew it`;
  return {
    state: "serving",
    problem: { code: "certificate-expiring", message, hint: "Add a new one with `orch cert add`." },
  };
}

function worse(domain: Verdict, options: Verdict | null): Verdict {
  return options !== null && (options.state === "failing" || domain.state === "serving")
    ? options
    : domain;
}

/** A problem of the tasks must not hide that the certificate is not renewed. */
function combined(outer: Verdict, { state, problem }: Verdict): Verdict {
  if (outer.state === "waiting" && state === "failing") return { state, problem };
  if (outer.state !== "serving" || problem === null) return outer;
  const also = outer.problem === null ? "" : `. ${outer.problem.message}`;
  return { state, problem: { ...problem, message: problem.message + also } };
}
