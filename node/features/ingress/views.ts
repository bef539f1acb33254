import type {
  CertificateView,
  DomainView,
  IngressCode,
  IngressProblem,
  ProxyView,
} from "../../../contract/ingress.ts";
import { someInWords } from "../../../lib/words.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { type IngressSettings, routeKey, routeUrl } from "../../../state/ingress/routes.ts";
import type { Job } from "../../../state/jobs/job.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { needsAddress, whyNoOverlay } from "../../../state/overlay/membership.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { routedTasks } from "./listeners.ts";
import { type Offer, whyUnhealthy } from "./plan.ts";
import type { ProxyReport } from "./proxy.ts";

/* Explains the proxies and the routes. It does no I/O. */

/** How long before its end a certificate that orch does not renew is a problem. */
const EXPIRY_WARNING_MS = 14 * 86_400_000;

export interface FleetFacts {
  readonly proxies: readonly ProxyView[];
  /** What the proxies are to have, and what those that run have confirmed. */
  readonly offer: Offer;
  readonly offers: readonly Offer[];
  /** Why a node's HAProxy refuses a certificate, by its digest. */
  readonly refused: ReadonlyMap<string, string>;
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
  });
  const isSilent = node.liveness === "down" || report === null;
  if (!isWanted) return view(isSettled || isSilent ? "off" : "starting");
  if (isSilent) {
    const hint = "Its HAProxy may still serve, but learns of no change. See `orch node ls`.";
    return view("unknown", { code: "proxy-unknown", message: "The node does not answer", hint });
  }
  if (!isSettled || report === undefined) return view("starting");
  if (report.problem !== null) return view("failing", { ...report.problem, code: "proxy-failing" });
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
    return view("serving", report.shortage && { ...report.shortage, code: "proxy-limited" });
  const message = "The node is drained, so its health address sends load balancers away";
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
  readonly portsOf: (service: ServiceSpec) => readonly number[] | null;
  readonly standing: (domain: string) => {
    readonly problem: IngressProblem | null;
    readonly nextAttemptAtMs: number | null;
  };
}

type Verdict = Pick<DomainView, "state" | "problem">;

/** Sorted by domain and path. */
export function domainViews(facts: DomainFacts): readonly DomainView[] {
  const views: DomainView[] = [];
  for (const job of facts.state.jobs.values()) {
    for (const service of job.spec.services) {
      if (service.routes === undefined) continue;
      const healthyTasks = routedTasks(facts.state, job, service).length;
      for (const route of service.routes) {
        const { nextAttemptAtMs } = facts.standing(route.domain);
        const certificate = facts.certificateOf(route.domain);
        const outer =
          serviceVerdict(facts, job, service) ?? domainVerdict(facts, route.domain, certificate);
        const inner =
          healthyTasks === 0
            ? taskProblem(job, service)
            : portProblem(route.port, facts.portsOf(service));
        views.push({
          ...route,
          url: routeUrl(route, facts.settings?.httpsPort),
          job: job.name,
          service: service.name,
          healthyTasks,
          ...combined(outer, inner),
          certificate,
          nextAttemptAt: nextAttemptAtMs === null ? null : new Date(nextAttemptAtMs).toISOString(),
        });
      }
    }
  }
  return views.toSorted((a, b) => Number(routeKey(a) > routeKey(b)) * 2 - 1);
}

function failing(code: IngressCode, message: string, hint: string): Verdict {
  return { state: "failing", problem: { code, message, hint } };
}

/** Null if nothing keeps requests from the service. */
function serviceVerdict(facts: DomainFacts, job: Job, service: ServiceSpec): Verdict | null {
  const { settings, fleet } = facts;
  if (job.stopped.includes(service.name)) return { state: "stopped", problem: null };
  if (settings?.isEnabled !== true) {
    const problem = { message: "The ingress is not enabled", hint: "Run `orch ingress enable`." };
    return {
      state: "off",
      problem: { ...problem, code: "ingress-off", remedy: ["ingress", "enable"] },
    };
  }
  if (fleet.proxies.some(({ state }) => state === "serving")) return null;
  if (fleet.proxies.some(({ state }) => state === "starting"))
    return { state: "waiting", problem: null };
  const [first] = fleet.proxies.flatMap(({ name, problem }) =>
    problem ? { name, ...problem } : [],
  );
  return first === undefined
    ? failing(
        "proxy-missing",
        "No node has the labels that the ingress asks for",
        "See `orch ingress status`.",
      )
    : failing(
        first.code ?? "proxy-failing",
        `No proxy serves. On ${first.name}: ${first.message}`,
        first.hint,
      );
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
  if (certificate === null) return { state: problem === null ? "waiting" : "failing", problem };
  const leftMs = Date.parse(certificate.expiresAt) - nowMs;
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
    return { state: "waiting", problem: null };
  if (problem !== null || certificate.renewsAt !== null || leftMs > EXPIRY_WARNING_MS)
    return { state: "serving", problem };
  const message = `The certificate expires on ${day}, and orch does not renew it`;
  return {
    state: "serving",
    problem: { code: "certificate-expiring", message, hint: "Add a new one with `orch cert add`." },
  };
}

/** A problem of the tasks must not hide that the certificate is not renewed. */
function combined(outer: Verdict, inner: IngressProblem | null): Verdict {
  if (outer.state !== "serving" || inner === null) return outer;
  const also = outer.problem === null ? "" : `. ${outer.problem.message}`;
  return { state: "failing", problem: { ...inner, message: inner.message + also } };
}

function portProblem(port: number, open: readonly number[] | null): IngressProblem | null {
  if (open === null || open.includes(port)) return null;
  const instead = open.length === 0 ? "" : `. It listens on ${someInWords(open.map(String))}`;
  const hint = "Set `port` in `x-orch.domain`, and let the program listen on 0.0.0.0.";
  return {
    code: "route-port-closed",
    message: `The service does not listen on port ${port}${instead}`,
    hint,
  };
}

function taskProblem({ name }: Job, service: ServiceSpec): IngressProblem {
  if (needsAddress(service))
    return {
      code: "route-no-task",
      message: "The service has no healthy task",
      hint: `See \`orch job status ${name}\`.`,
    };
  return {
    code: "route-no-overlay",
    message: "The proxy cannot reach the service, because its job is not in the overlay",
    hint: "`orch doctor` says why the nodes have no overlay. Then run the job again.",
  };
}
