import type { DomainView } from "../../contract/ingress.ts";
import type { ProgressLine } from "../output/progress.ts";

/** A route may fail for this long while the proxies and the tasks catch up. */
const FAILING_MS = 10_000;
/** The manager's words for a program that has opened no port at all, and so may still start. */
const NO_PORT = /does not listen on port \d+\b(?!\. It listens on)/;

export function isUnserved({ state }: DomainView): boolean {
  return state === "waiting" || state === "failing";
}

/** Returns a function that gives a line for each unserved route that is still worth the wait. */
export function awaitedRoutes(): (
  unserved: readonly DomainView[],
  nowMs: number,
) => readonly ProgressLine[] {
  const hopefulAtMs = new Map<string, number>();
  return (unserved, nowMs) =>
    unserved.flatMap(({ url, state, problem }) => {
      const isHopeful = state === "waiting" || NO_PORT.test(problem?.message ?? "");
      if (isHopeful || !hopefulAtMs.has(url)) hopefulAtMs.set(url, nowMs);
      if (nowMs - (hopefulAtMs.get(url) ?? nowMs) >= FAILING_MS) return [];
      if (state === "waiting") return { key: url, text: "waiting for its certificate" };
      return { key: url, text: isHopeful ? "waiting for its port to open" : "checking again" };
    });
}
