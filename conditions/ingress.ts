import type { Condition } from "../contract/conditions.ts";
import type {
  DomainView,
  FailoverView,
  IngressProblem,
  PageView,
  ProxyView,
} from "../contract/ingress.ts";
import { sentences, someInWords } from "../lib/words.ts";
import { about, advice, type Draft } from "./condition.ts";

/* The ingress judges its proxies and routes itself. This gives them the shape of conditions. */

type Troubled = { readonly problem: IngressProblem | null };

export function problemText({ problem }: Troubled): string {
  return problem === null ? "" : sentences(problem.message, problem.hint);
}

function codeAndRemedy({ problem }: Troubled): Pick<Condition, "code" | "remedy"> {
  const remedy = problem?.remedy ? advice("Mend it", ...problem.remedy) : null;
  return { code: problem?.code ?? "ingress-unknown", remedy };
}

/** A proxy whose state is unknown is left out, because its node has a condition. */
export function proxyConditions(proxies: readonly ProxyView[]): readonly Condition[] {
  const diagnosis = advice("See all proxies", "ingress", "status");
  return proxies.flatMap((proxy) => {
    if (proxy.state !== "failing") return [];
    const texts = { summary: `The proxy of ${proxy.name} fails`, cause: problemText(proxy) };
    const draft = { ...codeAndRemedy(proxy), severity: "critical", ...texts, diagnosis } as const;
    return about("node", proxy.name, [draft]);
  });
}

const FAILOVER_MEANINGS = {
  failing: ["critical", "may not reach a proxy"],
  serving: ["warning", "would not find another proxy"],
  waiting: ["progress", "are being led to a healthy proxy"],
} as const;

export function failoverConditions(failover: FailoverView | undefined): readonly Condition[] {
  if (!failover?.problem || failover.state === "off") return [];
  const { state, address, failedJob } = failover;
  const [severity, words] = FAILOVER_MEANINGS[state];
  const summary = `Visitors${address === null ? "" : ` of ${address}`} ${words}`;
  const diagnosis =
    failedJob === null
      ? advice("See all proxies", "ingress", "status")
      : advice("Read the hook's output", "logs", failedJob);
  const draft = { ...codeAndRemedy(failover), severity, summary, cause: problemText(failover) };
  return about("cluster", "", [{ ...draft, diagnosis }]);
}

const MEANINGS = [
  ["failing", "critical", "not served"],
  ["off", "warning", "not served"],
  ["serving", "warning", "at risk"],
  ["waiting", "progress", "not served yet"],
] as const;

/** No service depends on the page, so its trouble is never critical. */
export function pageConditions(page: PageView | undefined): readonly Condition[] {
  const meaning = MEANINGS.find(([state]) => state === page?.state);
  if (!page?.problem || meaning === undefined) return [];
  const severity = page.state === "waiting" ? "progress" : "warning";
  const texts = {
    summary: `The page at ${page.domain} is ${meaning[2]}`,
    cause: problemText(page),
  };
  const diagnosis = advice("See all proxies", "ingress", "status");
  return about("cluster", "", [{ ...codeAndRemedy(page), severity, ...texts, diagnosis }]);
}

/** One cause often hits all routes of a job, so they share a condition. */
export function* routeConditions(job: string, routes: readonly DomainView[]): Iterable<Draft> {
  const troubled = MEANINGS.flatMap(([state, severity, words]) =>
    routes
      .filter((route) => route.state === state && (state !== "serving" || route.problem !== null))
      .map((route) => ({ route, severity, words })),
  );
  for (const group of Map.groupBy(
    troubled,
    ({ route }) => route.problem?.code ?? route.state,
  ).values()) {
    const [name, ...others] = group.map(
      ({ route }) => route.domain + route.path.replace(/^\/$/, ""),
    );
    if (group[0] === undefined) continue;
    const [{ route, severity, words }, isOne] = [group[0], others.length === 0];
    const rest = `Also affected: ${someInWords(others)}`;
    yield {
      ...codeAndRemedy(route),
      severity,
      summary: `${isOne ? `${name} is` : `${group.length} routes of ${job} are`} ${words}`,
      cause: isOne ? problemText(route) : `${name}: ${problemText(route)} ${rest}`,
      diagnosis: advice("See all routes", "domain", "ls"),
    };
  }
}
