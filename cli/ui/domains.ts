import { sentences } from "../../lib/words.ts";
import type { DomainView, ProxyView } from "../../contract/ingress.ts";
import type { Badge, RouteRow, Tone, View } from "../../contract/page.ts";
import { routeName } from "../../state/ingress/routes.ts";
import type { Address } from "../ingress/addresses.ts";
import { worstFirst } from "./badges.ts";
import type { IngressSeen } from "./snapshot.ts";
import type { Orch } from "../output/command-line.ts";

/* Turns what is known about the ingress into the rows of the page. No I/O. */

const TONES: Readonly<Record<DomainView["state"] | ProxyView["state"], Tone>> = {
  serving: "good",
  waiting: "busy",
  starting: "busy",
  failing: "bad",
  unknown: "warn",
  stopped: "idle",
  off: "idle",
};

export function domainsView({ status, domains, fault }: IngressSeen, orch: Orch): View {
  const proxies = status?.proxies
    .map((proxy) => ({ ...proxy, badge: { text: proxy.state, tone: TONES[proxy.state] } }))
    .toSorted((a, b) => worstFirst(a.badge.tone, b.badge.tone));
  return {
    kind: "domains",
    routes: domains && routeRows(status?.page ? [...domains, status.page] : domains),
    proxies: proxies ?? null,
    enable: status?.settings?.isEnabled === true ? null : orch("ingress", "enable"),
    fault: fault && sentences("This view may be out of date", fault.message, fault.hint),
  };
}

/** Routes in trouble come first. */
export function routeRows(domains: readonly Address[]): readonly RouteRow[] {
  return domains
    .map((route) => ({
      name: "job" in route ? routeName(route) : route.domain,
      url: route.url,
      target:
        "job" in route
          ? {
              job: route.job,
              service: route.service,
              port: route.port,
              healthyTasks: route.healthyTasks,
            }
          : null,
      badge: routeBadge(route),
      expiresAt: route.certificate?.expiresAt ?? null,
      problem: route.problem,
      nextAttemptAt: route.nextAttemptAt,
    }))
    .toSorted((a, b) => worstFirst(a.badge.tone, b.badge.tone));
}

function routeBadge({ state, problem }: Address): Badge {
  if (state === "off") return { text: "ingress off", tone: "warn" };
  return { text: state, tone: state === "serving" && problem !== null ? "warn" : TONES[state] };
}
