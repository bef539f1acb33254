import type { Subject } from "../contract/page.ts";

/* Each view has an address after the `#`, so links, bookmarks and the back button work. */

export function href(...parts: readonly (string | number)[]): string {
  return `#/${parts.map((part) => encodeURIComponent(part)).join("/")}`;
}

/** Which lines the Logs view shows. Without an end, it also follows new lines. */
export type LogSearch = Omit<Extract<Subject, { kind: "logs" }>, "kind" | "name">;

/** The address of the output of a job, service, slot or task. With null, the user chooses one. */
export function logsHref(name: string | null, search: LogSearch = {}): string {
  return searchHref("logs", name, search);
}

export type RequestSearch = Omit<Extract<Subject, { kind: "requests" }>, "kind" | "name">;

/** The address of the access log of a domain. With null, it is that of all domains. */
export function requestsHref(domain: string | null, search: RequestSearch = {}): string {
  return searchHref("requests", domain, search);
}

function searchHref(
  section: string,
  name: string | null,
  search: RequestSearch & LogSearch,
): string {
  const { sinceMs, untilMs, aroundMs, grep, status } = search;
  const query = new URLSearchParams({
    ...(sinceMs !== undefined && { since: new Date(sinceMs).toISOString() }),
    ...(untilMs !== undefined && { until: new Date(untilMs).toISOString() }),
    ...(aroundMs !== undefined && { around: new Date(aroundMs).toISOString() }),
    ...(grep && { grep }),
    ...(status && { status }),
  });
  return href(section, ...(name === null ? [] : [name])) + (query.size > 0 ? `?${query}` : "");
}

function searchIn(query: URLSearchParams): LogSearch {
  const sinceMs = Date.parse(query.get("since") ?? "");
  const untilMs = Date.parse(query.get("until") ?? "");
  const aroundMs = Date.parse(query.get("around") ?? "");
  const grep = query.get("grep")?.slice(0, 1_000);
  return {
    ...(sinceMs >= 0 && { sinceMs }),
    ...(untilMs >= 0 && { untilMs }),
    ...(aroundMs >= 0 && { aroundMs }),
    ...(grep && { grep }),
  };
}

/** An address that means nothing shows the overview. */
export function subjectAt(hash: string): Subject {
  const [path = "", ...query] = hash.split("?");
  const [section, name = "", tab = "", version = ""] = path.split("/").slice(1).map(decoded);
  if (
    section === "events" ||
    section === "storage" ||
    section === "domains" ||
    section === "what-if"
  )
    return { kind: section };
  const parameters = new URLSearchParams(query.join("?"));
  const search = { name: name || null, ...searchIn(parameters) };
  const status = (["4xx", "5xx"] as const).find((each) => each === parameters.get("status"));
  if (section === "logs") return { kind: "logs", ...search };
  if (section === "requests") return { kind: "requests", ...search, status };
  if (section === "tasks" && name) return { kind: "task", name };
  if (section === "nodes") return name ? { kind: "node", name } : { kind: "nodes" };
  if (section === "deployments")
    return { kind: section, name: name || null, run: name ? numberIn(tab) : null };
  if (section !== "jobs") return { kind: "overview" };
  if (!name) return { kind: "jobs" };
  if (tab !== "history") return { kind: "job", name, reveals: false };
  return { kind: "history", name, version: numberIn(version), reveals: false };
}

function numberIn(part: string): number | null {
  return /^\d{1,15}$/.test(part) ? Number(part) : null;
}

function decoded(part: string): string {
  const short = part.slice(0, 1_000);
  try {
    return decodeURIComponent(short);
  } catch {
    return short;
  }
}
