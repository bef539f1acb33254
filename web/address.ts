import type { Subject } from "../contract/page.ts";

/* Each view has an address after the `#`, so links, bookmarks and the back button work. */

export function href(...parts: readonly (string | number)[]): string {
  return `#/${parts.map((part) => encodeURIComponent(part)).join("/")}`;
}

/** An address that means nothing shows the overview. */
export function subjectAt(hash: string): Subject {
  const [section, name = "", tab, version = ""] = hash.split("/").slice(1).map(decoded);
  if (
    section === "events" ||
    section === "storage" ||
    section === "domains" ||
    section === "what-if"
  )
    return { kind: section };
  if (section === "logs") return { kind: "logs", name: name || null };
  if (section === "tasks" && name) return { kind: "task", name };
  if (section === "nodes") return name ? { kind: "node", name } : { kind: "nodes" };
  if (section !== "jobs") return { kind: "overview" };
  if (!name) return { kind: "jobs" };
  if (tab !== "history") return { kind: "job", name, reveals: false };
  const number = /^\d{1,15}$/.test(version) ? Number(version) : null;
  return { kind: "history", name, version: number, reveals: false };
}

function decoded(part: string): string {
  const short = part.slice(0, 1_000);
  try {
    return decodeURIComponent(short);
  } catch {
    return short;
  }
}
