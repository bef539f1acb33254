import type { OpenCheck } from "../../../../conditions/route-checks.ts";
import type { DomainView } from "../../../../contract/ingress.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { FAILING_MS, failsSteadily } from "../../../../scheduler/rollout/answers.ts";
import {
  hasRecentData,
  type RouteCheck,
  routeChecks,
} from "../../../../scheduler/rollout/route-checks.ts";
import { startOf } from "../../../../scheduler/rollout/trial.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { type Answers, answerText, isFailure } from "../../../../state/ingress/answers.ts";
import { routeKey, routeName } from "../../../../state/ingress/routes.ts";
import { patienceMs } from "../../../../state/jobs/first-start.ts";
import type { Job } from "../../../../state/jobs/job.ts";

/** What the manager has last learned of a job's routes. `index`: the log entry that it reflects. */
export interface RouteSurvey {
  readonly index: number;
  readonly routes: readonly DomainView[];
  readonly probes: Answers["probes"];
}

/** A route that is not served for another reason has no check: its own state explains it. */
export function openChecks(
  state: ClusterState,
  job: Job,
  survey: RouteSurvey,
  timeMs: Millis,
): readonly OpenCheck[] {
  if (!job.spec.services.some(({ routes }) => routes)) return [];
  const served = new Map(
    survey.routes.filter((it) => it.state === "serving").map((it) => [routeKey(it), it]),
  );
  return routeChecks(state, job, hasRecentData(state)).flatMap((check) => {
    const which = { service: check.service.name, route: routeName(check.route) };
    if (survey.index < check.index) return { ...which, failure: null };
    const view = served.get(routeKey(check.route));
    if (view === undefined || check.probes.length === 0) return [];
    const failure = failureOf(check, view, survey.probes, timeMs);
    return failure === "none" ? [] : { ...which, failure };
  });
}

function failureOf(
  { service, probes }: RouteCheck,
  { probeStatus = 200 }: DomainView,
  results: Answers["probes"],
  timeMs: Millis,
): OpenCheck["failure"] | "none" {
  const known = probes.flatMap(({ id, task }) => {
    const probed = results.get(id);
    if (probed === undefined || probed.isPending) return [];
    // If the task's node does not tell, only the probe through the overlay is left.
    return { task, probed, status: probed.status ?? probeStatus };
  });
  if (known.some(({ status }) => !isFailure(status))) return "none";
  const [first] = known;
  if (first === undefined) return null;
  // A task that has run for days needs as long as a new one to reach its database again.
  const isSteady = known.every(
    ({ task, probed, status }) =>
      (status === 500 || probed.forMs >= FAILING_MS.starting) &&
      failsSteadily(
        { ...probed, status },
        task,
        service,
        timeMs >= startOf(task) + patienceMs(service),
      ),
  );
  const text = `It gives ${answerText(first.status)}`;
  return { text, task: first.task.id, isSteady, isOnTrial: first.task.trial !== undefined };
}
