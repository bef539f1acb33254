import type { IngressView } from "../contract/ingress.ts";
import type { Consequence, NodeLossView, Prevention } from "../contract/what-if.ts";
import { sentences, someInWords } from "../lib/words.ts";
import type { Constraint } from "../state/spec.ts";

/*
 * The findings of `orch status --what-if`. Their texts do not name the node that dies, so that
 * nodes with the same finding can be shown together.
 */

type Code = Consequence["code"];
type Loss = Omit<NodeLossView, "continuing">;

/** The worst first. `#` stands for the subject, and `(a|b)` for its singular and plural. */
const CODES: Readonly<Record<Code, readonly [Consequence["severity"], string]>> = {
  "quorum-lost": ["critical", "The cluster loses its quorum"],
  "ingress-lost": ["critical", "The ingress loses its only proxy"],
  "service-stops": ["critical", "# (stops|stop) until somebody acts"],
  "port-closed": ["critical", "No client reaches a port of #"],
  "data-lost": ["critical", "All of # is lost"],
  undecided: ["critical", "# may stop"],
  "service-recovers": ["warning", "# (stops|stop) until the automatic recovery"],
  "service-fails-over": ["warning", "# (stops|stop) until another replica takes over"],
  "service-pauses": ["warning", "# (stops|stop) for a moment"],
  "writes-lost": ["warning", "The latest writes to # are lost"],
  "replicas-missing": ["warning", "# (goes|go) on with fewer replicas"],
  "work-stops": ["warning", "The present run of # does not end"],
  preempted: ["warning", "# (has|have) to make room"],
  "address-lost": ["warning", "Visitors who use its address get no answer"],
  "unused-data-lost": ["warning", "The unused data # is lost"],
};
/** The fewest voters of which one may fail. */
export const SAFE_VOTERS = 3;
const ORDER: readonly string[] = Object.keys(CODES);
const MAY_HOLD: ReadonlySet<string> = new Set(["ready", "holds"]);

/** `subject` is needed if the finding is not about its services. */
export type Found = Pick<Consequence, "code" | "cause"> &
  Partial<Omit<Consequence, "severity" | "summary">> & { readonly subject?: string };

/** Completes the findings. Services with the same fate for the same cause share one. */
export function findingsOf(all: readonly Found[]): readonly Consequence[] {
  const alike = Map.groupBy(all, ({ code, cause, subject, prevention }) =>
    JSON.stringify([code, cause, subject, prevention?.purpose, prevention?.arguments]),
  );
  return [...alike.values()].flatMap((group) => group.slice(0, 1).map((it) => merged(it, group)));
}

function merged({ code, cause, subject, ...first }: Found, group: readonly Found[]): Consequence {
  const union = (key: "services" | "dependents"): readonly string[] =>
    [...new Set(group.flatMap((each) => each[key] ?? []))].toSorted();
  const [services, [severity, pattern]] = [union("services"), CODES[code]];
  const edits = group.flatMap(({ prevention }) => prevention?.edits ?? []);
  const distinct = [...new Map(edits.map((edit) => [JSON.stringify(edit), edit])).values()];
  return {
    code,
    severity,
    summary: pattern
      .replace(/\((\w+)\|(\w+)\)/, services.length > 1 ? "$2" : "$1")
      .replace("#", () => subject ?? someInWords(services)),
    cause: sentences(cause),
    services,
    dependents: union("dependents").filter((name) => !services.includes(name)),
    waitMs: first.waitMs ?? null,
    reason: first.reason ?? null,
    data: first.data ?? null,
    prevention: first.prevention ? { ...first.prevention, edits: distinct } : null,
  };
}

export function rankOf({ code }: Pick<Consequence, "code">): number {
  return ORDER.indexOf(code);
}

export function worstFindingsFirst(findings: readonly Consequence[]): readonly Consequence[] {
  return findings.toSorted((a, b) => rankOf(a) - rankOf(b));
}

export function command(purpose: string, ...words: readonly string[]): Prevention {
  return { purpose, edits: [], arguments: words };
}

export function newMachine(purpose: string, count = 1): Prevention {
  return command(purpose, "node", "add", ...Array.from({ length: count }, () => "MACHINE"));
}

/** The label that meets a constraint, as `key=value`. Null if it does not ask for one. */
export function labelFor({ attribute, operator, value }: Constraint): string | null {
  const key = /^node\.labels\.(.+)/.exec(attribute)?.[1];
  if (key === undefined || (operator !== "==" && operator !== "in")) return null;
  return `${key}=${operator === "in" ? value.split(",")[0] : value}`;
}

/** What visitors notice if the node dies, even if all services go on. */
export function ingressFindings(ingress: IngressView, loss: Loss): readonly Consequence[] {
  const serving = ingress.proxies.filter(({ state }) => state === "serving");
  if (!serving.some(({ node }) => node === loss.node)) return [];
  if (serving.length > 1) return findingsOf(ofAddress(ingress, loss));
  const cause = "No domain is served until somebody acts";
  return findingsOf([{ code: "ingress-lost", cause, prevention: secondProxy(ingress) }]);
}

/** Whether visitors find one of the other proxies. */
function ofAddress(
  { settings, proxies, failover }: IngressView,
  { name, findings }: Loss,
): readonly Found[] {
  if (failover === undefined) {
    const cause = "Other proxies serve, but orch knows of nothing that sends the visitors there";
    const purpose = "On a shared network, use a floating address (elsewhere, --hook)";
    const prevention = command(purpose, "ingress", "enable", "--address", "IP");
    return settings?.loadBalancers.length === 0
      ? [{ code: "address-lost", cause, prevention }]
      : [];
  }
  const { address, hook, holder, problem } = failover;
  if (address !== null && holder !== null && holder !== name) return [];
  if (hook === null) {
    const hasHeir = proxies.some(
      (it) => it.name !== name && it.state === "serving" && MAY_HOLD.has(it.floating?.state ?? ""),
    );
    const cause = sentences(`No other proxy can take ${address}`, problem?.hint ?? null);
    return hasHeir ? [] : [{ code: "ingress-lost", cause }];
  }
  if (findings.some(({ code }) => code === "quorum-lost"))
    return [{ code: "address-lost", cause: "The hook does not run without a quorum" }];
  const cause = "The last run of the hook has failed. `orch ingress status` says why";
  return problem?.code === "hook-failed" ? [{ code: "address-lost", cause }] : [];
}

function secondProxy({ settings, proxies }: IngressView): Prevention | null {
  if (proxies.length === 1) return newMachine("Add a machine, and install HAProxy there");
  const remedy = proxies.find(({ state, problem }) => state === "failing" && problem?.remedy)
    ?.problem?.remedy;
  if (remedy !== undefined) return command("Mend another proxy", ...remedy);
  const spare = proxies.find(({ state }) => state === "off");
  const labels = (settings?.constraints ?? []).map(labelFor);
  if (spare === undefined || !labels.every((label) => label !== null)) return null;
  const purpose = `Install HAProxy on ${spare.name}, and let it run a proxy`;
  return command(purpose, "node", "label", spare.name, ...labels);
}
