import type { IngressProblem, IngressView, ProxyView } from "../../contract/ingress.ts";
import { someInWords } from "../../lib/words.ts";
import type { IngressSettings } from "../../state/ingress/routes.ts";
import { constraintText } from "../../state/services/constraint.ts";
import { formatAge } from "../duration.ts";
import { print, printTable } from "../output/output.ts";
import type { Address } from "./addresses.ts";

export const LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory";

export const STATE_STYLES = {
  serving: null,
  starting: "yellow",
  waiting: "yellow",
  unknown: "yellow",
  failing: "red",
  stopped: "dim",
  off: "dim",
} as const;

/** Prints the table of the proxies, and their problems below it. */
export function printProxies({ proxies, failover }: IngressView): void {
  const head = ["NODE", "PROXY", "HAPROXY", ...(failover?.address ? ["ADDRESS"] : [])];
  printTable(
    head,
    proxies.map(({ name, state, version, floating }) => {
      const part = name === failover?.holder ? "holds" : (floating?.state ?? "-");
      return [name, state, (state !== "off" && version) || "-", part].slice(0, head.length);
    }),
    (row) => STATE_STYLES[proxies[row]?.state ?? "serving"],
  );
  printBelow(
    grouped(proxies.flatMap(({ name, problem }) => (problem ? [{ name, ...problem }] : []))),
  );
}

/** The nodes whose proxies have one of these states, in words. Empty if there are none. */
export function namesOf({ proxies }: IngressView, states: readonly ProxyView["state"][]): string {
  return someInWords(proxies.flatMap(({ name, state }) => (states.includes(state) ? name : [])));
}

export function printBelow(lines: readonly string[]): void {
  if (lines.length > 0) for (const line of ["", ...lines]) print(line);
}

/** Says why routes are not served or their certificates are not renewed, and what to do. */
export function routeProblems(routes: readonly Address[], nowMs: number): readonly string[] {
  return grouped(
    routes.flatMap((route) => {
      const { url, state, problem, nextAttemptAt } = route;
      const erring = "job" in route &&
        route.probeStatus && {
          message: `It answers with the status ${route.probeStatus}`,
          hint: `See \`orch logs ${route.job}.${route.service}\`.`,
        };
      const reason = problem ?? (state === "waiting" ? WAITING : erring || null);
      if (reason === null) return [];
      const next =
        nextAttemptAt && ` The next attempt is ${timeText(nextAttemptAt, nowMs, "due")}.`;
      return { name: url, message: reason.message, hint: `${reason.hint}${next ?? ""}`.trim() };
    }),
  );
}

const WAITING: IngressProblem = {
  message: "The proxies do not have a certificate for it yet",
  hint: "orch continues by itself. `orch domain ls` shows when it is served.",
};

/** Names each problem once, with all that have it. */
function grouped(
  problems: readonly { readonly name: string; readonly message: string; readonly hint: string }[],
): readonly string[] {
  const groups = Map.groupBy(problems, ({ message, hint }) => `${message}\n${hint}`);
  return [...groups].flatMap(([text, group]) => {
    const [message = "", ...hint] = text.split("\n");
    const names = someInWords(group.map(({ name }) => name));
    const hints = hint.filter((line) => line !== "").map((line) => `  ${line}`);
    return [`${names}: ${message.replace(/\.?$/, ".")}`, ...hints];
  });
}

/** Formats a time as `in 59d`. A time that has passed is `past`. */
export function timeText(time: string | null | undefined, nowMs: number, past: string): string {
  if (time === null || time === undefined) return "-";
  const leftMs = Date.parse(time) - nowMs;
  return leftMs > 0 ? `in ${formatAge(leftMs)}` : past;
}

export function nodesText({ constraints }: IngressSettings): string {
  return constraints.map(constraintText).join(" and ") || "all";
}

export function authorityName(url: string): string {
  return url === LETS_ENCRYPT ? "Let's Encrypt" : url;
}
