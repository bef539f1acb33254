import type { DomainView } from "../contract/ingress.ts";
import type { Millis } from "../lib/millis.ts";
import { isChecked, isFailure } from "../state/ingress/answers.ts";
import { routeName } from "../state/ingress/routes.ts";
import { isNamed } from "./sick-tasks.ts";

/*
 * Once a probe of a route has failed, the manager repeats it until it passes. So the problem needs
 * no visitors, and outlasts the proxy that has found it. See decision 0133.
 */

/** How long probes must fail. A program that starts may give another status than 500 for long. */
const STEADY_MS = { broken: 20_000, other: 60_000 } as const;

export interface Suspect {
  readonly status: number;
  /** The task to probe, for as long as it gets the route's requests. */
  readonly task?: string | undefined;
  readonly sinceMs: Millis;
  readonly isProblem: boolean;
  /** Set while a proxy names a sick task, and probes it itself. */
  readonly isWatched?: true;
}

/** Sets `failedProbe` in the routes. `found` has the statuses of the repeated probes, by route. */
export function judgeProbes(
  before: ReadonlyMap<string, Suspect>,
  views: readonly DomainView[],
  found: ReadonlyMap<string, number>,
  nowMs: Millis,
): { readonly suspects: ReadonlyMap<string, Suspect>; readonly routes: readonly DomainView[] } {
  const suspects = new Map<string, Suspect>();
  const routes = views.map((view) => {
    if (view.state === "off" || view.state === "stopped" || !isChecked(view)) return view;
    const name = routeName(view);
    const ill = view.sickTasks?.filter(({ status }) => status !== null) ?? [];
    const [old, named] = [before.get(name), ill.find(isNamed)];
    const status =
      named?.status ?? found.get(name) ?? old?.status ?? view.probeStatus ?? ill[0]?.status ?? null;
    if (status === null || !isFailure(status)) return view;
    const [task, sinceMs] = [named?.task ?? old?.task ?? ill[0]?.task, old?.sinceMs ?? nowMs];
    const isSteady = nowMs - sinceMs >= STEADY_MS[status === 500 ? "broken" : "other"];
    const isProblem = named !== undefined || old?.isProblem || (found.has(name) && isSteady);
    // A route that is not served has a condition of its own.
    if (!isProblem && view.state !== "serving") return view;
    suspects.set(name, { status, task, sinceMs, isProblem, ...(named && { isWatched: true }) });
    return isProblem && !named ? { ...view, failedProbe: status } : view;
  });
  return { suspects, routes };
}
